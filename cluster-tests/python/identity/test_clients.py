"""Other clients at their defaults, and Keycloak. They take minutes to install, so only a release runs them."""

import json
import os
import subprocess
import sys
import urllib.request
import zipfile

import urllib3
from local import ROLE
from logins import AUDIENCE, PASSWORD, directory, oidc_server, oidc_token
from world import ROOT, ROOT_KEYS, error, keys_of, policy, server, until

KEYCLOAK = "26.5.6"


def profiles(world):
    """The AWS CLI and boto3 with `role_arn`, and with `web_identity_token_file`."""
    world.bucket("profiles")
    with oidc_server(world)():
        world.say("idp", "add-oidc", "ci", "--issuer", f"http://127.0.0.1:{world.port + 20}", "--audience", AUDIENCE)
        world.say("idp", "map", "ci", "--everyone", "--policy", "readonly")
        config = world.file(
            "aws-config",
            f"[profile base]\naws_access_key_id = {ROOT_KEYS[0]}\naws_secret_access_key = {ROOT_KEYS[1]}\n"
            f"[profile role]\nrole_arn = {ROLE['RoleArn']}\nsource_profile = base\n"
            f"[profile web]\nrole_arn = {ROLE['RoleArn']}\n"
            f"web_identity_token_file = {world.file('token', oidc_token(world, 'ann'))}\n",
        )
        read = (
            "import boto3; print(boto3.client('s3').get_object(Bucket='profiles', Key='a/key')['Body'].read().decode())"
        )
        for profile in ("role", "web"):
            environment = {"HOME": str(world.folder), "AWS_CONFIG_FILE": str(config), "AWS_PROFILE": profile}
            environment |= {"AWS_ENDPOINT_URL": world.url(), "AWS_EC2_METADATA_DISABLED": "true"}
            environment |= {"AWS_DEFAULT_REGION": "us-east-1"}
            for words in (["-m", "awscli", "s3", "cp", "s3://profiles/a/key", "-"], ["-c", read]):
                assert subprocess.check_output([sys.executable, *words], env=environment).strip() == b"data"
    world.say("idp", "remove", "ci")


def minio_go(world):
    world.bucket("from-go")
    folder = ROOT / "cluster-tests/identity/minio-go"
    subprocess.run(["go", "vet", "."], cwd=folder, check=True)
    with directory(world):
        command = ["go", "run", ".", world.url().removeprefix("http://"), "ann", PASSWORD, "from-go", "a/key"]
        assert subprocess.check_output(command, cwd=folder) == b"data"


def iceberg(world):
    """A table, with the session that a catalog would issue for it."""
    import pyarrow  # noqa: PLC0415
    from pyiceberg.catalog.sql import SqlCatalog  # noqa: PLC0415

    world.bucket("tables")
    rules = policy(
        ("Allow", ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "tables/sales/*"),
        ("Allow", "s3:ListBucket", "tables", {"Condition": {"StringLike": {"s3:prefix": "sales/*"}}}),
        ("Allow", "s3:GetBucketLocation", "tables"),
        ("Allow", ["kms:Decrypt", "kms:GenerateDataKey"], "*"),
    )
    session = keys_of(world.client("sts", ROOT_KEYS).assume_role(**ROLE, Policy=rules))
    options = dict(zip(("s3.access-key-id", "s3.secret-access-key", "s3.session-token"), session, strict=True))
    options |= {"s3.endpoint": world.url(1), "s3.region": "us-east-1"}
    catalog = SqlCatalog("test", uri=f"sqlite:///{world.folder}/catalog.db", **options)
    catalog.create_namespace("shop")
    rows = pyarrow.table({"number": range(100_000)})
    table = catalog.create_table("shop.sales", rows.schema, location="s3://tables/sales")
    table.append(rows)
    assert table.scan().to_arrow().equals(rows)
    world.reads(session, "tables", "AccessDenied")


def keycloak(world):
    world.bucket("keycloak")
    folder, port = ROOT / "target/keycloak", world.port + 23
    artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{KEYCLOAK}:zip"
    subprocess.run(
        ["mvn", "-q", "dependency:copy", artifact, f"-DoutputDirectory={folder}"], cwd=world.folder, check=True
    )
    zipfile.ZipFile(folder / f"keycloak-quarkus-dist-{KEYCLOAK}.zip").extractall(world.folder)
    home = world.folder / f"keycloak-{KEYCLOAK}"
    claim = {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"}
    mapper = {
        "name": "groups",
        "protocol": "openid-connect",
        "protocolMapper": "oidc-group-membership-mapper",
        "config": claim,
    }
    ann = {
        "username": "ann",
        "enabled": True,
        "email": "ann@example.net",
        "firstName": "A",
        "lastName": "L",
        "groups": ["/staff"],
    }
    realm = {
        "realm": "corp",
        "enabled": True,
        "groups": [{"name": "staff"}],
        "users": [ann | {"credentials": [{"type": "password", "value": PASSWORD}]}],
        "clients": [
            {"clientId": "ashlar", "publicClient": True, "directAccessGrantsEnabled": True, "protocolMappers": [mapper]}
        ],
    }
    (home / "data/import").mkdir(parents=True)
    (home / "data/import/corp.json").write_text(json.dumps(realm))
    command = ["sh", home / "bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={port}"]
    with server(command, port, world.folder / "keycloak.log", seconds=300, env=os.environ):
        issuer = f"http://127.0.0.1:{port}/realms/corp"
        until("the realm", lambda: urllib3.request("GET", issuer, timeout=60).status == 200, 120)
        world.say("idp", "add-oidc", "keycloak", "--issuer", issuer, "--audience", "ashlar")
        world.say("idp", "map", "keycloak", "--group", "staff", "--policy", "readonly")
        form = {
            "grant_type": "password",
            "client_id": "ashlar",
            "scope": "openid",
            "username": "ann",
            "password": PASSWORD,
        }
        with urllib.request.urlopen(
            f"{issuer}/protocol/openid-connect/token", urllib.parse.urlencode(form).encode()
        ) as answer:
            tokens = json.load(answer)
        log_in = world.client("sts").assume_role_with_web_identity
        world.reads(keys_of(log_in(**ROLE, WebIdentityToken=tokens["id_token"])), "keycloak")
        assert error(log_in, **ROLE, WebIdentityToken=tokens["refresh_token"]) == "InvalidIdentityToken"


def token_cost(world):
    """Server CPU for a 4 KiB GET with a session token and a session policy, against one with a key."""
    session = keys_of(world.client("sts", ROOT_KEYS).assume_role(**ROLE, Policy=policy(("Allow", "s3:*", "*"))))

    def ticks():
        stats = [open(f"/proc/{node.process.pid}/stat").read().split() for node in world.cluster.nodes]  # noqa: SIM115
        return sum(int(stat[13]) + int(stat[14]) for stat in stats)

    def cost(keys):
        names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
        environment = {name: value or "" for name, value in zip(names, keys, strict=True)}
        words = [
            "--mix",
            "get",
            "--size",
            "4KiB",
            "--clients",
            "32",
            "--objects",
            "32",
            "--time",
            "3s",
            "--warm-up",
            "0s",
        ]
        before = ticks()
        report = subprocess.check_output(
            [world.ashlar, "bench", "--json", "--endpoint", world.url(), *words], env=environment
        )
        (operation,) = json.loads(report)["runs"][0]["operations"]
        assert not operation["errors"]
        return (ticks() - before) / operation["requests"]

    ratios = sorted(cost(session) / cost(ROOT_KEYS) for _ in range(5))
    print(
        f"a request with a token costs {ratios[2]:.2f} times one with a key; rounds {ratios[0]:.2f} to {ratios[4]:.2f}"
    )
    assert ratios[2] <= 1.1


PARTS = [profiles, minio_go, iceberg, keycloak, token_cost]
