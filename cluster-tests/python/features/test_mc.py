"""MinIO's client at its defaults, and Chromium. They take minutes to install, so only a release runs them."""

import contextlib
import json
import os
import subprocess

from receiver import by_key, receiver
from websites import PAGES
from world import ROOT_KEYS, until


def mc_command(world, *words):
    host = world.url(2).replace("//", f"//{ROOT_KEYS[0]}:{ROOT_KEYS[1]}@")
    environment = os.environ | {"MC_HOST_store": host, "MC_CONFIG_DIR": str(world.folder / "mc")}
    return {"args": ["mc", *map(str, words)], "env": environment, "text": True}


def mc(world, *words):
    return subprocess.run(**mc_command(world, *words), check=True, stdout=subprocess.PIPE).stdout


@contextlib.contextmanager
def mc_running(world, *words):
    """Yields the file of its output."""
    output = world.folder / "mc.out"
    with output.open("w") as file, subprocess.Popen(**mc_command(world, *words), stdout=file) as process:
        try:
            yield output
        finally:
            process.kill()


def mc_events(world):
    world.bucket("mc-events")
    with receiver() as hook:
        arn = world.say("target", "add", "mc", "--webhook", hook.url, "--dialect", "minio")["arn"]
        mc(world, "event", "add", "store/mc-events", arn, "--suffix", ".jpg")
        assert json.loads(mc(world, "event", "ls", "--json", "store/mc-events"))["suffix"] == ".jpg"
        for name in ("a.txt", "a.jpg"):
            mc(world, "cp", world.file(name, "x"), "store/mc-events/")
        assert by_key(hook.records(1)) == {"a.jpg": ["s3:ObjectCreated:Put"]}
        mc(world, "event", "rm", "store/mc-events", arn, "--suffix", ".jpg")
        assert mc(world, "event", "ls", "store/mc-events") == ""


def mc_watch(world):
    """mc listens at the third node, and the first takes the writes."""
    world.bucket("watched")
    s3, where = world.s3(), {"Bucket": "watched"}
    for watched in ("store/watched", "store"):
        with mc_running(world, "watch", "--json", watched) as output:
            until("mc to listen", lambda output=output: s3.put_object(**where, Key="probe") and output.read_text())
            s3.put_object(**where, Key="a b+é", Body=b"data")
            s3.delete_object(**where, Key="a b+é")
            until("the deletion", lambda output=output: "ObjectRemoved" in output.read_text())
            events = [json.loads(line)["events"] for line in output.read_text().splitlines() if "probe" not in line]
        expected = [("s3:ObjectCreated:Put", "a b+é"), ("s3:ObjectRemoved:Delete", "a b+é")]
        assert [(event["type"], event["path"].split("/")[-1]) for event in events] == expected, events
    copy = world.folder / "mirror"
    copy.mkdir()
    with mc_running(world, "mirror", "--watch", "--remove", "store/watched", copy):
        until("the first copy", (copy / "a/key").exists)
        s3.put_object(**where, Key="new é", Body=b"new")
        until("the new file", (copy / "new é").exists)
        s3.delete_object(**where, Key="a/key")
        until("the removal", lambda: not (copy / "a/key").exists())
    assert (copy / "new é").read_text() == "new"


def chromium(world):
    def page(bucket, path):
        command = ["chromium", "--headless", "--no-sandbox", "--disable-background-networking", "--dump-dom"]
        command += [
            f"--user-data-dir={world.folder}/chromium",
            "--host-resolver-rules=MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND",
        ]
        url = f"http://{bucket}.localhost:{world.port + 10}{path}"
        return subprocess.run([*command, url], check=True, capture_output=True, text=True, timeout=60).stdout

    script = "document.body.textContent = 'at ' + location.pathname + ' in ' + getComputedStyle(document.body).color"
    html = f'<link rel="stylesheet" href="/style.css"><body><script>{script}</script>'
    files = {"index.html": html, "docs/index.html": html, "style.css": "body { color: rgb(1, 2, 3) }"}
    fallback = {
        "Condition": {"HttpErrorCodeReturnedEquals": "404", "KeyPrefixEquals": "app/"},
        "Redirect": {"ReplaceKeyWith": "index.html", "HttpRedirectCode": "200"},
    }
    world.publish("browsed", files, PAGES | {"RoutingRules": [fallback]})
    world.s3().put_object(Bucket="browsed", Key="old", WebsiteRedirectLocation="/docs")
    for path, shown in (("/", "/"), ("/docs", "/docs/"), ("/old", "/docs/"), ("/app/users/7", "/app/users/7")):
        assert f"at {shown} in rgb(1, 2, 3)" in page("browsed", path)
    assert "Key: &lt;img src=x&gt;" in page("browsed", "/%3Cimg%20src=x%3E")


PARTS = [mc_events, mc_watch, chromium]
