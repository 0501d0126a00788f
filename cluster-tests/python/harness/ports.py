"""TCP ports on loopback that stay reserved while a server is down.

They are outside the range of the Rust stories (`cluster-tests/src/ports.rs`) and Linux's default range for outgoing
connections, and above the last port that browsers refuse. A lock file for each port excludes other pytest processes.
"""

import contextlib
import fcntl
import random
import socket
import tempfile
from pathlib import Path

import pytest

PORTS = range(10_100, 12_000)
SMALL_BLOCK = 50
# Small blocks in random places would leave no room for large ones.
LARGE_BLOCKS = range(61_000, 65_536)


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def reserved_ports(count=1):
    """Yields the first of `count` consecutive free ports."""
    locks = Path(tempfile.gettempdir()) / "ashlar-test-ports"
    locks.mkdir(exist_ok=True)
    ports = PORTS if count <= SMALL_BLOCK else LARGE_BLOCKS
    # A random place makes it unlikely that a late request for a stopped server reaches a new one.
    starts = ports[: len(ports) - count + 1 : count]
    for first in random.SystemRandom().sample(starts, len(starts)):
        with contextlib.ExitStack() as held:
            try:
                for port in range(first, first + count):
                    fcntl.flock(held.enter_context((locks / str(port)).open("w")), fcntl.LOCK_EX | fcntl.LOCK_NB)
                    socket.create_server(("127.0.0.1", port)).close()
            except OSError:
                continue
            yield first
            return
    pytest.fail(f"no {count} consecutive ports are free in {ports}")
