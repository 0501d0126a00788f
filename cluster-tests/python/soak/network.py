"""A proxy before each node's RPC port, and the directions that are cut. `cluster-tests/src/proxy.rs` does the same.

A cut holds back the bytes from one node to another on every connection between the two. Connections stay open, and
what was held arrives when the cut is healed. The caller of a connection is the node whose process holds its socket.
"""

import contextlib
import os
import socket
import threading
from pathlib import Path

BUFFER_BYTES = 256 << 10


def holds(pid, inodes):
    with contextlib.suppress(OSError):
        for file in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if os.readlink(file) in inodes:
                    return True
    return False


def in_background(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


class Network:
    """`pids` returns the process id of each node by its number."""

    def __init__(self, pids):
        self.pids = pids
        self.listeners = []
        self.directions = set()
        self.changed = threading.Condition()

    def close(self):
        self.cut([])
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def cut(self, directions):
        """Replaces the cuts. Each direction is a sending and a receiving node."""
        with self.changed:
            self.directions = set(directions)
            self.changed.notify_all()

    def proxy(self, node, port, target):
        """Forwards connections from `port` to `target`, where `node` listens."""
        self.listeners.append(socket.create_server(("127.0.0.1", port)))
        in_background(self._accept, self.listeners[-1], node, target)

    def _accept(self, listener, node, target):
        with contextlib.suppress(OSError):
            while True:
                in_background(self._forward, listener.accept()[0], node, target)

    def _node_of(self, caller):
        ports = [f"{address[1]:04X}" for address in (caller.getpeername(), caller.getsockname())]
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        inodes = {f"socket:[{row[9]}]" for row in rows if [row[1][-4:], row[2][-4:]] == ports}
        return next((node for node, pid in self.pids().items() if holds(pid, inodes)), None)

    def _forward(self, caller, node, target):
        with contextlib.suppress(OSError), caller, socket.create_connection(("127.0.0.1", target)) as callee:
            other = self._node_of(caller)
            for end in (caller, callee):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = in_background(self._pump, callee, caller, (node, other))
            self._pump(caller, callee, (other, node))
            replies.join()

    def _pump(self, source, sink, direction):
        with contextlib.suppress(OSError):
            while data := source.recv(BUFFER_BYTES):
                if direction in self.directions:
                    with self.changed:
                        self.changed.wait_for(lambda: direction not in self.directions)
                sink.sendall(data)
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
