"""Common S3 clients against six nodes, over HTTP and TLS. With -s, each test prints its row for docs/s3-clients.md."""

import hashlib
import importlib.util
import os
import random
import shutil
import tempfile
from pathlib import Path
from unittest import mock

import pytest
from harness import s3
from harness.dev import running_dev
from harness.tools import tool, unavailable

from clients import drivers, plain, sdks

pytestmark = pytest.mark.release(part="clients")

USER = "clients"
KEYS = ("CLIENTSACCESSKEY", "the-secret-of-the-user-clients", None)
LARGE_BYTES = 40 << 20
# Each can go wrong between a client's encoding, a signature, a listing and a header.
NAMES = [
    "plain.txt", "two words.txt", "plus+plus.txt", "100%.txt", "percent%20encoded%2Fslash.txt", "empty",
    "deep/er/est/file", "grün/日本語.txt", "é composed", "e\u0301 decomposed", "🦀.txt", "a&b=c?d#e;f,g:h@i.txt",
    "<tag>&amp;.xml", "quotes'\".txt", "(brackets) [x] {y}.txt", "~!$.txt", ".hidden", "star*.txt", "back\\slash",
]  # fmt: skip
# In a query, clients encode a space as `+` or as `%20`.
PREFIX = "a tree + more/"


@pytest.fixture(scope="module", params=["http", "https"])
def store(ashlar, request):
    options = ["--nodes", "6", "--read-grace", "10s", *(["--tls"] if request.param == "https" else [])]
    with tempfile.TemporaryDirectory(prefix="ashlar-") as folder, running_dev(ashlar, Path(folder), *options) as dev:
        dev.cli("user", "create", "--id", USER, "--access-key", KEYS[0], "--secret-key", KEYS[1])
        yield dev


@pytest.fixture
def driver(request, store, folder):
    """The client sees none of the user's configuration and no proxy, even if it runs in this process."""
    kind = request.param
    for program in kind.programs:
        tool(program)
    if kind.module and not importlib.util.find_spec(kind.module):
        unavailable(f"the Python package {kind.module} is not installed")
    # Version managers find their programs through HOME.
    variables = {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ} | s3.environment(KEYS)
    variables |= {"TMPDIR": folder, "XDG_CACHE_HOME": folder / "cache", "XDG_CONFIG_HOME": folder / "config"}
    variables |= {"AWS_CONFIG_FILE": folder / "aws-config", "AWS_SHARED_CREDENTIALS_FILE": folder / "aws-credentials"}
    variables |= {"AWS_DEFAULT_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", "LC_ALL": "C.UTF-8"}
    variables |= dict.fromkeys(("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"), store.certificate)
    with mock.patch.dict(os.environ, {name: str(value) for name, value in variables.items() if value}, clear=True):
        yield kind(store, KEYS, folder)


def digest(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


def digests(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): digest(path) for path in files}


class Trial:
    """The files of a test, and the steps that every client takes with them."""

    def __init__(self, driver, store):
        self.driver, self.store, self.folder = driver, store, driver.home
        rng = random.Random(driver.name)
        self.small, self.large, self.tree = self.folder / "small", self.folder / "large", self.folder / "tree"
        self.small.write_bytes(b"a small object\n")
        self.large.write_bytes(rng.randbytes(LARGE_BYTES))
        for name in NAMES:
            path = self.tree / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(b"" if name == "empty" else rng.randbytes(rng.randrange(1, 100_000)))

    def stored(self, key):
        """Asks the store itself: a client that writes a wrong name would find it again by the same mistake."""
        return self.store.cli("explain", self.driver.bucket, key)

    def expect_content(self, key, source):
        target = self.folder / "got"
        self.driver.get(key, target)
        assert digest(target) == digest(source), key
        target.unlink()

    def make(self):
        self.driver.make()

    def put(self):
        for source in (self.small, self.large):
            self.driver.put(source, source.name)
            assert self.stored(source.name)["size"] == source.stat().st_size
        assert "-" in self.stored("large")["etag"], "the large object was not uploaded in parts"

    def list(self):
        assert self.driver.list() == {"small", "large"}

    def get(self):
        for source in (self.small, self.large):
            self.expect_content(source.name, source)

    def copy(self):
        self.driver.copy("large", "copy of large")
        self.expect_content("copy of large", self.large)

    def sync(self):
        self.driver.sync_up(self.tree, PREFIX)
        for name in NAMES:
            assert self.stored(PREFIX + name)["size"] == (self.tree / name).stat().st_size, name
        (self.tree / "plain.txt").write_bytes(b"changed")
        (self.tree / "two words.txt").unlink()
        self.driver.sync_up(self.tree, PREFIX)
        target = self.folder / "synced"
        target.mkdir()
        self.driver.sync_down(PREFIX, target)
        assert digests(target) == digests(self.tree)

    def urls(self):
        keys = [f"urls/{name}" for name in NAMES]
        for key, url in zip(keys, self.driver.signed_urls("PUT", keys), strict=True):
            plain.put(url, key.encode())
            assert self.stored(key)["size"] == len(key.encode())
        for key, url in zip(keys, self.driver.signed_urls("GET", keys), strict=True):
            assert plain.get(url) == key.encode()

    def forms(self):
        keys = [f"forms/{name}" for name in NAMES]
        for key, form in zip(keys, self.driver.signed_forms(keys), strict=True):
            plain.post(form["url"], form["fields"], key.encode())
            assert self.stored(key)["size"] == len(key.encode())

    def delete(self):
        self.driver.delete()
        stats = self.store.cli("bucket", "stats", self.driver.bucket)
        assert (stats["objects"], stats["uploads"]) == (0, 0)

    def remove(self):
        self.driver.remove()
        done = self.store.run("bucket", "stats", self.driver.bucket)
        assert done.returncode != 0, done
        assert "no such bucket" in done.stderr + done.stdout


STEPS = ["make", "put", "list", "get", "copy", "sync", "urls", "forms", "delete", "remove"]
# A driver without the method leaves out the step.
OPTIONAL = {"make": "make", "urls": "signed_urls", "forms": "signed_forms", "remove": "remove"}


@pytest.mark.parametrize("driver", drivers.ALL + sdks.ALL, indirect=True, ids=lambda kind: kind.name.replace(" ", "-"))
def test_a_client_passes_every_step(store, driver):
    version, trial = driver.version(), Trial(driver, store)
    steps = [step for step in STEPS if step not in OPTIONAL or hasattr(driver, OPTIONAL[step])]
    if "make" not in steps:
        store.cli("bucket", "create", driver.bucket, "--owner", USER)
    for step in steps:
        getattr(trial, step)()
    print(f"\n| {driver.name} | {version} | {', '.join(steps)} |")


@pytest.mark.parametrize("driver", [drivers.Restic], indirect=True, ids=["restic"])
def test_a_backup_is_restored_before_and_after_pruning(store, driver):
    trial = Trial(driver, store)

    def check_and_restore(target):
        driver.check()
        driver.restore(target)
        assert digests(target) == digests(trial.tree)

    driver.init()
    driver.backup(trial.tree)
    (trial.tree / "plain.txt").write_bytes(b"changed")
    shutil.copy(trial.large, trial.tree)
    driver.backup(trial.tree)
    check_and_restore(driver.home / "before")
    driver.forget()
    check_and_restore(driver.home / "after")
    print(f"\n| {driver.name} | {driver.version()} | init, backup, check, restore, forget |")
