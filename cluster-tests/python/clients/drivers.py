"""How each client makes a bucket, puts, lists, gets, copies, syncs and deletes. `test_clients.py` checks the results.

Every call goes to the next node, so what one node has stored is read through another.
"""

import itertools
import json
import re

import boto3
from harness.processes import run

# Far more than any step takes, even with a debug build on a busy machine.
STEP_SECONDS = 300
PART_MIB = 8


def command(*words, text="", **options):
    """The output of a command that gets `text` as its input."""
    __tracebackhide__ = True
    return run(*words, input=text, timeout=STEP_SECONDS, encoding="utf-8", errors="replace", **options).stdout


class Driver:
    """A client, with the store that it uses."""

    # What must be installed.
    programs = ()
    module = None

    def __init__(self, store, keys, home):
        self.home = home
        self.bucket = f"{type(self).__name__.lower()}-bucket"
        self.access_key, self.secret_key, _ = keys
        self.endpoints = itertools.cycle(node["s3"] for node in store.nodes)
        # Only with TLS. Clients that read SSL_CERT_FILE get it from there.
        self.certificate = store.certificate

    def endpoint(self):
        return next(self.endpoints)

    def url(self, key=""):
        return f"s3://{self.bucket}/{key}"


class AwsCli(Driver):
    name = "AWS CLI"
    programs = ("aws",)

    def version(self):
        return re.match(r"aws-cli/(\S+)", command("aws", "--version"))[1]

    def s3(self, *words):
        trust = ["--ca-bundle", self.certificate] if self.certificate else []
        return command("aws", "--endpoint-url", self.endpoint(), *trust, "s3", *words)

    def make(self):
        self.s3("mb", self.url())

    def put(self, path, key):
        self.s3("cp", path, self.url(key))

    def list(self):
        return {line.split(maxsplit=3)[3] for line in self.s3("ls", "--recursive", self.url()).splitlines()}

    def get(self, key, path):
        self.s3("cp", self.url(key), path)

    def copy(self, key, to):
        self.s3("cp", self.url(key), self.url(to))

    def sync_up(self, folder, prefix):
        self.s3("sync", "--delete", folder, self.url(prefix))

    def sync_down(self, prefix, folder):
        self.s3("sync", self.url(prefix), folder)

    def delete(self):
        self.s3("rm", "--recursive", self.url())

    def remove(self):
        self.s3("rb", self.url())


class Rclone(Driver):
    name = "rclone"
    programs = ("rclone",)

    def version(self):
        return re.match(r"rclone v(\S+)", command("rclone", "version"))[1]

    def rclone(self, *words):
        config = self.home / "rclone.conf"
        config.write_text(f"""[ashlar]
type = s3
provider = Other
endpoint = {self.endpoint()}
region = us-east-1
access_key_id = {self.access_key}
secret_access_key = {self.secret_key}
""")
        # Otherwise it sends up to 200 MiB in one piece.
        parts = ["--s3-upload-cutoff", f"{PART_MIB}M", "--s3-chunk-size", f"{PART_MIB}M"]
        return command("rclone", "--config", config, "--retries", 1, *parts, *words)

    def url(self, key=""):
        return f"ashlar:{self.bucket}/{key}"

    def make(self):
        self.rclone("mkdir", self.url())

    def put(self, path, key):
        self.rclone("copyto", path, self.url(key))

    def list(self):
        return set(self.rclone("lsf", "-R", "--files-only", self.url()).splitlines())

    def get(self, key, path):
        self.rclone("copyto", self.url(key), path)

    def copy(self, key, to):
        self.rclone("copyto", self.url(key), self.url(to))

    def sync_up(self, folder, prefix):
        self.rclone("sync", folder, self.url(prefix))

    def sync_down(self, prefix, folder):
        self.rclone("sync", self.url(prefix), folder)

    def delete(self):
        self.rclone("delete", self.url())

    def remove(self):
        self.rclone("rmdir", self.url())


class S3cmd(Driver):
    name = "s3cmd"
    programs = ("s3cmd",)

    def version(self):
        return command("s3cmd", "--version").split()[-1]

    def s3cmd(self, *words):
        config = self.home / "s3cfg"
        scheme, host = self.endpoint().split("://")
        config.write_text(f"""[default]
host_base = {host}
host_bucket = {host}
use_https = {scheme == "https"}
access_key = {self.access_key}
secret_key = {self.secret_key}
""")
        return command("s3cmd", "--config", config, "--no-progress", *words)

    def make(self):
        self.s3cmd("mb", self.url())

    def put(self, path, key):
        self.s3cmd("put", path, self.url(key))

    def list(self):
        lines = self.s3cmd("ls", "--recursive", self.url()).splitlines()
        return {line.split(maxsplit=3)[3].removeprefix(self.url()) for line in lines}

    def get(self, key, path):
        self.s3cmd("get", self.url(key), path)

    def copy(self, key, to):
        self.s3cmd("cp", self.url(key), self.url(to))

    def sync_up(self, folder, prefix):
        self.s3cmd("sync", "--delete-removed", f"{folder}/", self.url(prefix))

    def sync_down(self, prefix, folder):
        self.s3cmd("sync", self.url(prefix), f"{folder}/")

    def delete(self):
        self.s3cmd("del", "--recursive", "--force", self.url())

    def remove(self):
        self.s3cmd("rb", self.url())


class S5cmd(Driver):
    name = "s5cmd"
    programs = ("s5cmd",)

    def version(self):
        return command("s5cmd", "version").split("-")[0].strip().removeprefix("v")

    def s5cmd(self, *words):
        return command("s5cmd", "--endpoint-url", self.endpoint(), *words)

    def make(self):
        self.s5cmd("mb", self.url())

    def put(self, path, key):
        # Otherwise it sends up to 50 MiB in one piece.
        self.s5cmd("cp", "--part-size", PART_MIB, path, self.url(key))

    def list(self):
        lines = self.s5cmd("--json", "ls", self.url("*")).splitlines()
        return {json.loads(line)["key"].removeprefix(self.url()) for line in lines}

    def get(self, key, path):
        self.s5cmd("cp", "--part-size", PART_MIB, self.url(key), path)

    def copy(self, key, to):
        self.s5cmd("cp", self.url(key), self.url(to))

    def sync_up(self, folder, prefix):
        self.s5cmd("sync", "--delete", f"{folder}/", self.url(prefix))

    def sync_down(self, prefix, folder):
        self.s5cmd("sync", self.url(f"{prefix}*"), f"{folder}/")

    def delete(self):
        self.s5cmd("rm", self.url("*"))

    def remove(self):
        self.s5cmd("rb", self.url())


class Library(Driver):
    """A library has no sync of its own; this is the one that a program would write with it."""

    def sync_up(self, folder, prefix):
        wanted = {prefix + path.relative_to(folder).as_posix(): path for path in folder.rglob("*") if path.is_file()}
        self.put_all(wanted)
        self.delete_keys(self.list(prefix) - wanted.keys())

    def put_all(self, files):
        for key, path in files.items():
            self.put(path, key)

    def sync_down(self, prefix, folder):
        files = {key: folder / key.removeprefix(prefix) for key in self.list(prefix)}
        for path in files.values():
            path.parent.mkdir(parents=True, exist_ok=True)
        self.get_all(files)

    def get_all(self, files):
        for key, path in files.items():
            self.get(key, path)

    def delete(self):
        self.delete_keys(self.list())


class Boto3(Library):
    name = "boto3"

    def version(self):
        return boto3.__version__

    def client(self):
        return boto3.client(
            "s3",
            endpoint_url=self.endpoint(),
            region_name="us-east-1",
            aws_access_key_id=self.access_key,
            aws_secret_access_key=self.secret_key,
            verify=self.certificate and str(self.certificate),
        )

    def make(self):
        self.client().create_bucket(Bucket=self.bucket)

    def put(self, path, key):
        self.client().upload_file(str(path), self.bucket, key)

    def list(self, prefix=""):
        pages = (
            self.client()
            .get_paginator("list_objects_v2")
            .paginate(Bucket=self.bucket, Prefix=prefix, PaginationConfig={"PageSize": 7})
        )
        return {entry["Key"] for page in pages for entry in page.get("Contents", [])}

    def get(self, key, path):
        self.client().download_file(self.bucket, key, str(path))

    def copy(self, key, to):
        self.client().copy({"Bucket": self.bucket, "Key": key}, self.bucket, to)

    def signed_urls(self, method, keys):
        operation = f"{method.lower()}_object"
        return [self.client().generate_presigned_url(operation, {"Bucket": self.bucket, "Key": key}) for key in keys]

    def signed_forms(self, keys):
        return [self.client().generate_presigned_post(self.bucket, key) for key in keys]

    def delete_keys(self, keys):
        if keys:
            objects = {"Objects": [{"Key": key} for key in keys]}
            answer = self.client().delete_objects(Bucket=self.bucket, Delete=objects)
            assert answer.get("Errors", []) == []

    def remove(self):
        self.client().delete_bucket(Bucket=self.bucket)


class Minio(Library):
    name = "minio-py"
    module = "minio"

    def version(self):
        import minio

        return minio.__version__

    def client(self):
        import minio

        scheme, host = self.endpoint().split("://")
        return minio.Minio(host, access_key=self.access_key, secret_key=self.secret_key, secure=scheme == "https")

    def make(self):
        self.client().make_bucket(self.bucket)

    def put(self, path, key):
        self.client().fput_object(self.bucket, key, str(path))

    def list(self, prefix=""):
        return {entry.object_name for entry in self.client().list_objects(self.bucket, prefix, recursive=True)}

    def get(self, key, path):
        self.client().fget_object(self.bucket, key, str(path))

    def copy(self, key, to):
        from minio.commonconfig import CopySource

        self.client().copy_object(self.bucket, to, CopySource(self.bucket, key))

    def delete_keys(self, keys):
        from minio.deleteobjects import DeleteObject

        errors = list(self.client().remove_objects(self.bucket, [DeleteObject(key) for key in keys]))
        assert errors == []

    def remove(self):
        self.client().remove_bucket(self.bucket)


class Restic(Driver):
    """Makes the bucket itself, and has no command that removes it."""

    name = "restic"
    programs = ("restic",)

    def version(self):
        return command("restic", "version").split()[1]

    def restic(self, *words, cwd=None):
        password = self.home / "restic-password"
        password.write_text("of a store for tests\n")
        repository = f"s3:{self.endpoint()}/{self.bucket}"
        return command("restic", "--repo", repository, "--password-file", password, *words, cwd=cwd)

    def init(self):
        self.restic("init")

    def backup(self, folder):
        self.restic("backup", ".", cwd=folder)

    def check(self):
        self.restic("check", "--read-data")

    def restore(self, folder):
        self.restic("restore", "latest", "--target", folder)

    def forget(self):
        """Removes all snapshots but the latest, with their data."""
        self.restic("forget", "--keep-last", 1, "--prune")


ALL = [AwsCli, Boto3, Rclone, S3cmd, S5cmd, Minio]
