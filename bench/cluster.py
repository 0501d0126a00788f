"""Clusters of `ashlar server` processes on this machine, for the measurements beside this file."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

KEYS = {"AWS_ACCESS_KEY_ID": "SCALEOUTACCESSKEY001", "AWS_SECRET_ACCESS_KEY": "scaleoutscaleoutscaleoutscaleout0000001"}
PERIOD_US = 10_000
FORMED_SECONDS = 120
GROUPS = Path("/sys/fs/cgroup")


@dataclass
class Share:
    """What each node has of the machine."""

    processor: float
    mib_per_second: int

    def groups(self, name: str, disk: str) -> Iterator[Path]:
        """Makes the control groups of a node."""
        limits = {
            "cpu": {
                "cpu.cfs_period_us": str(PERIOD_US),
                "cpu.cfs_quota_us": str(round(self.processor * PERIOD_US)),
            },
            "blkio": {
                f"blkio.throttle.{way}_bps_device": f"{disk} {self.mib_per_second << 20}" for way in ("read", "write")
            },
        }
        for controller, values in limits.items():
            group = GROUPS / controller / name
            group.mkdir(exist_ok=True)
            for file, value in values.items():
                (group / file).write_text(value)
            yield group


@dataclass
class Node:
    """A running one."""

    number: int
    folder: Path
    port: int
    process: subprocess.Popen[bytes]

    @property
    def url(self) -> str:
        """Its S3 address."""
        return f"http://127.0.0.1:{self.port}"


class Cluster:
    """Some nodes below one folder, with so many drives each."""

    capacity = "4 GiB"
    settings = 'memory_limit = "512 MiB"\n'
    bootstrap: tuple[str, ...] = ("--profile", "2+2", "--read-grace", "3s")

    def __init__(self, program: str, folder: Path, port: int, drives: int) -> None:
        """Starts nothing yet."""
        self.program = program
        self.folder = folder
        self.port = port
        self.drives = drives
        self.nodes: list[Node] = []

    def say(self, node: Node, *words: str) -> str:
        """Runs a command on a node."""
        command = [self.program, *words, "--admin", str(node.folder / "data" / "admin.sock")]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(f"node {node.number}: {' '.join(words)}: {done.stderr.strip()}")
        return done.stdout

    def start(self, number: int) -> None:
        """Starts a node that belongs to no cluster."""
        folder, port = self.folder / str(number), self.port + 3 * number
        folder.mkdir(parents=True, exist_ok=True)
        paths = (f"{folder}/drive{drive}" for drive in range(self.drives))
        drives = ", ".join(f'{{ path = "{path}", capacity = "{self.capacity}" }}' for path in paths)
        (folder / "node.toml").write_text(
            f'data_dir = "{folder}/data"\ndrives = [{drives}]\ns3_listen = "127.0.0.1:{port}"\n'
            f'rpc_listen = "127.0.0.1:{port + 1}"\nmetrics_listen = "127.0.0.1:{port + 2}"\n{self.settings}'
        )
        self.nodes.append(Node(number, folder, port, self.launch(folder)))

    def launch(self, folder: Path) -> subprocess.Popen[bytes]:
        """Starts the process of a node."""
        with (folder / "log").open("ab") as log:
            command = [self.program, "server", "--config", str(folder / "node.toml")]
            return subprocess.Popen(command, stdout=log, stderr=log)

    def form(self, nodes: int) -> None:
        """Makes a cluster of them."""
        for number in range(nodes):
            self.start(number)
        first, *others = self.nodes
        self.until("a node does not start", self.is_listening)
        access, secret = KEYS.values()
        self.say(first, "cluster", "init", "--access-key", access, "--secret-key", secret)
        for other in others:
            token = json.loads(self.say(first, "cluster", "token", "--json"))["join_token"]
            self.say(other, "cluster", "join", "--peer", f"127.0.0.1:{first.port + 1}", "--token", token)
        self.say(first, "cluster", "bootstrap", *self.bootstrap)
        self.say(first, "upgrade", "finalize")
        self.until("a metadata group has no leader", self.is_led)

    def load(self, *words: str) -> list[dict[str, Any]]:
        """Runs `ashlar bench` on all nodes that run; what each kind of request had."""
        living = [node for node in self.nodes if node.process.poll() is None]
        urls = [word for node in living for word in ("--endpoint", node.url)]
        command = [self.program, "bench", "--json", *urls, *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False, env={**os.environ, **KEYS})
        if done.returncode != 0:
            sys.exit(f"{' '.join(words)}: {done.stderr.strip()}")
        operations: list[dict[str, Any]] = json.loads(done.stdout)["runs"][0]["operations"]
        for operation in operations:
            if operation["errors"]:
                print(f"{operation['operation']}: errors {operation['errors']}", file=sys.stderr)
        return operations

    def until(self, failure: str, is_so: Callable[[], bool]) -> None:
        """Waits, while all nodes run."""
        end = time.monotonic() + FORMED_SECONDS
        while not is_so():
            if time.monotonic() > end or any(node.process.poll() is not None for node in self.nodes):
                sys.exit(f"{failure}: {(self.nodes[0].folder / 'log').read_text()[-2000:]}")
            time.sleep(0.1)

    def is_listening(self) -> bool:
        """Whether every node takes commands."""
        return all((node.folder / "data" / "admin.sock").exists() for node in self.nodes)

    def is_led(self) -> bool:
        """Whether every node sees a leader of every metadata group."""
        seen = [json.loads(self.say(node, "status", "--json"))["groups"] for node in self.nodes]
        return all(groups and all(group["leader"] for group in groups) for groups in seen)

    def stop(self) -> None:
        """Ends all nodes."""
        for node in self.nodes:
            node.process.terminate()
        for node in self.nodes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                node.process.wait(30)
            node.process.kill()
            node.process.wait()


def whole_disk(folder: Path) -> str:
    """Number of the device that a folder is on: throttles take no partitions."""
    device = os.stat(folder).st_dev
    block = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve()
    return ((block.parent if (block / "partition").exists() else block) / "dev").read_text().strip()
