"""Programs that keep things: restic and a Veeam-like job in buckets with locks, Terraform's encrypted state, archives by the AWS CLI."""

from __future__ import annotations

import base64
import datetime
import hashlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Callable
from typing import Any

from botocore.exceptions import ClientError

from large import boto3_client, environment
from store import Failed, Store, until

PROGRAM_SECONDS = 300
RESTORE_SECONDS = 120


def check(holds: object, otherwise: str) -> None:
    if not holds:
        raise Failed(otherwise)


def refusal(call: Callable[..., Any], **arguments: Any) -> str:
    """Code and message with which a call is refused; empty if it succeeds."""
    try:
        call(**arguments)
    except ClientError as error:
        return str(error)
    return ""


def program(variables: dict[str, str], *words: str | pathlib.Path, typed: str = "") -> str:
    """The output of a program that has to succeed."""
    done = subprocess.run(words, env=variables, input=typed, capture_output=True, text=True, timeout=PROGRAM_SECONDS, check=False)
    check(done.returncode == 0, f"{' '.join(map(str, words))}: {done.stderr or done.stdout}")
    return done.stdout


def restic(store: Store, folder: pathlib.Path) -> None:
    """A repository that an intruder has emptied comes back from its locked versions."""
    client = boto3_client(store)
    client.create_bucket(Bucket="restic", ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    client.put_object_lock_configuration(Bucket="restic", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    variables = {**environment(store), "RESTIC_REPOSITORY": f"s3:{store.url}/restic", "RESTIC_PASSWORD": "of the test"}
    file = folder / "papers"
    program(variables, "restic", "--no-cache", "init")
    for _ in range(2):
        file.write_bytes(os.urandom(40 << 20))
        program(variables, "restic", "--no-cache", "backup", file)
    program(variables, "restic", "--no-cache", "forget", "--keep-last", "1", "--prune")
    keys = [entry["Key"] for entry in client.list_objects_v2(Bucket="restic")["Contents"]]
    markers = {key: client.delete_object(Bucket="restic", Key=key)["VersionId"] for key in keys}
    for version in client.list_object_versions(Bucket="restic")["Versions"]:
        named = {"Bucket": "restic", "Key": version["Key"], "VersionId": version["VersionId"]}
        check("AccessDenied" in refusal(client.delete_object, BypassGovernanceRetention=True, **named), f"{named} is gone")
    for key, marker in markers.items():
        client.delete_object(Bucket="restic", Key=key, VersionId=marker)
    program(variables, "restic", "--no-cache", "check", "--read-data")
    program(variables, "restic", "--no-cache", "restore", "latest", "--target", folder / "back")
    check(next((folder / "back").rglob("papers")).read_bytes() == file.read_bytes(), "restic restored other bytes")


def block_job(store: Store, _: pathlib.Path) -> None:
    """Locks each block as it is written, prolongs those that the next backup uses again, and deletes by version what has run out."""
    client = boto3_client(store)
    client.create_bucket(Bucket="blocks", ObjectLockEnabledForBucket=True)
    check(client.get_bucket_versioning(Bucket="blocks")["Status"] == "Enabled", "a bucket with locks has no versions")
    soon = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=20)
    body = os.urandom(1 << 20)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": soon}
    md5 = base64.b64encode(hashlib.md5(body).digest()).decode()
    blocks = []
    for key in (f"Backup/job/blocks/{number}.blk" for number in range(40)):
        blocks.append({"Key": key, "VersionId": client.put_object(Bucket="blocks", Key=key, Body=body, ContentMD5=md5, **lock)["VersionId"]})
    reused = blocks[::2]
    for block in reused:
        later = {"Mode": "COMPLIANCE", "RetainUntilDate": soon + datetime.timedelta(days=10)}
        client.put_object_retention(Bucket="blocks", Retention=later, **block)
        shortened = refusal(client.put_object_retention, Bucket="blocks", Retention={**later, "RetainUntilDate": soon}, **block)
        check("AccessDenied" in shortened, "a retention was shortened")

    def kept() -> list[str]:
        return [error["Key"] for error in client.delete_objects(Bucket="blocks", Delete={"Objects": blocks}).get("Errors", [])]

    check(len(kept()) == len(blocks), "a block was deleted before its time")
    until("the locks that were not prolonged to end", 60, lambda: kept() == [block["Key"] for block in reused])
    check(all(client.get_object(Bucket="blocks", **block)["Body"].read() == body for block in reused), "a block has changed")


def terraform(store: Store, folder: pathlib.Path) -> None:
    client = boto3_client(store)
    client.create_bucket(Bucket="state")
    (folder / "main.tf").write_text(f"""
        terraform {{
          backend "s3" {{
            bucket                      = "state"
            key                         = "main.tfstate"
            encrypt                     = true
            use_lockfile                = true
            use_path_style              = true
            endpoints                   = {{ s3 = "{store.url}" }}
            skip_credentials_validation = true
            skip_requesting_account_id  = true
            skip_metadata_api_check     = true
          }}
        }}
        output "kept" {{ value = "a secret" }}
    """)
    variables = {**environment(store), "CHECKPOINT_DISABLE": "1"}
    program(variables, "terraform", f"-chdir={folder}", "init")
    program(variables, "terraform", f"-chdir={folder}", "apply", "-auto-approve")
    check(program(variables, "terraform", f"-chdir={folder}", "output", "-raw", "kept") == "a secret", "the state is another")
    check(client.head_object(Bucket="state", Key="main.tfstate").get("ServerSideEncryption") == "AES256", "the state lies open")


def archive(store: Store, folder: pathlib.Path) -> None:
    """An encrypted upload in parts goes into an archive and comes back."""
    client, variables = boto3_client(store), environment(store)
    store.say("cluster", "set", "class.DEEP_ARCHIVE", "5+1")
    client.create_bucket(Bucket="cold")
    (folder / "film").write_bytes(os.urandom(100 << 20))
    program(variables, "aws", "s3", "cp", folder / "film", "s3://cold/", "--storage-class", "DEEP_ARCHIVE", "--sse")
    check({chunk["k"] for chunk in store.say("explain", "cold", "film")["chunks"]} == {5}, "a part has another profile")
    check("InvalidObjectState" in refusal(client.get_object, Bucket="cold", Key="film"), "it is read without a restore")
    program(variables, "aws", "s3api", "restore-object", "--bucket", "cold", "--key", "film", "--restore-request", "Days=1")
    until("the restore", RESTORE_SECONDS, lambda: "expiry-date" in client.head_object(Bucket="cold", Key="film")["Restore"])
    program(variables, "aws", "s3", "cp", "s3://cold/film", folder / "back")
    check((folder / "back").read_bytes() == (folder / "film").read_bytes(), "other bytes were restored")


def run(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    words = ["dev", "--dir", str(folder / "backups"), "--listen", f"127.0.0.1:{port}"]
    with Store(ashlar, folder, [*words, "--access-key", Store.access_key, "--secret-key", Store.secret_key]) as store:
        for story, needs in [(restic, "restic"), (block_job, None), (terraform, "terraform"), (archive, "aws")]:
            if needs and not shutil.which(needs):
                print(f"SKIP {story.__name__}: {needs} is not installed", flush=True)
                continue
            (folder / story.__name__).mkdir()
            story(store, folder / story.__name__)
            print(f"ok {story.__name__}", flush=True)
