#!/usr/bin/env python3
"""Drives the S3 clients that people use through a cluster of six nodes of its own, and writes what came out.

  cluster-tests/clients/run [CLIENT...] [--https] [--dir DIR]

Default: all clients. Commands are those on the PATH, libraries those of its `python3`, and `go`, `mvn` and `npm` build the
SDKs of their languages; what is not there is skipped. ASHLAR_BIN names the binary; else a release build is made. PORT is
the first port, default 19000. Each step prints a line, and a table for docs/s3-clients.md follows. Fails if a step did.
"""
import argparse
import contextlib
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
import drivers
import plain
import sdks
from drivers import Failed

CLIENTS = drivers.ALL | sdks.ALL
NODES = 6
READY_SECONDS = 120
LARGE_BYTES = 40 << 20
# Each has gone wrong somewhere between a client's encoding, a signature, a listing and a header.
NAMES = [
    "plain.txt", "two words.txt", "plus+plus.txt", "100%.txt", "percent%20encoded%2Fslash.txt", "empty", "deep/er/est/file",
    "grün/日本語.txt", "é composed", "e\u0301 decomposed", "🦀.txt", "a&b=c?d#e;f,g:h@i.txt", "<tag>&amp;.xml",
    "quotes'\".txt", "(brackets) [x] {y}.txt", "~!$.txt", ".hidden", "star*.txt", "back\\slash",
]
# A query has a space as `+` or as `%20`, as the client likes.
FOLDER = "a tree + more/"


class Store:
    """Six nodes in one process, and a user who owns nothing yet."""
    user = "clients"

    def __init__(self, binary, folder, port, https):
        self.binary = binary
        ready = folder / "ready.json"
        words = [binary, "dev", "--dir", folder / "store", "--nodes", str(NODES), "--listen", f"127.0.0.1:{port}",
                 "--ready-file", ready, "--read-grace", "10s"] + ["--tls"] * https
        with open(folder / "server.log", "wb") as log:
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + READY_SECONDS
            while not ready.exists():
                if self.process.poll() is not None or time.monotonic() > deadline:
                    sys.exit("the cluster did not start:\n" + (folder / "server.log").read_text(errors="replace"))
                time.sleep(0.1)
            nodes = json.loads(ready.read_text())["nodes"]
            self.admin = nodes[0]["admin"]
            self.certificate = folder / "store/s3-cert.pem" if https else None
            self.endpoints = [node["s3"] for node in nodes]
            user = json.loads(self.ashlar("user", "create", "--id", self.user))
            self.access_key, self.secret_key = user["access_key"], user["secret_key"]
        except BaseException:
            self.stop()
            raise

    def ashlar(self, *words):
        """What the command line answers, which speaks to the first node."""
        return drivers.command(self.binary, *words, "--admin", self.admin, "--json")

    def holds(self, bucket, key, size):
        """Asks the store itself, by the exact name: a client that writes a wrong one finds it again by the same mistake."""
        found = json.loads(self.ashlar("explain", bucket, key))
        expect(f"the size of {key!r}", found["size"], size)
        return found

    def stats(self, bucket):
        return json.loads(self.ashlar("bucket", "stats", bucket))

    def stop(self):
        self.process.terminate()
        try:
            self.process.wait(60)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


def expect(what, found, wanted):
    if found != wanted:
        raise Failed(f"{what}: found {short(found)}, wanted {short(wanted)}")


def short(value):
    text = ascii(value)
    return text if len(text) < 1000 else text[:1000] + "..."


def tree(folder):
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def expect_tree(folder, source):
    found, wanted = tree(folder), tree(source)
    expect("names", sorted(found), sorted(wanted))
    expect("files that differ", [name for name in wanted if found[name] != wanted[name]], [])


class Trial:
    """What every client is asked to do, and what must be there afterwards."""
    steps = ["make", "put", "list", "get", "copy", "sync", "urls", "forms", "delete", "remove"]
    # Steps that are left out where the driver has no such method.
    optional = {"make": "make", "urls": "signed_urls", "forms": "signed_forms", "remove": "remove"}

    def __init__(self, driver, store, folder):
        self.driver, self.store, self.folder = driver, store, folder
        missing = [step for step in self.steps if step in self.optional and not hasattr(driver, self.optional[step])]
        self.steps = [step for step in self.steps if step not in missing]
        if "make" in missing:
            store.ashlar("bucket", "create", driver.bucket, "--owner", store.user)
        rng = random.Random(driver.name)
        self.small, self.large = folder / "small", folder / "large"
        self.small.write_bytes(b"a small object\n")
        self.large.write_bytes(rng.randbytes(LARGE_BYTES))
        self.source = folder / "source"
        for name in NAMES:
            path = self.source / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(b"" if name == "empty" else rng.randbytes(rng.randrange(1, 100_000)))

    def make(self):
        self.driver.make()

    def put(self):
        self.driver.put(self.small, "small")
        self.driver.put(self.large, "large")
        self.store.holds(self.driver.bucket, "small", self.small.stat().st_size)
        found = self.store.holds(self.driver.bucket, "large", LARGE_BYTES)
        expect("large object came in parts", "-" in found["etag"], True)

    def list(self):
        expect("keys", self.driver.list(), {"small", "large"})

    def get(self):
        for source in (self.small, self.large):
            self.same_as(source, source.name)

    def same_as(self, source, key):
        target = self.folder / "got"
        self.driver.get(key, target)
        expect(f"{key} has the bytes that were put", target.read_bytes() == source.read_bytes(), True)
        target.unlink()

    def copy(self):
        self.driver.copy("large", "copy of large")
        self.same_as(self.large, "copy of large")

    def sync(self):
        self.driver.sync_up(self.source, FOLDER)
        for name, content in tree(self.source).items():
            self.store.holds(self.driver.bucket, f"{FOLDER}{name}", len(content))
        # A second one has to see what changed.
        (self.source / "plain.txt").write_bytes(b"changed")
        (self.source / "two words.txt").unlink()
        self.driver.sync_up(self.source, FOLDER)
        target = self.folder / "synced"
        target.mkdir()
        self.driver.sync_down(FOLDER, target)
        expect_tree(target, self.source)

    def urls(self):
        keys = [f"urls/{name}" for name in NAMES]
        for key, url in zip(keys, self.driver.signed_urls("PUT", keys), strict=True):
            plain.put(url, key.encode())
            self.store.holds(self.driver.bucket, key, len(key.encode()))
        for key, url in zip(keys, self.driver.signed_urls("GET", keys), strict=True):
            expect(f"content of {key!r}", plain.get(url), key.encode())

    def forms(self):
        keys = [f"forms/{name}" for name in NAMES]
        for key, form in zip(keys, self.driver.signed_forms(keys), strict=True):
            plain.post(form["url"], form["fields"], key.encode())
            self.store.holds(self.driver.bucket, key, len(key.encode()))

    def delete(self):
        self.driver.delete()
        stats = self.store.stats(self.driver.bucket)
        expect("what is left", [stats[count] for count in ("objects", "uploads")], [0, 0])

    def remove(self):
        self.driver.remove()
        try:
            self.store.stats(self.driver.bucket)
        except Failed as error:
            expect("the store knows no such bucket", "no such bucket" in str(error), True)
        else:
            raise Failed("the bucket is still there")


class BackupTrial(Trial):
    steps = ["init", "backup", "check", "restore", "forget"]

    def init(self):
        self.driver.init()

    def backup(self):
        self.driver.backup(self.source)
        (self.source / "plain.txt").write_bytes(b"changed")
        shutil.copy(self.large, self.source)
        self.driver.backup(self.source)

    def check(self):
        self.driver.check()

    def restore(self):
        target = self.folder / "restored"
        self.driver.restore(target)
        expect_tree(target, self.source)
        shutil.rmtree(target)

    def forget(self):
        self.driver.forget()
        self.driver.check()
        self.restore()


def run_trial(trial, say):
    """Each step's name with whether it went well. Later ones are tried all the same: they may tell more."""
    results = []
    for step in trial.steps:
        began = time.monotonic()
        try:
            getattr(trial, step)()
            outcome = f"ok {time.monotonic() - began:.1f} s"
        # A library throws what it likes.
        except Exception as error:
            outcome = f"FAILED {type(error).__name__}: {error}"
        say(f"{step} {outcome}")
        results.append((step, outcome.startswith("ok")))
    return results


def release_build():
    root = pathlib.Path(__file__).resolve().parents[2]
    subprocess.run(["cargo", "build", "--release", "-p", "ashlar"], cwd=root, check=True)
    return pathlib.Path(os.environ.get("CARGO_TARGET_DIR", root / "target")) / "release/ashlar"


def environment(home, store):
    """Nothing of the user's own configuration, and no proxy, for clients in this process as well."""
    # Version managers find what is on the PATH through HOME.
    kept = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ}
    own = {"TMPDIR": home, "XDG_CACHE_HOME": home / "cache", "XDG_CONFIG_HOME": home / "config",
           "AWS_CONFIG_FILE": home / "aws-config", "AWS_SHARED_CREDENTIALS_FILE": home / "aws-credentials"}
    keys = {"AWS_ACCESS_KEY_ID": store.access_key, "AWS_SECRET_ACCESS_KEY": store.secret_key,
            "AWS_DEFAULT_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", "LC_ALL": "C.UTF-8"}
    trust = {name: store.certificate for name in ("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS") if store.certificate}
    os.environ.clear()
    os.environ.update({name: str(value) for name, value in (kept | own | keys | trust).items()})


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("client", nargs="*", help=", ".join(CLIENTS))
    parser.add_argument("--https", action="store_true")
    parser.add_argument("--dir", type=pathlib.Path,
                        help="a new folder, kept with the store and its log; default: a temporary one")
    options = parser.parse_args()
    chosen = options.client or list(CLIENTS)
    if unknown := set(chosen) - CLIENTS.keys():
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    if options.dir and options.dir.exists():
        parser.error(f"{options.dir} is there already")
    # So that what was started is ended.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    binary = os.environ.get("ASHLAR_BIN") or release_build()
    port = int(os.environ.get("PORT", "19000"))

    rows, well = [], True
    with contextlib.ExitStack() as stack:
        folder = options.dir or pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ashlar-clients-")))
        folder = folder.resolve()
        folder.mkdir(parents=True, exist_ok=not options.dir)
        store = Store(binary, folder, port, options.https)
        stack.callback(store.stop)
        environment(folder, store)
        for name in chosen:
            home = folder / name
            home.mkdir()
            driver = CLIENTS[name](store, home)
            try:
                version = driver.version()
            except (ImportError, FileNotFoundError, Failed) as error:
                print(f"{name} skipped: {error}", flush=True)
                continue
            kind = BackupTrial if isinstance(driver, drivers.Restic) else Trial
            results = run_trial(kind(driver, store, home), lambda text: print(name, text, flush=True))
            shutil.rmtree(home)
            steps = ", ".join(step if ok else f"**{step} failed**" for step, ok in results)
            rows.append(f"| {driver.name} | {version} | {steps} |")
            well = well and all(ok for _, ok in results)
    print("\n| client | version | steps |\n|---|---|---|", *rows, sep="\n")
    return 0 if well and rows else 1


if __name__ == "__main__":
    sys.exit(main())
