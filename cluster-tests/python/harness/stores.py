"""Other S3 stores on loopback: MinIO and SeaweedFS. Each starts empty."""

import contextlib
import os
import tempfile
from pathlib import Path

from harness import s3
from harness.ports import reserved_ports
from harness.processes import run, server
from harness.tools import tool
from harness.wait import until

STORE_KEYS = ("store-user", "store-secret-canary", None)


class Store:
    def __init__(self, port, folder, process):
        self.url, self.folder, self.process = f"http://127.0.0.1:{port}", Path(folder), process
        self.s3 = s3.client("s3", self.url, STORE_KEYS)
        until("the store to serve", lambda: s3.error(self.s3.list_buckets), equals=None)

    def mc(self, *words, here=None):
        """Runs MinIO's client. The alias `there` is this store, and `here` the given cluster."""
        aliases = [("there", self.url, STORE_KEYS), *([("here", here.url(), s3.ROOT_KEYS)] if here else [])]
        hosts = {f"MC_HOST_{name}": url.replace("//", f"//{keys[0]}:{keys[1]}@") for name, url, keys in aliases}
        run(tool("mc"), "--config-dir", self.folder / ".mc", "--quiet", *words, env=os.environ | hosts, cwd=self.folder)


@contextlib.contextmanager
def running_minio():
    environment = os.environ | {"MINIO_ROOT_USER": STORE_KEYS[0], "MINIO_ROOT_PASSWORD": STORE_KEYS[1]}
    environment |= {"MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "MINIO_KMS_SECRET_KEY": "test:" + "A" * 43 + "="}
    # Otherwise MinIO serves requests before it has loaded its notification targets.
    environment["MINIO_SYNC_BOOT"] = "on"
    with reserved_ports() as port, tempfile.TemporaryDirectory(prefix="ashlar-minio-") as folder:
        command = [tool("minio"), "server", "--address", f"127.0.0.1:{port}", f"{folder}/data"]
        with server(command, port, f"{folder}/minio.log", env=environment) as process:
            yield Store(port, folder, process)


@contextlib.contextmanager
def running_seaweedfs():
    environment = os.environ | {"AWS_ACCESS_KEY_ID": STORE_KEYS[0], "AWS_SECRET_ACCESS_KEY": STORE_KEYS[1]}
    with reserved_ports(8) as port, tempfile.TemporaryDirectory(prefix="ashlar-seaweedfs-") as folder:
        command = [tool("weed"), "server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
        command += ["-master.peers=none", "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=200"]
        command += ["-s3", "-s3.port.iceberg=0"]
        for number, name in enumerate(("s3", "master", "volume", "filer")):
            command += [f"-{name}.port={port + number}", f"-{name}.port.grpc={port + 4 + number}"]
        with server(command, port, f"{folder}/weed.log", 60, env=environment) as process:
            try:
                yield Store(port, folder, process)
            finally:
                process.kill()
