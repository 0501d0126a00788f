#!/usr/bin/env -S python3 -B
"""Runs the unpacked container image with bubblewrap: as process 1, with the image's user, command and health check.

No container engine is involved. Needs root, bubblewrap and boto3; ASHLAR_BIN names the binary.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import boto3
from botocore.exceptions import ClientError

KEYS = {"ASHLAR_ACCESS_KEY": "first", "ASHLAR_SECRET_KEY": "first-secret"}
NODE = """data_dir = "/var/lib/ashlar"
drives = [{ path = "/var/lib/ashlar/drive", capacity = "1 GiB" }]
s3_listen = ":9000"
rpc_listen = "localhost:9100"
"""


def s3(access, secret):
    # A listener on 127.0.0.1 would not answer here.
    return boto3.Session(access, secret, region_name="us-east-1").client("s3", endpoint_url="http://127.0.0.2:9000")


class Image(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        folder.chmod(0o755)
        build = [Path(__file__).parents[1] / "build", "--fast", "--only", "image", "--out", folder]
        archive = subprocess.check_output([*build, "--binary", os.path.abspath(os.environ["ASHLAR_BIN"])]).strip()
        subprocess.check_call(["tar", "-C", folder, "-xf", archive])
        (manifest,) = json.loads((folder / "manifest.json").read_text())
        cls.config = json.loads((folder / manifest["Config"]).read_text())["config"]
        cls.user = int(cls.config["User"].split(":")[0])
        for mount_point in "proc", "dev", "etc/ashlar", "var/lib/ashlar":
            (folder / "root" / mount_point).mkdir(parents=True)
        subprocess.check_call(["tar", "--numeric-owner", "-C", folder / "root", "-xf", folder / manifest["Layers"][0]])

    def setUp(self):
        self.etc = Path(tempfile.mkdtemp(dir=self.folder))
        self.etc.chmod(0o755)
        # As an engine creates a volume: from the image's directory, with its owner.
        self.volume = Path(f"{self.etc}-volume")
        subprocess.check_call(["cp", "-a", self.folder / "root/var/lib/ashlar", self.volume])

    def start(self, command=None, **variables):
        mounts = ["--ro-bind", self.folder / "root", "/", "--bind", self.volume, *self.config["Volumes"]]
        mounts += ["--ro-bind", self.etc, "/etc/ashlar", "--proc", "/proc", "--dev", "/dev"]
        command = command or self.config["Entrypoint"] + self.config["Cmd"]
        process = subprocess.Popen(
            ["bwrap", "--unshare-pid", "--as-pid-1", "--die-with-parent", "--chdir", "/", *mounts, *command],
            user=self.user,
            group=self.user,
            extra_groups=[],
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(process.kill)
        return process

    def finish(self, process, code=0):
        output = process.communicate(timeout=30)[0]
        self.assertEqual(process.returncode, code, output)
        return output

    def is_healthy(self):
        check = self.start(self.config["Healthcheck"]["Test"][1:])
        check.communicate(timeout=30)
        return check.returncode == 0

    @contextlib.contextmanager
    def running(self, **variables):
        """Leaves the container's output in `self.log`."""
        self.assertFalse(self.is_healthy())
        process, deadline = self.start(**variables), time.monotonic() + 60
        while not self.is_healthy():
            self.assertIsNone(process.poll(), process.poll() is not None and process.stdout.read())
            self.assertLess(time.monotonic(), deadline)
        yield
        first = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        os.kill(first, signal.Signals[self.config["StopSignal"]])
        self.log = self.finish(process)

    def test_the_environment_sets_and_replaces_the_keys(self):
        body = os.urandom(1 << 20)
        with self.running(**KEYS, ASHLAR_BUCKET="demo"):
            s3(*KEYS.values()).put_object(Bucket="demo", Key="key", Body=body, ServerSideEncryption="AES256")
            # The next start must accept that its bucket now has another owner.
            for command in "user create ann", "bucket set-owner demo ann", "policy attach readwrite --user root":
                self.finish(self.start(["/usr/bin/ashlar", *command.split()]))
        self.assertNotIn("first-secret", self.log)
        self.assertIn("warning: other machines can reach", self.log)
        (self.etc / "secret").write_text("second-secret\r\n")
        with self.running(
            ASHLAR_ACCESS_KEY="second", ASHLAR_SECRET_KEY_FILE="/etc/ashlar/secret", ASHLAR_BUCKET="demo"
        ):
            self.assertEqual(s3("second", "second-secret").get_object(Bucket="demo", Key="key")["Body"].read(), body)
            self.assertRaisesRegex(ClientError, "InvalidAccessKeyId", s3(*KEYS.values()).list_buckets)

    def test_without_variables_it_prints_its_keys_once(self):
        with self.running():
            pass
        keys = [line.split()[2] for line in self.log.splitlines() if line.startswith(("access key", "secret key"))]
        with self.running():
            self.assertEqual(s3(*keys).list_buckets()["Buckets"], [])
        self.assertNotIn(keys[1], self.log)

    def test_the_capacity_is_the_free_space_also_after_a_restart(self):
        subprocess.check_call(["mount", "-t", "tmpfs", "-o", "size=1G", "volume", self.volume])
        self.addCleanup(subprocess.check_call, ["umount", "--lazy", self.volume])
        subprocess.check_call(["fallocate", "--length", "256M", self.volume / "other"])
        for _ in range(2):
            with self.running(**KEYS, ASHLAR_BUCKET="demo"):
                s3(*KEYS.values()).put_object(Bucket="demo", Key="key", Body=bytes(64 << 20))
                status = json.loads(self.finish(self.start(["/usr/bin/ashlar", "status", "--json"])))
                self.assertIn(status["capacity_bytes"] >> 20, range(700, 769))

    def test_a_mounted_configuration_runs_its_node(self):
        (self.etc / "node.toml").write_text(NODE)
        with self.running():
            self.finish(self.start(["/usr/bin/ashlar", "cluster", "init"]))
            self.finish(self.start(["/usr/bin/ashlar", "cluster", "bootstrap", "--groups", "1"]))
            add = "drive add /var/lib/ashlar/second --same-device --capacity 500PiB"
            self.finish(self.start(["/usr/bin/ashlar", *add.split()]))
            status = json.loads(self.finish(self.start(["/usr/bin/ashlar", "status", "--json"])))
            self.assertLessEqual(status["drives"][1]["capacity_bytes"], shutil.disk_usage(self.volume).total)
        (self.etc / "node.toml").unlink()
        self.assertIn("mount its configuration", self.finish(self.start(), 1))

    def test_mistakes_are_named_before_anything_is_created(self):
        for name, value in ("ASHLAR_ACCESS_KEY", "alone"), ("ASHLAR_BUCKET", "A b"), ("ASHLAR_SECRET_KEY_FILE", "/no"):
            self.assertIn(name, self.finish(self.start(**{name: value}), 1))
        self.assertEqual(list(self.volume.iterdir()), [])


def main():
    if os.environ.pop("ASHLAR_TEST_INSIDE", None):
        subprocess.check_call(["ip", "link", "set", "lo", "up"])
        unittest.main()
    unshare = ["unshare", "--net", "--mount"]
    probe = ["setpriv", "--reuid=65532", "bwrap", "--unshare-pid", "--ro-bind", "/", "/", "--proc", "/proc", "true"]
    if not shutil.which("bwrap") or subprocess.call([*unshare, *probe]) != 0:
        print("SKIP container image: needs root, bubblewrap and user namespaces")
        return
    os.execvpe("unshare", [*unshare, sys.executable, "-B", *sys.argv], os.environ | {"ASHLAR_TEST_INSIDE": "1"})


if __name__ == "__main__":
    main()
