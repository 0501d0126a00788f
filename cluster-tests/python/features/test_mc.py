"""Events with MinIO's client at its defaults."""

import contextlib
import json
import os
import subprocess

import pytest

from features.receiver import by_key, receiver
from harness.s3 import ROOT_KEYS
from harness.tools import tool
from harness.wait import until

pytestmark = pytest.mark.release(part="features")


def mc_command(cluster, *words):
    host = cluster.url(2).replace("//", f"//{ROOT_KEYS[0]}:{ROOT_KEYS[1]}@")
    environment = os.environ | {"MC_HOST_store": host, "MC_CONFIG_DIR": str(cluster.folder / "mc")}
    return {"args": [tool("mc"), *map(str, words)], "env": environment, "text": True}


def mc(cluster, *words):
    return subprocess.run(**mc_command(cluster, *words), check=True, stdout=subprocess.PIPE).stdout


@contextlib.contextmanager
def mc_running(cluster, *words):
    """Yields the file of its output."""
    output = cluster.folder / "mc.out"
    with output.open("w") as file, subprocess.Popen(**mc_command(cluster, *words), stdout=file) as process:
        try:
            yield output
        finally:
            process.kill()


def test_mc_events(cluster):
    cluster.bucket("mc-events")
    with receiver() as hook:
        arn = cluster.cli("target", "add", "mc", "--webhook", hook.url, "--dialect", "minio")["arn"]
        mc(cluster, "event", "add", "store/mc-events", arn, "--suffix", ".jpg")
        assert json.loads(mc(cluster, "event", "ls", "--json", "store/mc-events"))["suffix"] == ".jpg"
        for name in ("a.txt", "a.jpg"):
            mc(cluster, "cp", cluster.file(name, "x"), "store/mc-events/")
        assert by_key(hook.records(1)) == {"a.jpg": ["s3:ObjectCreated:Put"]}
        mc(cluster, "event", "rm", "store/mc-events", arn, "--suffix", ".jpg")
        assert mc(cluster, "event", "ls", "store/mc-events") == ""


def test_mc_watch(cluster):
    """mc listens at the third node, and the first takes the writes."""
    cluster.bucket("watched")
    s3, where = cluster.s3(), {"Bucket": "watched"}
    for watched in ("store/watched", "store"):
        with mc_running(cluster, "watch", "--json", watched) as output:
            until("mc to listen", lambda output=output: s3.put_object(**where, Key="probe") and output.read_text())
            s3.put_object(**where, Key="a b+é", Body=b"data")
            s3.delete_object(**where, Key="a b+é")
            until(
                "the deletion", lambda output=output: output.read_text(), accept=lambda found: "ObjectRemoved" in found
            )
            events = [json.loads(line)["events"] for line in output.read_text().splitlines() if "probe" not in line]
        expected = [("s3:ObjectCreated:Put", "a b+é"), ("s3:ObjectRemoved:Delete", "a b+é")]
        assert [(event["type"], event["path"].split("/")[-1]) for event in events] == expected, events
    copy = cluster.folder / "mirror"
    copy.mkdir()
    with mc_running(cluster, "mirror", "--watch", "--remove", "store/watched", copy):
        until("the first copy", (copy / "a/key").exists)
        s3.put_object(**where, Key="new é", Body=b"new")
        until("the new file", (copy / "new é").exists)
        s3.delete_object(**where, Key="a/key")
        until("the removal", lambda: not (copy / "a/key").exists())
    assert (copy / "new é").read_text() == "new"
