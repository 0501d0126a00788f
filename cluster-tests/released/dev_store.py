"""The store that an image is made of, and the objects that are written to it."""

import hashlib
import json
import os
import signal
import subprocess
import time

import boto3
from botocore.config import Config

# Those of the stories' own `ashlar dev`, which goes on with them.
ACCESS_KEY, SECRET_KEY = "AKDEVSTORY2345672345", "onlyThisStoryKnowsTheSecretOfItsCluster0"
READY_SECONDS = 60
KIB, MIB = 1 << 10, 1 << 20
# With the metadata; in a drive's log; in its extents; of several stripes; a part above the least.
SIZES = [0, 1, 16 * KIB, 16 * KIB + 1, 100_000, MIB + 1, 3 * MIB]


def body(name, length):
    """Bytes that are no other object's and that pack well: a line of their own, numbered every 4 KiB."""
    line = hashlib.sha256(name.encode()).hexdigest().encode()
    pages = (b"%016d" % page + line * 64 for page in range(length // 4096 + 1))
    return b"".join(page[:4096] for page in pages)[:length]


def told(data):
    return {"len": len(data), "sha256": hashlib.sha256(data).hexdigest()}


class Store:
    """A directory of `ashlar dev`, started as often as it takes."""

    def __init__(self, folder):
        self.folder = folder
        self.process = None
        self.port = int(os.environ.get("PORT", "24500"))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process:
            self.end(signal.SIGKILL)

    def start(self, *flags):
        ready = self.folder.parent / "ready.json"
        ready.unlink(missing_ok=True)
        keys = ["--access-key", ACCESS_KEY, "--secret-key", SECRET_KEY]
        command = [os.environ["ASHLAR_BIN"], "dev", "--dir", self.folder, "--listen", f"127.0.0.1:{self.port}"]
        self.process = subprocess.Popen(
            [*command, *keys, "--ready-file", ready, *flags], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL
        )
        until = time.monotonic() + READY_SECONDS
        while not ready.exists():
            if self.process.poll() is not None or time.monotonic() > until:
                raise SystemExit(f"the store did not start with {flags}")
            time.sleep(0.05)
        self.nodes = json.loads(ready.read_text())["nodes"]
        self.level = self.ashlar("upgrade", "status")["feature_level"]

    def client(self, access=ACCESS_KEY, secret=SECRET_KEY, node=0):
        config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
        return boto3.client(
            "s3", endpoint_url=self.nodes[node]["s3"], region_name="us-east-1",
            aws_access_key_id=access, aws_secret_access_key=secret, config=config,
        )

    def ashlar(self, *arguments):
        command = [os.environ["ASHLAR_BIN"], *arguments, "--admin", self.nodes[0]["admin"], "--json"]
        return json.loads(subprocess.check_output(command))

    def job(self, name):
        return next(job for job in self.ashlar("jobs")["jobs"] if job["name"] == name)

    def key(self, command, *arguments):
        subprocess.check_output([os.environ["ASHLAR_BIN"], "key", command, self.folder / "keys", *arguments])

    def drives(self, bucket, key):
        chunks = self.ashlar("explain", bucket, key)["chunks"]
        return sorted({slot["drive"] for chunk in chunks for slot in chunk["slots"]})

    def explained(self, bucket, key):
        command = [os.environ["ASHLAR_BIN"], "explain", bucket, key, "--admin", self.nodes[0]["admin"]]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout

    def end(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait()


def put_all(s3, bucket, prefix, sizes=SIZES):
    s3.create_bucket(Bucket=bucket)
    objects = {}
    for length in sizes:
        key = f"{prefix}/{length}"
        data = body(f"{bucket}/{key}", length)
        s3.put_object(Bucket=bucket, Key=key, Body=data)
        objects[key] = told(data)
    return objects


def until(what, holds):
    end = time.monotonic() + 2 * READY_SECONDS
    while not holds():
        if time.monotonic() > end:
            raise SystemExit(f"waited in vain for {what}")
        time.sleep(0.2)
