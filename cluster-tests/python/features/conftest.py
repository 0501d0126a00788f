"""Fixtures of the feature tests."""

import contextlib
import json
import os

import pytest

from features.calls import V4
from harness import s3
from harness.processes import run, server
from harness.s3 import ROOT_KEYS
from harness.wait import until


@pytest.fixture
def dev(ashlar, folder, free_ports):
    """`dev(*flags)` runs a store of one node in `folder/store`, which has an encryption key.

    It yields a client, and a function that returns the reply of a command.
    """
    # Its RPC and metrics ports are 100 and 200 above that of S3.
    port, ready = free_ports(201), folder / "ready.json"
    url = f"http://127.0.0.1:{port}"

    def cli(*words):
        done = run(ashlar, *words, "--endpoint", url, "--json", env=os.environ | s3.environment(ROOT_KEYS))
        return json.loads(done.stdout)

    @contextlib.contextmanager
    def running(*flags):
        ready.unlink(missing_ok=True)
        command = [ashlar, "dev", "--dir", folder / "store", "--listen", f"127.0.0.1:{port}", "--ready-file", ready]
        command += ["--access-key", ROOT_KEYS[0], "--secret-key", ROOT_KEYS[1], *flags]
        with server(command, port, folder / "dev.log"):
            until("the ready file", ready.exists)
            yield s3.client("s3", url, config=V4), cli

    return running
