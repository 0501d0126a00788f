"""Backup programs in buckets with object locks, Terraform's encrypted state, and an archive with the AWS CLI."""

import base64
import datetime
import filecmp
import hashlib
import os

import pytest
from harness.dev import running_dev
from harness.processes import run
from harness.s3 import error
from harness.tools import tool
from harness.wait import until

from load.programs import default_client, environment

pytestmark = pytest.mark.release(part="backups")

PROGRAM_SECONDS = 300
RESTORE_SECONDS = 120


@pytest.fixture
def store(ashlar, folder, resources):
    return resources.enter_context(running_dev(ashlar, folder))


def program(store, name, *first_words, **variables):
    """A function that runs the program with further words, and returns its output."""
    command, variables = [tool(name), *first_words], environment(store) | variables
    return lambda *words: run(*command, *words, env=variables, input="", timeout=PROGRAM_SECONDS).stdout


def test_an_emptied_restic_repository_is_restored_from_its_locked_versions(store, folder):
    repository = f"s3:{store.url()}/restic"
    restic = program(store, "restic", "--no-cache", RESTIC_REPOSITORY=repository, RESTIC_PASSWORD="of the test")
    client, file = default_client(store), folder / "papers"
    client.create_bucket(Bucket="restic", ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    client.put_object_lock_configuration(Bucket="restic", ObjectLockConfiguration=lock)
    restic("init")
    for _ in range(2):
        file.write_bytes(os.urandom(40 << 20))
        restic("backup", file)
    restic("forget", "--keep-last", "1", "--prune")
    keys = [entry["Key"] for entry in client.list_objects_v2(Bucket="restic")["Contents"]]
    markers = {key: client.delete_object(Bucket="restic", Key=key)["VersionId"] for key in keys}
    for version in client.list_object_versions(Bucket="restic")["Versions"]:
        named = {"Bucket": "restic", "Key": version["Key"], "VersionId": version["VersionId"]}
        assert error(client.delete_object, BypassGovernanceRetention=True, **named) == "AccessDenied", named
    for key, marker in markers.items():
        client.delete_object(Bucket="restic", Key=key, VersionId=marker)
    restic("check", "--read-data")
    restic("restore", "latest", "--target", folder / "back")
    assert filecmp.cmp(next((folder / "back").rglob("papers")), file, shallow=False)


def test_a_block_job_deletes_only_the_blocks_whose_locks_have_ended(store):
    """Like Veeam, it locks each block when writing it, and extends the locks of those that the next backup reuses."""
    client = default_client(store)
    client.create_bucket(Bucket="blocks", ObjectLockEnabledForBucket=True)
    assert client.get_bucket_versioning(Bucket="blocks")["Status"] == "Enabled"
    soon = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=20)
    body = os.urandom(1 << 20)
    content = {"Body": body, "ContentMD5": base64.b64encode(hashlib.md5(body).digest()).decode()}
    content |= {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": soon}
    keys = [f"Backup/job/blocks/{number}.blk" for number in range(40)]
    blocks = [
        {"Key": key, "VersionId": client.put_object(Bucket="blocks", Key=key, **content)["VersionId"]} for key in keys
    ]
    for block in blocks[::2]:
        later = {"Mode": "COMPLIANCE", "RetainUntilDate": soon + datetime.timedelta(days=10)}
        client.put_object_retention(Bucket="blocks", Retention=later, **block)
        shorter = later | {"RetainUntilDate": soon}
        assert error(client.put_object_retention, Bucket="blocks", Retention=shorter, **block) == "AccessDenied"

    def not_deleted():
        reply = client.delete_objects(Bucket="blocks", Delete={"Objects": blocks})
        return [refused["Key"] for refused in reply.get("Errors", [])]

    assert not_deleted() == keys
    until("the locks that were not extended to end", not_deleted, 60, equals=keys[::2], interval=0.2)
    changed = [block for block in blocks[::2] if client.get_object(Bucket="blocks", **block)["Body"].read() != body]
    assert changed == []


def test_terraform_keeps_its_state_encrypted(store, folder):
    terraform = program(store, "terraform", f"-chdir={folder}", CHECKPOINT_DISABLE="1")
    client = default_client(store)
    client.create_bucket(Bucket="state")
    (folder / "main.tf").write_text(f"""
        terraform {{
          backend "s3" {{
            bucket                      = "state"
            key                         = "main.tfstate"
            encrypt                     = true
            use_lockfile                = true
            use_path_style              = true
            endpoints                   = {{ s3 = "{store.url()}" }}
            skip_credentials_validation = true
            skip_requesting_account_id  = true
            skip_metadata_api_check     = true
          }}
        }}
        output "kept" {{ value = "a secret" }}
    """)
    terraform("init")
    terraform("apply", "-auto-approve")
    assert terraform("output", "-raw", "kept") == "a secret"
    assert client.head_object(Bucket="state", Key="main.tfstate").get("ServerSideEncryption") == "AES256"


def test_an_encrypted_multipart_upload_is_archived_and_restored(store, folder):
    aws, client = program(store, "aws"), default_client(store)
    store.cli("cluster", "set", "class.DEEP_ARCHIVE", "5+1")
    client.create_bucket(Bucket="cold")
    (folder / "film").write_bytes(os.urandom(100 << 20))
    aws("s3", "cp", folder / "film", "s3://cold/", "--storage-class", "DEEP_ARCHIVE", "--sse")
    assert {chunk["k"] for chunk in store.cli("explain", "cold", "film")["chunks"]} == {5}
    assert error(client.get_object, Bucket="cold", Key="film") == "InvalidObjectState"
    aws("s3api", "restore-object", "--bucket", "cold", "--key", "film", "--restore-request", "Days=1")

    def restore():
        return client.head_object(Bucket="cold", Key="film")["Restore"]

    until("the restore", restore, RESTORE_SECONDS, accept=lambda header: "expiry-date" in header)
    aws("s3", "cp", "s3://cold/film", folder / "back")
    assert filecmp.cmp(folder / "back", folder / "film", shallow=False)
