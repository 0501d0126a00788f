"""A store during one round of a race: its processes, a temporary bucket, and the loss of a node."""

import contextlib
import secrets
import time
from collections.abc import Iterator
from dataclasses import dataclass

import curl
from racers import Racer
from results import Store
from timed import bench

# Elections end within this time. The timed workloads spend it in their warm-up.
DOWN_SECONDS = 7


@dataclass
class Target:
    # The `ashlar` of clients.
    program: str
    store: Store
    # None for a store that the race did not start.
    racer: Racer | None
    is_down: bool

    def url(self, bucket: str) -> str:
        return f"{self.store.url.rstrip('/')}/{bucket}"

    def processes(self) -> list[int]:
        """The store's running processes on this machine."""
        if self.racer:
            return [process.pid for process in self.racer.processes if process.poll() is None]
        # `ashlar bench` finds them by their sockets.
        report = bench(self.program, self.store, "--mix head --objects 1 --clients 1 --rate 10 --warm-up 0s --time 2s")
        return [int(server["name"].removeprefix("process ")) for server in report["servers"]]

    @contextlib.contextmanager
    def bucket(self) -> Iterator[str]:
        """The name of a new bucket, which is deleted afterwards."""
        name = f"ashlar-race-{secrets.token_hex(8)}"
        curl.request("PUT", self.url(name))
        is_done = False
        try:
            yield name
            is_done = True
        finally:
            # After a failure, a cluster of the race is deleted as a whole.
            if is_done or not self.racer:
                curl.delete_objects(self.url(name))
                curl.request("DELETE", self.url(name))

    @contextlib.contextmanager
    def degraded_if_asked(self) -> Iterator[None]:
        """Kills a node under `--down`, and restarts it afterwards."""
        if self.racer and self.is_down:
            self.racer.kill_node()
            time.sleep(DOWN_SECONDS)
            yield
            self.racer.restart_node()
        else:
            yield
