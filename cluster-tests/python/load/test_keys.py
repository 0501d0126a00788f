"""Keys that a real Vault keeps: a node waits for it, keys are rotated under load, and no file of the node has a client's bytes."""

from __future__ import annotations

import base64
import concurrent.futures
import contextlib
import hashlib
import os
import pathlib
import shutil
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from typing import Any

from botocore.config import Config

from backups import check, program, refusal
from large import boto3_client
from store import READY_SECONDS, Store, until

BUCKET = "secrets"
CANARY = b"a canary that no drive may hear "
# With the metadata, in the log of a drive, and in its extents.
LENGTHS = [1000, 100_000, 1_000_000]
WAYS: dict[str, dict[str, Any]] = {
    "store": {"ServerSideEncryption": "AES256"},
    "named": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "photos"},
    "client": {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32},
}
FORMS = {
    "store": {"x-amz-server-side-encryption": "AES256"},
    "named": {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": "photos"},
    "client": {
        "x-amz-server-side-encryption-customer-algorithm": "AES256",
        "x-amz-server-side-encryption-customer-key": base64.b64encode(b"k" * 32).decode(),
        "x-amz-server-side-encryption-customer-key-md5": base64.b64encode(hashlib.md5(b"k" * 32).digest()).decode(),
    },
}
WRITERS = 4


@contextlib.contextmanager
def vault(folder: pathlib.Path, port: int) -> Iterator[dict[str, str]]:
    """Runs a Vault with TLS and a transit key; gives the variables of its operator."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("VAULT_")}
    words = ["vault", "server", "-dev-tls", f"-dev-tls-cert-dir={folder}", f"-dev-listen-address=127.0.0.1:{port}"]
    words += ["-dev-root-token-id=root", "-dev-no-store-token"]
    with open(folder / "vault.log", "wb") as log, subprocess.Popen(words, env=variables, stdout=log, stderr=log) as server:
        try:
            until("Vault to start", READY_SECONDS, lambda: "Root Token" in (folder / "vault.log").read_text())
            variables |= {"VAULT_ADDR": f"https://127.0.0.1:{port}", "VAULT_TOKEN": "root", "VAULT_CACERT": f"{folder}/vault-ca.pem"}
            program(variables, "vault", "secrets", "enable", "transit")
            program(variables, "vault", "write", "-f", "transit/keys/ashlar")
            program(variables, "vault", "policy", "write", "node", "-", typed='path "transit/decrypt/ashlar" { capabilities = ["update"] }')
            yield variables
        finally:
            server.terminate()


def post(client: Any, key: str, body: bytes, fields: dict[str, str]) -> None:
    form = client.generate_presigned_post(BUCKET, key, dict(fields), [{name: value} for name, value in fields.items()])
    parts = [(name, value.encode()) for name, value in form["fields"].items()] + [("file", body)]
    sent = b"".join(f'--part\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n'.encode() + value + b"\r\n" for name, value in parts)
    headers = {"Content-Type": "multipart/form-data; boundary=part"}
    urllib.request.urlopen(urllib.request.Request(form["url"], sent + b"--part--\r\n", headers)).close()


def write_every_way(client: Any) -> dict[str, bytes]:
    """Puts, appends, copies, forms, parts and copied parts, with each kind of key."""
    written: dict[str, bytes] = {}
    for way, asked in WAYS.items():
        brought = asked if way == "client" else {}
        of_source = {f"CopySource{name}": value for name, value in brought.items()}
        for length in LENGTHS:
            key, body = f"{way}/{length}", CANARY * (length // len(CANARY))
            client.put_object(Bucket=BUCKET, Key=key, Body=body, **asked)
            client.put_object(Bucket=BUCKET, Key=key, Body=body, WriteOffsetBytes=len(body), **asked)
            client.copy_object(Bucket=BUCKET, Key=f"{key}/copy", CopySource=f"{BUCKET}/{key}", **asked, **of_source)
            upload = {"Bucket": BUCKET, "Key": f"{key}/parts"}
            upload["UploadId"] = client.create_multipart_upload(**upload, **asked)["UploadId"]
            etag = client.upload_part(PartNumber=1, Body=body, **upload, **brought)["ETag"]
            client.complete_multipart_upload(MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}, **upload)
            client.put_object(Bucket=BUCKET, Key=f"{key}/parts", Body=body, WriteOffsetBytes=len(body), **asked)
            upload = {"Bucket": BUCKET, "Key": f"{key}/copied-parts"}
            upload["UploadId"] = client.create_multipart_upload(**upload, **asked)["UploadId"]
            copied = client.upload_part_copy(PartNumber=1, CopySource=f"{BUCKET}/{key}", **upload, **brought, **of_source)
            client.complete_multipart_upload(MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": copied["CopyPartResult"]["ETag"]}]}, **upload)
            post(client, f"{key}/form", 2 * body, FORMS[way])
            written |= {key + end: 2 * body for end in ("", "/copy", "/parts", "/copied-parts", "/form")}
    return written


def read_all(client: Any, written: dict[str, bytes]) -> None:
    for key, body in written.items():
        brought = WAYS["client"] if key.startswith("client/") else {}
        check(client.get_object(Bucket=BUCKET, Key=key, **brought)["Body"].read() == body, f"{key} has other bytes")


def unlocked(store: Store) -> Any:
    """A client that tries once, when the node has its keys and serves."""
    client = boto3_client(store, Config(retries={"total_max_attempts": 1}))
    until("the keys", READY_SECONDS, lambda: not refusal(client.put_object, Bucket=BUCKET, Key="probe", **WAYS["store"]))
    return client


def rewrap_under_load(store: Store, written: dict[str, bytes]) -> int:
    """Writers replace and read objects meanwhile; none of their requests may fail."""
    client, over = unlocked(store), threading.Event()

    def load(keys: list[str]) -> None:
        while not over.is_set():
            for replaced, read in zip(keys[::2], keys[1::2], strict=False):
                written[replaced] = CANARY + os.urandom(30_000)
                client.put_object(Bucket=BUCKET, Key=replaced, Body=written[replaced], **WAYS["store"])
                read_all(client, {read: written[read]})

    many = [key for key in written if key.startswith("many/")]
    with concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        loads = [pool.submit(load, many[number::WRITERS]) for number in range(WRITERS)]
        try:
            rewrapped = int(store.say("key", "rewrap")["rewrapped"])
        finally:
            over.set()
        for done in loads:
            done.result()
    return rewrapped


def heard(folder: pathlib.Path) -> list[str]:
    return [str(path) for path in folder.rglob("*") if path.is_file() and CANARY in path.read_bytes()]


def configure(folder: pathlib.Path, port: int) -> list[str]:
    drives = ", ".join(f'{{ path = "{folder}/drive-{number}", capacity = "1 GiB" }}' for number in range(2))
    (folder / "node.toml").write_text(
        f'data_dir = "{folder}/data"\ndrives = [{drives}]\ns3_listen = "127.0.0.1:{port + 1}"\n'
        f'rpc_listen = "127.0.0.1:{port + 2}"\nmetrics_listen = "127.0.0.1:{port + 3}"\nkey_file = "{folder}/keys"\n'
        f'vault = {{ token_file = "{folder}/token", ca_file = "{folder}/vault-ca.pem" }}\ns3 = {{ customer_keys_over_http = true }}\n'
    )
    return ["server", "--config", str(folder / "node.toml")]


def run(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    if not shutil.which("vault"):
        print("SKIP keys: vault is not installed", flush=True)
        return
    folder /= "keys"
    folder.mkdir()
    keys, server = folder / "keys", configure(folder, port)
    with vault(folder, port + 5) as operator:
        program(operator, ashlar, "key", "new", keys)
        first = keys.read_text().strip()
        program(operator, ashlar, "key", "seal", keys, "--vault", "transit/ashlar")
        program(operator, ashlar, "key", "new", keys, "--name", "photos")
        check(first not in keys.read_text(), "the key lies open")
        (folder / "token").write_text("revoked\n")
        with Store(ashlar, folder, server) as store:
            store.say("cluster", "init", "--access-key", store.access_key, "--secret-key", store.secret_key)
            store.say("cluster", "bootstrap", "--groups", "1")
            store.say("upgrade", "finalize")
            boto3_client(store).create_bucket(Bucket=BUCKET)
            until("status to name Vault's refusal", READY_SECONDS, lambda: "permission denied" in str(store.say("status")["warnings"]))
            (folder / "token").write_text(program(operator, "vault", "token", "create", "-policy=node", "-field=token") + "\r\n")
            client = unlocked(store)
            written = write_every_way(client)
            for key in (f"many/{number}" for number in range(10_000)):
                written[key] = CANARY
                client.put_object(Bucket=BUCKET, Key=key, Body=CANARY, **WAYS["store"])
            program(operator, ashlar, "key", "backup", folder / "copy", "--admin", store.admin)
        program(operator, ashlar, "key", "seal", folder / "copy", typed="correct horse battery\n")
        program(operator, "vault", "write", "-f", "transit/keys/ashlar/rotate")
        program(operator, ashlar, "key", "new", keys)
        program(operator, ashlar, "key", "promote", keys)
        with Store(ashlar, folder, server) as store:
            until("status to ask for a backup of the new key", READY_SECONDS, lambda: "key backup" in str(store.say("status")["warnings"]))
            rewrapped = rewrap_under_load(store, written)
            program(operator, ashlar, "key", "erase", keys, "--yes", "--admin", store.admin)
        with Store(ashlar, folder, server) as store:
            client = unlocked(store)
            program(operator, "vault", "operator", "seal")
            read_all(client, written)
            check(not (files := heard(folder)), f"the canary stands in {files}")
            client.put_object(Bucket=BUCKET, Key="plain", Body=CANARY)
            check(heard(folder), "the search finds no canary that lies open")
    print(f"ok keys: {rewrapped} of {len(written)} objects were rewrapped under load, and all are read without the old key", flush=True)
