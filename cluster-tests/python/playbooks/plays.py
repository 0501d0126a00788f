"""Runs playbooks on booted hosts, and checks the objects that were written meanwhile."""

import contextlib
import hashlib
import itertools
import json
import os
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from harness import ROOT
from hosts import Host, Hosts, run

BUCKET = "photos"
# With the metadata, in a drive's log, in its extents.
LENGTHS = (1_000, 100_000, 3_000_000)
WRITERS = 2
# Of a writer after each object, to leave the processors to the playbooks.
PAUSE_SECONDS = 0.1
SOCKET = "/var/lib/ashlar/admin.sock"
# For a request, with all tries of it.
ANSWER_SECONDS = 60
MOVED_SECONDS = 300


class Package(NamedTuple):
    path: Path
    # As a node reports it.
    build: str


def pack(binary: Path, folder: Path, *arguments: str) -> Package:
    path = run(ROOT / "packaging/build", "--only", "deb", "--fast", "--binary", binary, "--out", folder, *arguments)
    return Package(Path(path.strip()), run(binary, "--version").strip().removeprefix("ashlar "))


class Playbooks:
    """Runs the playbooks with an inventory and settings that a test can change."""

    def __init__(self, hosts: Hosts) -> None:
        self.folder = hosts.folder
        self.keys = hosts.folder / "keys.txt"
        self.inventory: dict[str, Any] = hosts.inventory()
        self.settings = {"ashlar_keys_file": str(self.keys)}
        for host in self.inventory["ashlar"]["hosts"].values():
            host["ashlar_drives"] = [{"device": drive, "capacity": "4 GiB"} for drive in host["test_drives"][:2]]
            host["ashlar_settings"] = {"memory_limit": "256 MiB"}
        (self.folder / "password").write_text("not a secret\n")
        self.environment = os.environ | {
            "ANSIBLE_HOME": str(self.folder / "ansible"),
            "ANSIBLE_VAULT_PASSWORD_FILE": str(self.folder / "password"),
            "ANSIBLE_PIPELINING": "1",
            "ANSIBLE_NOCOLOR": "1",
        }

    def play(self, name: str, *arguments: str, fails: bool = False) -> str:
        """Returns the output. With `fails`, the run must fail."""
        start = time.monotonic()
        inventory = self.folder / "inventory.json"
        self.inventory["ashlar"]["vars"] |= self.settings
        inventory.write_text(json.dumps(self.inventory))
        command = ["ansible-playbook", "--inventory", str(inventory), str(ROOT / "ansible" / name), *arguments]
        done = subprocess.run(command, check=False, text=True, capture_output=True, env=self.environment)
        print(f"   {name} {' '.join(arguments)}: {time.monotonic() - start:.0f} s", flush=True)
        assert (done.returncode != 0) == fails, (
            f"{' '.join(command)}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        )
        return done.stdout

    def credentials(self) -> dict[str, str]:
        shown = subprocess.run(
            ["ansible-vault", "view", self.keys], check=True, text=True, capture_output=True, env=self.environment
        ).stdout
        return dict(line.split(": ", 1) for line in shown.splitlines() if line)


def changed(output: str) -> list[str]:
    """Tasks that changed something, as the output names them."""
    task, tasks = "", []
    for line in output.splitlines():
        if line.startswith("TASK ["):
            task = line.removeprefix("TASK [").split("]")[0]
        elif line.startswith("changed: ") and task not in tasks:
            tasks.append(task)
    return tasks


class Store:
    """Writes and reads objects through any node that answers, and remembers what was acknowledged."""

    def __init__(self, urls: dict[str, str], credentials: dict[str, str], ca: Path | None = None) -> None:
        # No request is tried again by the client: the next try goes to another node.
        config = Config(
            connect_timeout=2, read_timeout=20, retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}
        )
        keys = {"aws_access_key_id": credentials["access_key"], "aws_secret_access_key": credentials["secret_key"]}
        self.options = {"region_name": "us-east-1", "config": config, "verify": ca and str(ca), **keys}
        self.clients = {name: boto3.client("s3", endpoint_url=url, **self.options) for name, url in urls.items()}
        self.writers = list(self.clients.values())
        self.kept: dict[str, str] = {}

    def route(self, url: str) -> None:
        """Writes only through this address from now on."""
        self.writers = [boto3.client("s3", endpoint_url=url, **self.options)]

    def ask(self, request: Callable[[Any], Any]) -> Any:
        end = time.monotonic() + ANSWER_SECONDS
        while True:
            client = random.choice(self.writers)
            try:
                return request(client)
            except (BotoCoreError, ClientError) as error:
                assert time.monotonic() < end, f"{client.meta.endpoint_url}: {error}, {ANSWER_SECONDS} s long"
                time.sleep(0.1)

    def put(self, key: str) -> None:
        body = os.urandom(random.choices(LENGTHS, weights=(10, 10, 1))[0])
        self.ask(lambda client: client.put_object(Bucket=BUCKET, Key=key, Body=body))
        self.kept[key] = hashlib.sha256(body).hexdigest()

    @contextlib.contextmanager
    def load(self, name: str) -> Iterator[None]:
        """Writes as long as the `with` lasts, and fails if a writer failed."""
        end = threading.Event()

        def write(writer: int) -> int:
            for count in itertools.count():
                self.put(f"{name}/{writer}/{count}")
                if end.wait(PAUSE_SECONDS):
                    return count + 1
            raise AssertionError("counting has no end")

        before = len(self.kept)
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(write, writer) for writer in range(WRITERS)]
            try:
                yield
            finally:
                end.set()
        for writer in writers:
            writer.result()
        print(f"   {len(self.kept) - before} objects written during {name}", flush=True)

    def compare(self, node: str) -> None:
        """Reads all through this node."""
        client = self.clients[node]

        def read(key: str) -> str:
            return hashlib.sha256(client.get_object(Bucket=BUCKET, Key=key)["Body"].read()).hexdigest()

        with ThreadPoolExecutor(WRITERS) as pool:
            wrong = [
                key
                for key, sha256 in zip(self.kept, pool.map(read, self.kept), strict=True)
                if sha256 != self.kept[key]
            ]
        assert not wrong, f"{len(wrong)} of {len(self.kept)} objects read through {node} differ: {wrong[:10]}"
        print(f"   {len(self.kept)} objects are as they were written", flush=True)


def status(host: Host) -> dict[str, Any]:
    """As the node there sees the cluster."""
    return json.loads(run(*host.ssh("ashlar", "status", "--json", "--admin", SOCKET)))


def processes(hosts: list[Host]) -> list[str]:
    return [run(*host.ssh("pidof", "ashlar")) for host in hosts]
