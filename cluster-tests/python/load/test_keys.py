"""Keys that a real Vault seals: a node waits for Vault, keys are rotated under load, and no file has plaintext."""

import base64
import hashlib
import os
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.processes import process, run
from harness.s3 import error
from harness.tools import tool
from harness.wait import until

from load.programs import default_client

pytestmark = pytest.mark.release(part="keys")

BUCKET = "secrets"
CANARY = b"a canary that no file may hold. "
# Stored with the metadata, in the log of a drive, and in its extents.
LENGTHS = [1000, 100_000, 1_000_000]
WAYS = {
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
SMALL_OBJECTS = 10_000
WRITERS = 4
READY_SECONDS = 60


@pytest.fixture
def operator(folder, free_ports, resources):
    """Starts a Vault with TLS and a transit key. Returns a function that runs a command as its operator."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("VAULT_")}
    # Vault also listens on the port after its own.
    address, log = f"127.0.0.1:{free_ports(2)}", folder / "vault.log"
    command = [tool("vault"), "server", "-dev-tls", f"-dev-tls-cert-dir={folder}", f"-dev-listen-address={address}"]
    resources.enter_context(process([*command, "-dev-root-token-id=root", "-dev-no-store-token"], log, env=variables))
    until("Vault to start", lambda: "Root Token" in log.read_text(), READY_SECONDS)
    variables |= {"VAULT_ADDR": f"https://{address}", "VAULT_TOKEN": "root", "VAULT_CACERT": f"{folder}/vault-ca.pem"}

    def operate(*words, typed=""):
        return run(*words, env=variables, input=typed, timeout=300).stdout

    operate("vault", "secrets", "enable", "transit")
    operate("vault", "write", "-f", "transit/keys/ashlar")
    operate(
        "vault", "policy", "write", "node", "-", typed='path "transit/decrypt/ashlar" { capabilities = ["update"] }'
    )
    return operate


def post(client, key, body, fields):
    form = client.generate_presigned_post(BUCKET, key, dict(fields), [{name: value} for name, value in fields.items()])
    parts = [(name, value.encode()) for name, value in form["fields"].items()] + [("file", body)]
    head = '--part\r\nContent-Disposition: form-data; name="{}"\r\n\r\n'
    sent = b"".join(head.format(name).encode() + value + b"\r\n" for name, value in parts)
    headers = {"Content-Type": "multipart/form-data; boundary=part"}
    urllib.request.urlopen(urllib.request.Request(form["url"], sent + b"--part--\r\n", headers)).close()


def write_every_way(client):
    """Puts, appends, copies, forms, parts and copied parts, with each kind of key. Returns the content of each key."""

    def begin(key, encryption):
        upload = {"Bucket": BUCKET, "Key": key}
        return upload | {"UploadId": client.create_multipart_upload(**upload, **encryption)["UploadId"]}

    def complete(upload, part):
        client.complete_multipart_upload(MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}, **upload)

    written = {}
    for way, encryption in WAYS.items():
        own_key = encryption if way == "client" else {}
        for length in LENGTHS:
            key, body = f"{way}/{length}", CANARY * (length // len(CANARY))
            source = {"CopySource": f"{BUCKET}/{key}"} | {f"CopySource{name}": value for name, value in own_key.items()}
            client.put_object(Bucket=BUCKET, Key=key, Body=body, **encryption)
            client.put_object(Bucket=BUCKET, Key=key, Body=body, WriteOffsetBytes=len(body), **encryption)
            client.copy_object(Bucket=BUCKET, Key=f"{key}/copy", **encryption, **source)
            upload = begin(f"{key}/parts", encryption)
            complete(upload, client.upload_part(PartNumber=1, Body=body, **upload, **own_key))
            client.put_object(Bucket=BUCKET, Key=f"{key}/parts", Body=body, WriteOffsetBytes=len(body), **encryption)
            upload = begin(f"{key}/copied-parts", encryption)
            complete(upload, client.upload_part_copy(PartNumber=1, **upload, **own_key, **source)["CopyPartResult"])
            post(client, f"{key}/form", 2 * body, FORMS[way])
            written |= {key + end: 2 * body for end in ("", "/copy", "/parts", "/copied-parts", "/form")}
    return written


def read_all(client, written):
    for key, body in written.items():
        own_key = WAYS["client"] if key.startswith("client/") else {}
        assert client.get_object(Bucket=BUCKET, Key=key, **own_key)["Body"].read() == body, key


def unlocked(store):
    """Waits until the node has its keys and serves. Returns a client that does not retry."""
    client, probe = store.s3(), {"Bucket": BUCKET, "Key": "probe", **WAYS["store"]}
    until("an encrypted write", lambda: error(client.put_object, **probe), READY_SECONDS, equals=None, interval=0.2)
    return client


def wait_for_warning(store, text):
    def warnings():
        return str(store.cli("status")["warnings"])

    until(f"a warning with {text!r}", warnings, READY_SECONDS, accept=lambda found: text in found, interval=0.2)


def rewrap_under_load(store, written):
    """Writers replace and read objects meanwhile. None of their requests may fail."""
    client, stop = unlocked(store), threading.Event()

    def load(keys):
        while not stop.is_set():
            for replaced, read in zip(keys[::2], keys[1::2], strict=False):
                written[replaced] = CANARY + os.urandom(30_000)
                client.put_object(Bucket=BUCKET, Key=replaced, Body=written[replaced], **WAYS["store"])
                read_all(client, {read: written[read]})

    many = [key for key in written if key.startswith("many/")]
    with ThreadPoolExecutor(WRITERS) as pool:
        loads = [pool.submit(load, many[number::WRITERS]) for number in range(WRITERS)]
        try:
            print(f"{store.cli('key', 'rewrap')['rewrapped']} of {len(written)} objects were rewrapped")
        finally:
            stop.set()
        for done in loads:
            done.result()


def restart(store):
    """Stops the node cleanly and starts it, so that it reads its key file again."""
    store.stop()
    store.restart(0)
    until("the node to take commands", lambda: store.run("status").stdout, READY_SECONDS)


def files_with_canary(*folders):
    return [path for folder in folders for path in folder.rglob("*") if path.is_file() and CANARY in path.read_bytes()]


def test_keys_in_vault_are_rotated_under_load_and_no_file_has_plaintext(ashlar, folder, operator, new_cluster):
    keys, token = folder / "keys", folder / "token"
    operator(ashlar, "key", "new", keys)
    plain_key = keys.read_text().strip()
    operator(ashlar, "key", "seal", keys, "--vault", "transit/ashlar")
    operator(ashlar, "key", "new", keys, "--name", "photos")
    assert plain_key not in keys.read_text()

    token.write_text("revoked\n")
    settings = f'key_file = "{keys}"\ns3 = {{ customer_keys_over_http = true }}\n'
    settings += f'vault = {{ token_file = "{token}", ca_file = "{folder}/vault-ca.pem" }}\n'
    store = new_cluster(nodes=1, settings=settings, bootstrap=("--groups", "1"))
    default_client(store).create_bucket(Bucket=BUCKET)
    wait_for_warning(store, "permission denied")
    token.write_text(operator("vault", "token", "create", "-policy=node", "-field=token") + "\r\n")
    client = unlocked(store)
    written = write_every_way(client)
    for key in (f"many/{number}" for number in range(SMALL_OBJECTS)):
        written[key] = CANARY
        client.put_object(Bucket=BUCKET, Key=key, Body=CANARY, **WAYS["store"])
    operator(ashlar, "key", "backup", folder / "copy", "--admin", store.admin_socket())
    operator(ashlar, "key", "seal", folder / "copy", typed="correct horse battery\n")

    operator("vault", "write", "-f", "transit/keys/ashlar/rotate")
    operator(ashlar, "key", "new", keys)
    operator(ashlar, "key", "promote", keys)
    restart(store)
    wait_for_warning(store, "key backup")
    rewrap_under_load(store, written)
    operator(ashlar, "key", "erase", keys, "--yes", "--admin", store.admin_socket())

    restart(store)
    client = unlocked(store)
    operator("vault", "operator", "seal")
    read_all(client, written)
    assert files_with_canary(folder, store.folder) == []
    client.put_object(Bucket=BUCKET, Key="plain", Body=CANARY)
    assert files_with_canary(store.folder), "the search does not find an unencrypted canary"
