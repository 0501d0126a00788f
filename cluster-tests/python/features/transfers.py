"""Other stores on loopback: a second cluster, MinIO and SeaweedFS. Each starts empty."""

import contextlib
import functools
import os
import pathlib
import shutil
import subprocess
import tempfile

from world import ROOT_KEYS, World, error, server, until

KEYS = ("store-user", "store-secret-canary", None)


def needs(*programs):
    """Skips a test with its reason where a program is not installed."""

    def decorate(test):
        @functools.wraps(test)
        def run(world):
            if missing := [program for program in programs if not shutil.which(program)]:
                print(f"SKIP {test.__name__}: {missing[0]} is not installed; conda-forge has it")
            else:
                test(world)

        return run

    return decorate


def add_remote(world, name, url, keys=ROOT_KEYS, *more):
    secret = world.file("remote-secret", keys[1] + "\r\n")
    return world.say("remote", "add", name, url, "--access-key", keys[0], "--secret-file", secret, *more)["remote"]


@contextlib.contextmanager
def cluster(world, offset=100, settings=None):
    """Three nodes, with encryption keys of their own."""
    with tempfile.TemporaryDirectory(dir=world.folder) as folder:
        site = World(world.ashlar, pathlib.Path(folder), world.port + offset)
        subprocess.run([world.ashlar, "key", "new", site.folder / "keys"], check=True, capture_output=True)
        site.cluster.capacity = "3 GiB"
        if settings is not None:
            site.cluster.settings = settings
        site.cluster.settings += "s3.customer_keys_over_http = true\n"
        site.cluster.settings += f'key_file = "{folder}/keys"\n'
        try:
            site.cluster.form(3)
            yield site
        finally:
            site.cluster.stop()


class Store:
    def __init__(self, world, url, folder, process):
        self.world, self.url, self.folder, self.process = world, url, pathlib.Path(folder), process
        self.s3 = world.s3(KEYS, url=url)
        until("the store", lambda: error(self.s3.list_buckets) is None)

    def mc(self, *words):
        """The alias `there` is this store, and `here` the cluster."""
        aliases = (("there", self.url, KEYS), ("here", self.world.url(), ROOT_KEYS))
        hosts = {f"MC_HOST_{name}": url.replace("//", f"//{keys[0]}:{keys[1]}@") for name, url, keys in aliases}
        command = ["mc", "--config-dir", self.folder / ".mc", "--quiet", *words]
        done = subprocess.run(command, env=os.environ | hosts, cwd=self.folder, capture_output=True, check=False)
        assert done.returncode == 0, done


@contextlib.contextmanager
def minio(world):
    port = world.port + 30
    environment = os.environ | {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1]}
    environment |= {"MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "MINIO_KMS_SECRET_KEY": "test:" + "A" * 43 + "="}
    with tempfile.TemporaryDirectory(dir=world.folder) as folder:
        command = ["minio", "server", "--address", f"127.0.0.1:{port}", f"{folder}/data"]
        with server(command, port, world.folder / "minio.log", env=environment) as process:
            yield Store(world, f"http://127.0.0.1:{port}", folder, process)


@contextlib.contextmanager
def seaweedfs(world):
    port = world.port + 32
    environment = os.environ | {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1]}
    with tempfile.TemporaryDirectory(dir=world.folder) as folder:
        command = ["weed", "server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none"]
        command += ["-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=200"]
        command += ["-s3", "-s3.port.iceberg=0"]
        for number, name in enumerate(("s3", "master", "volume", "filer")):
            command += [f"-{name}.port={port + number}", f"-{name}.port.grpc={port + 4 + number}"]
        with server(command, port, world.folder / "weed.log", 60, env=environment) as process:
            try:
                yield Store(world, f"http://127.0.0.1:{port}", folder, process)
            finally:
                process.kill()
