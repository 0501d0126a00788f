"""The three-node clusters that `race` starts: two drives a node, and each survives the loss of a node."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cluster import KEYS, Cluster

NODES = 3
# MinIO refuses a cluster of loopback addresses. These exist only in the network namespace of the race.
ADDRESSES = [f"192.0.2.{number + 1}" for number in range(NODES)]
READY_SECONDS = 120
ACCESS_KEY, SECRET_KEY = KEYS.values()


@dataclass
class Certificate:
    """One for all nodes, which clients and nodes trust directly."""

    authority: Path
    chain: Path
    key: Path

    @classmethod
    def create(cls, folder: Path) -> Certificate:
        # The names are those that MinIO looks for.
        made = cls(folder / "CAs/authority.crt", folder / "public.crt", folder / "private.key")
        made.authority.parent.mkdir(parents=True)
        names = ",".join(f"IP:{address}" for address in ["127.0.0.1", *ADDRESSES])
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        authority = ["-subj", "/CN=race", "-keyout", f"{folder}/authority.key", "-out", str(made.authority)]
        server = ["-subj", "/CN=node", "-keyout", str(made.key), "-out", str(made.chain)]
        server += ["-CA", str(made.authority), "-CAkey", f"{folder}/authority.key"]
        server += ["-addext", f"subjectAltName={names}", "-addext", "basicConstraints=critical,CA:FALSE"]
        for words in (authority, server):
            subprocess.run([*new, *words], check=True, capture_output=True)
        return made


class Racer:
    """A cluster that is loaded through its first node."""

    url: str

    def __init__(self, program: str, folder: Path, tls: Certificate | None) -> None:
        self.program, self.folder, self.tls = program, folder, tls
        self.scheme = "https" if tls else "http"
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        for number in range(NODES):
            self.processes.append(self.launch(number))

    def launch(self, number: int) -> subprocess.Popen[bytes]:
        raise NotImplementedError

    def is_whole(self) -> bool:
        """Whether the first node can use all others."""
        raise NotImplementedError

    def kill_node(self) -> None:
        self.processes[-1].kill()
        self.processes[-1].wait()

    def restart_node(self) -> None:
        self.processes[-1] = self.launch(NODES - 1)
        self.wait()

    def wait(self) -> None:
        end = time.monotonic() + READY_SECONDS
        while not self.is_whole():
            self.require_running()
            if time.monotonic() > end:
                sys.exit(f"{self.program} does not form a cluster within {READY_SECONDS} s")
            time.sleep(0.2)

    def require_running(self) -> None:
        for number, process in enumerate(self.processes):
            if (code := process.poll()) is not None:
                sys.exit(f"node {number} of {self.program} has ended with code {code}")

    def logs(self) -> str:
        """The end of each node's log."""
        ends = ((log, log.read_text(errors="replace").splitlines()[-8:]) for log in sorted(self.folder.glob("*/log")))
        return "\n".join(f"node {log.parent.name}: {line}" for log, lines in ends for line in lines)

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def spawn(self, number: int, words: list[str], environment: dict[str, str]) -> subprocess.Popen[bytes]:
        home = self.folder / str(number)
        home.mkdir(exist_ok=True)
        with (home / "log").open("ab") as log:
            env = {**os.environ, "HOME": str(home), "TMPDIR": str(home), **environment}
            return subprocess.Popen([self.program, *words], stdout=log, stderr=log, env=env, cwd=home)

    def fetch(self, url: str, *words: str) -> str | None:
        trust = ["--cacert", str(self.tls.authority)] if self.tls else []
        command = ["curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "2", *trust, *words, url]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout if done.returncode == 0 else None


class Ashlar(Racer):
    """4+2."""

    def start(self) -> None:
        self.cluster = Cluster(self.program, self.folder, 21000, drives=2)
        self.cluster.capacity, self.cluster.bootstrap = "10 GiB", ("--profile", "4+2")
        tls = self.tls
        self.cluster.settings = f's3 = {{ tls_cert = "{tls.chain}", tls_key = "{tls.key}" }}\n' if tls else ""
        try:
            self.cluster.form(NODES)
        finally:
            self.processes = [node.process for node in self.cluster.nodes]
        self.url = f"{self.scheme}://127.0.0.1:{self.cluster.port}"

    def launch(self, number: int) -> subprocess.Popen[bytes]:
        return self.cluster.launch(self.cluster.nodes[number].folder)

    def is_whole(self) -> bool:
        status = json.loads(self.cluster.say(self.cluster.nodes[0], "status", "--json"))
        return bool(status["verdict"]["level"] == "safe")


class Minio(Racer):
    """EC:2 over six drives, which is 4+2."""

    def launch(self, number: int) -> subprocess.Popen[bytes]:
        urls = [f"{self.scheme}://{address}:{22000 + node}" for node, address in enumerate(ADDRESSES)]
        self.urls, self.url = urls, f"{self.scheme}://127.0.0.1:22000"
        drives = [f"{url}{self.folder}/{node}/drive{drive}" for node, url in enumerate(urls) for drive in (0, 1)]
        certificates = ["--certs-dir", str(self.tls.chain.parent)] if self.tls else []
        environment = {
            "MINIO_ROOT_USER": ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": SECRET_KEY,
            "MINIO_STORAGE_CLASS_STANDARD": "EC:2",
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
            # Allows directories on the system disk.
            "MINIO_CI_CD": "1",
        }
        return self.spawn(number, ["server", "--address", f":{22000 + number}", *certificates, *drives], environment)

    def is_whole(self) -> bool:
        # With `maintenance`, a node answers whether the others have a write quorum without it.
        if any(self.fetch(f"{url}/minio/health/cluster?maintenance=true") is None for url in self.urls):
            return False
        # That can be so before the first node reaches every drive. A write shows whether it does.
        signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS_KEY}:{SECRET_KEY}", "--request", "PUT"]
        signed += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        name = str(time.monotonic_ns())
        self.fetch(f"{self.url}/probe", *signed)
        self.fetch(f"{self.url}/probe/{name}", *signed, "--data", name)
        return len(list(self.folder.glob(f"*/drive*/probe/{name}/xl.meta"))) == 2 * NODES


class Seaweed(Racer):
    """Two copies; master, filer and S3 on the first node alone. By default it does not flush before it answers."""

    def launch(self, number: int) -> subprocess.Popen[bytes]:
        self.url = "http://127.0.0.1:23003"
        drives = [self.folder / str(number) / f"drive{drive}" for drive in (0, 1)]
        for drive in drives:
            drive.mkdir(parents=True, exist_ok=True)
        common = ["-ip=127.0.0.1", f"-dir={drives[0]},{drives[1]}"]
        if number > 0:
            words = ["volume", *common, f"-port={23010 + number}", "-max=100", "-mserver=127.0.0.1:23000"]
            return self.spawn(number, words, {})
        user = {"name": "race", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [{**user, "actions": ["Admin"]}]}))
        words = ["server", *common, "-master.port=23000", "-master.defaultReplication=001", "-volume.port=23010"]
        words += ["-volume.max=100", "-filer.port=23002", "-s3", "-s3.port=23003", f"-s3.config={self.folder}/s3.json"]
        return self.spawn(number, words, {})

    def is_whole(self) -> bool:
        topology = self.fetch("http://127.0.0.1:23000/dir/status") or ""
        if topology.count('"PublicUrl"') != NODES or self.fetch(f"{self.url}/status") is None:
            return False
        # A new master delays a second volume for some seconds, and uploads to a new bucket fail meanwhile.
        return self.fetch("http://127.0.0.1:23000/vol/grow?count=2&collection=ready") is not None


class Floor(Racer):
    """`ashlar-floor`, which does only the unavoidable steps of a GET."""

    WORKLOADS = frozenset({"64 MiB GET, 4", "64 MiB GET, 1", "1 MiB GET, 32"})

    def launch(self, number: int) -> subprocess.Popen[bytes]:
        self.url = "http://127.0.0.1:24000"
        return self.spawn(number, ["node", str(number), "24000"], {})

    def is_whole(self) -> bool:
        return self.fetch(f"{self.url}/shared/0", "--output", os.devnull) is not None


RACERS: dict[str, Callable[[str, Path, Certificate | None], Racer]] = {
    "ashlar": Ashlar,
    "floor": Floor,
    "minio": Minio,
    "seaweedfs": Seaweed,
}


def enter_own_network() -> None:
    """Runs this script again in a new network namespace, where no port is taken and nothing can be reached."""
    if os.environ.get("ASHLAR_RACE_NETWORK") != "own":
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        command = ["unshare", "--net", *as_root, sys.executable, *sys.argv]
        os.execvpe(command[0], command, {**os.environ, "ASHLAR_RACE_NETWORK": "own"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for address in ADDRESSES:
        subprocess.run(["ip", "address", "add", f"{address}/32", "dev", "lo"], check=True)
