"""Commands, servers and their logs."""

import contextlib
import subprocess
from pathlib import Path

from harness.ports import listens
from harness.wait import until

STOP_SECONDS = 60
TAIL_LINES = 25

_watched = {}


def watch_log(path):
    """Adds the end of this file to the report of every failure, for as long as the file exists."""
    _watched[Path(path)] = None


def tail(path):
    with open(path, "rb") as file:
        file.seek(max(0, file.seek(0, 2) - 16_384))
        return "\n".join(file.read().decode(errors="replace").splitlines()[-TAIL_LINES:])


def log_tails():
    return {path: tail(path) for path in _watched if path.exists()}


def run(*command, check=True, **options):
    """Runs a command and captures its output as text. With `check`, a failure shows the output."""
    __tracebackhide__ = True
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, check=False, **{"text": True, **options})
    if check and done.returncode != 0:
        raise AssertionError(f"exit code {done.returncode}: {' '.join(words)}\n{done.stdout}\n{done.stderr}")
    return done


@contextlib.contextmanager
def process(command, log, **options):
    """A process that writes to a watched log. At the end it gets SIGTERM, and SIGKILL if that does not stop it."""
    watch_log(log)
    with open(log, "ab") as output:
        words = [str(word) for word in command]
        started = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)
    try:
        yield started
    finally:
        started.terminate()
        try:
            started.wait(STOP_SECONDS)
        finally:
            started.kill()


@contextlib.contextmanager
def server(command, port, log, seconds=30, **options):
    """A `process` that listens on a port of loopback."""
    with process(command, log, **options) as started:
        until(f"{command[0]} to listen", lambda: started.poll() is not None or listens(port), seconds)
        assert started.poll() is None, tail(log)
        yield started
