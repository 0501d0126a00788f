"""Runs the unpacked container image with bubblewrap: as process 1, with the image's user, command and health check.

No container engine is involved.
"""

import contextlib
import ctypes
import json
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

import pytest
import urllib3

from harness import ROOT
from harness.processes import run
from harness.s3 import client, error
from harness.tools import tool, unavailable
from harness.wait import until

CLONE_NEWNET = 0x4000_0000
KEYS = {"ASHLAR_ACCESS_KEY": "first", "ASHLAR_SECRET_KEY": "first-secret"}
NODE = """data_dir = "/var/lib/ashlar"
drives = [{ path = "/var/lib/ashlar/drive", capacity = "1 GiB" }]
s3_listen = ":9000"
rpc_listen = "localhost:9100"
"""


def s3(access, secret):
    # A listener on 127.0.0.1 would not answer here.
    return client("s3", "http://127.0.0.2:9000", (access, secret, None))


class Image:
    """Built from the program, and unpacked."""

    def __init__(self, ashlar, folder):
        self.folder, self.root = folder, folder / "root"
        folder.chmod(0o755)
        built = run(ROOT / "packaging/build", "--fast", "--only", "image", "--out", folder, "--binary", ashlar)
        run("tar", "-C", folder, "-xf", built.stdout.strip())
        (manifest,) = json.loads((folder / "manifest.json").read_text())
        self.config = json.loads((folder / manifest["Config"]).read_text())["config"]
        self.user = int(self.config["User"].split(":")[0])
        for mount_point in "proc", "dev", "etc/ashlar", "var/lib/ashlar":
            (self.root / mount_point).mkdir(parents=True)
        run("tar", "--numeric-owner", "-C", self.root, "-xf", folder / manifest["Layers"][0])


class Container:
    """The image with a volume, and a folder that is mounted at /etc/ashlar."""

    def __init__(self, image, resources):
        self.image, self.config, self.resources = image, image.config, resources
        self.etc = Path(tempfile.mkdtemp(dir=image.folder))
        self.etc.chmod(0o755)
        # As an engine creates a volume: from the image's directory, with its owner.
        self.volume = Path(f"{self.etc}-volume")
        run("cp", "-a", image.root / "var/lib/ashlar", self.volume)

    def start(self, command=None, **variables):
        mounts = ["--ro-bind", self.image.root, "/", "--bind", self.volume, *self.config["Volumes"]]
        mounts += ["--ro-bind", self.etc, "/etc/ashlar", "--proc", "/proc", "--dev", "/dev"]
        command = command or self.config["Entrypoint"] + self.config["Cmd"]
        process = subprocess.Popen(
            [tool("bwrap"), "--unshare-pid", "--as-pid-1", "--die-with-parent", "--chdir", "/", *mounts, *command],
            user=self.image.user,
            group=self.image.user,
            extra_groups=[],
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.resources.callback(process.kill)
        return process

    def cli(self, command):
        return finish(self.start(["/usr/bin/ashlar", *command.split()]))

    def is_healthy(self):
        check = self.start(self.config["Healthcheck"]["Test"][1:])
        check.communicate(timeout=30)
        return check.returncode == 0

    @contextlib.contextmanager
    def running(self, **variables):
        """Leaves the container's output in `self.log`."""
        assert not self.is_healthy()
        process = self.start(**variables)
        until("a healthy container", lambda: process.poll() is not None or self.is_healthy(), 60)
        assert process.poll() is None, process.stdout.read()
        yield
        first = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        os.kill(first, signal.Signals[self.config["StopSignal"]])
        self.log = finish(process)


def finish(process, code=0):
    output = process.communicate(timeout=30)[0]
    assert process.returncode == code, output
    return output


@pytest.fixture(scope="module")
def image(ashlar):
    probe = [tool("bwrap", root=True), "--unshare-pid", "--ro-bind", "/", "/", "--proc", "/proc", "true"]
    done = run(tool("unshare"), "--net", "--mount", tool("setpriv"), "--reuid=65532", *probe, check=False)
    if done.returncode != 0:
        unavailable(f"bubblewrap needs user namespaces: {done.stderr.strip()}")
    with tempfile.TemporaryDirectory(prefix="ashlar-image-") as folder:
        yield Image(ashlar, Path(folder))


@pytest.fixture
def own_network():
    """Moves this thread and its children to a new network namespace: the image listens on fixed ports."""
    libc, ip = ctypes.CDLL(None, use_errno=True), tool("ip", root=True)
    with open("/proc/thread-self/ns/net") as previous:
        assert libc.unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
        try:
            run(ip, "link", "set", "lo", "up")
            yield
        finally:
            assert libc.setns(previous.fileno(), CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())


@pytest.fixture
def container(image, own_network, resources):
    return Container(image, resources)


def test_the_environment_sets_and_replaces_the_keys(container):
    body = os.urandom(1 << 20)
    with container.running(**KEYS, ASHLAR_BUCKET="demo"):
        s3(*KEYS.values()).put_object(Bucket="demo", Key="key", Body=body, ServerSideEncryption="AES256")
        # The next start must accept that its bucket now has another owner.
        for command in "user create ann", "bucket set-owner demo ann", "policy attach readwrite --user root":
            container.cli(command)
    assert "first-secret" not in container.log
    assert "warning: other machines can reach" in container.log
    (container.etc / "secret").write_text("second-secret\r\n")
    second = {"ASHLAR_ACCESS_KEY": "second", "ASHLAR_SECRET_KEY_FILE": "/etc/ashlar/secret"}
    with container.running(**second, ASHLAR_BUCKET="demo"):
        assert s3("second", "second-secret").get_object(Bucket="demo", Key="key")["Body"].read() == body
        assert error(s3(*KEYS.values()).list_buckets) == "InvalidAccessKeyId"


def test_without_variables_it_prints_its_keys_once(container):
    with container.running():
        pass
    keys = [line.split()[2] for line in container.log.splitlines() if line.startswith(("access key", "secret key"))]
    with container.running():
        assert s3(*keys).list_buckets()["Buckets"] == []
    assert keys[1] not in container.log


def test_a_lost_object_does_not_fail_the_health_check(container):
    def holders():
        return [file for file in container.volume.glob("**/kv/*/values/*") if body in file.read_bytes()]

    body = os.urandom(16_000)
    with container.running(**KEYS, ASHLAR_BUCKET="demo"):
        store = s3(*KEYS.values())
        container.cli("cluster set archive-window off --force")
        store.put_object(Bucket="demo", Key="key", Body=body)
        with until("the value file", holders)[0].open("r+b") as file:
            file.seek(file.read().index(body))
            file.write(b"damage")
        assert error(store.get_object, Bucket="demo", Key="key") == "ServiceUnavailable"
        until("the verdict", lambda: json.loads(container.cli("status --json"))["verdict"]["reads"], equals=False)
        assert container.is_healthy()


def test_a_variable_opens_the_console(container):
    assert "must be a port" in finish(container.start(ASHLAR_CONSOLE_PORT="on"), 1)
    with container.running(**KEYS, ASHLAR_CONSOLE_PORT="9001"):
        (certificate,) = container.volume.glob("**/s3-cert.pem")
        pool = urllib3.HTTPSConnectionPool("127.0.0.2", 9001, ca_certs=certificate, server_hostname="localhost")
        assert b'name="token"' in pool.request("POST", "/login", body="access_key=first&secret_key=first-secret").data
    assert "https://localhost:9001" in container.log


def test_the_capacity_is_the_free_space_also_after_a_restart(container, resources):
    run("mount", "-t", "tmpfs", "-o", "size=1G", "volume", container.volume)
    resources.callback(run, "umount", "--lazy", container.volume)
    run("fallocate", "--length", "256M", container.volume / "other")
    for _ in range(2):
        with container.running(**KEYS, ASHLAR_BUCKET="demo"):
            s3(*KEYS.values()).put_object(Bucket="demo", Key="key", Body=bytes(64 << 20))
            assert 700 <= json.loads(container.cli("status --json"))["capacity_bytes"] >> 20 <= 768


def test_a_mounted_configuration_runs_its_node(container):
    (container.etc / "node.toml").write_text(NODE)
    with container.running():
        container.cli("cluster init")
        container.cli("cluster bootstrap --groups 1")
        container.cli("drive add /var/lib/ashlar/second --same-device --capacity 500PiB")
        status = json.loads(container.cli("status --json"))
        assert status["drives"][1]["capacity_bytes"] <= shutil.disk_usage(container.volume).total
    (container.etc / "node.toml").unlink()
    assert "mount its configuration" in finish(container.start(), 1)


def test_mistakes_are_named_before_anything_is_created(container):
    for name, value in ("ASHLAR_ACCESS_KEY", "alone"), ("ASHLAR_BUCKET", "A b"), ("ASHLAR_SECRET_KEY_FILE", "/no"):
        assert name in finish(container.start(**{name: value}), 1)
    assert list(container.volume.iterdir()) == []
