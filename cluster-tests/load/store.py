"""A store under load: started, asked through its command line and its metrics, stopped.

Owns the process. Does not know what the load is.
"""

from __future__ import annotations

import json
import pathlib
import re
import subprocess
import time
import urllib.request
from collections import Counter
from typing import Any, Self

READY_SECONDS = 60
STOP_SECONDS = 60
# Slots that a write did not wait for are completed afterwards.
WHOLE_SECONDS = 120

REQUESTS = re.compile(r'^s3_requests_total\{.*status="(\w+)".*\} (\d+)$', re.MULTILINE)


class Failed(Exception):
    """The store, or a client of it, did not do what it should."""


def until(what: str, seconds: float, look: Any) -> Any:
    """What `look` answers, once it is true."""
    deadline = time.monotonic() + seconds
    while not (found := look()):
        if time.monotonic() > deadline:
            raise Failed(f"not within {seconds:.0f} s: {what}")
        time.sleep(0.2)
    return found


class Store:
    """One process that serves S3. To be used with `with`."""

    access_key = "AKLOADTEST2345672345"
    secret_key = "onlyTheLoadTestKnowsTheSecretOfItsStore0"

    def __init__(self, ashlar: pathlib.Path, folder: pathlib.Path, words: list[str]) -> None:
        self.ashlar = ashlar
        ready = folder / "ready.json"
        ready.unlink(missing_ok=True)
        with open(folder / "server.log", "wb") as log:
            command = [str(ashlar), *words, "--ready-file", str(ready)]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            until("the store to start", READY_SECONDS, lambda: ready.exists() or self.process.poll() is not None)
            if self.process.poll() is not None:
                raise Failed((folder / "server.log").read_text(errors="replace"))
            node = json.loads(ready.read_text())["nodes"][0]
        except BaseException:
            self.process.kill()
            raise
        self.url: str = node["s3"]
        self.admin: str = node["admin"]
        self.metrics: str = node["metrics"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait(STOP_SECONDS)

    def say(self, *words: str) -> Any:
        """What the command line answers."""
        command = [str(self.ashlar), *words, "--admin", self.admin, "--json"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failed(f"{' '.join(words)}: {done.stderr.strip()}")
        return json.loads(done.stdout)

    def answers(self) -> Counter[str]:
        """Requests by the status of their answer, since the start."""
        with urllib.request.urlopen(self.metrics) as response:
            text = response.read().decode()
        counts: Counter[str] = Counter()
        for status, count in REQUESTS.findall(text):
            counts[status] += int(count)
        return counts

    def metric(self, name: str) -> float:
        """The sum over all its labels."""
        with urllib.request.urlopen(self.metrics) as response:
            text = response.read().decode()
        return sum(map(float, re.findall(rf"^{name}(?:\{{.*\}})? (\S+)$", text, re.MULTILINE)))

    def refused(self) -> int:
        """Requests that were answered with 5xx."""
        return sum(count for status, count in self.answers().items() if status.startswith("5"))

    def memory_peak(self) -> int:
        """Bytes, mapped files and all."""
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        found = re.search(r"^VmHWM:\s+(\d+) kB$", status, re.MULTILINE)
        if found is None:
            raise Failed("the system does not tell the memory of a process")
        return int(found[1]) * 1024

    def lacking(self, bucket: str, key: str) -> Counter[str]:
        """Slots of an object that are not in order, by their state."""
        chunks = self.say("explain", bucket, key)["chunks"]
        states = Counter(slot["state"] for chunk in chunks for slot in chunk["slots"])
        del states["ok"]
        return states

    def check_whole(self, bucket: str, keys: list[str]) -> None:
        """Waits until every slot of every object is in order."""
        left = list(keys)

        def look() -> bool:
            while left and not self.lacking(bucket, left[-1]):
                left.pop()
            return not left

        try:
            until("every slot to be in order", WHOLE_SECONDS, look)
        except Failed:
            raise Failed(f"{bucket}/{left[-1]} lacks {dict(self.lacking(bucket, left[-1]))}") from None
