#!/usr/bin/env python3
"""Debian hosts on this machine for playbooks to work on: each boots a systemd of its own and has an address, ssh and drives.

    ansible/tests/hosts.py --count 3 --drives 2 -- bash        # a shell with the hosts up; $INVENTORY names them

Owns the base system, which is made once, and everything that the hosts need. Knows nothing of what runs on them.

Network, mounts and processes are in namespaces of this process, and a drive's loop device is held by a descriptor of it: the
kernel takes all of them back when the process ends, however it ends. The hosts reach each other and this process, nobody else.

Needs root, debootstrap, systemd-nspawn, and a kernel with overlay file systems, loop devices and bridges.
"""

from __future__ import annotations

import argparse
import fcntl
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import zlib
from pathlib import Path
from types import TracebackType
from typing import Any, Self

NETWORK = "10.213.77"
BRIDGE = "ashlar-hosts"
PACKAGES = "systemd-sysv,dbus,openssh-server,iproute2,python3,python3-apt,xfsprogs"
# Not installed, but in a repository on each host, since the hosts reach no mirror.
AVAILABLE = "haproxy keepalived chrony nftables logrotate"
REPOSITORY = f"""
apt-get clean
apt-get update
echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/no-recommends
apt-get install --yes --download-only {AVAILABLE}
mkdir /var/local/debs && cd /var/local/debs
for deb in /var/cache/apt/archives/*.deb; do
    name=$(dpkg-deb --field $deb Package).deb
    mv $deb $name
    dpkg-deb --field $name
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' $name $(stat --format=%s $name) "$(sha256sum $name)"
done >Packages
echo 'deb [trusted=yes] file:/var/local/debs ./' >/etc/apt/sources.list
"""
TOOLS = ("debootstrap", "systemd-nspawn", "unshare", "losetup", "ssh", "ssh-keygen", "ip")
BOOT_SECONDS = 60
INSIDE = "ASHLAR_HOSTS_INSIDE"

# Where systemd looks for its own processes; a host whose systemd shares a group with another's would end the other's.
CGROUPS = [path for path in (Path("/sys/fs/cgroup/systemd"), Path("/sys/fs/cgroup/unified")) if path.is_dir()] or [Path("/sys/fs/cgroup")]

# systemd leaves devices of /etc/fstab to the machine when it runs in a container. This does what it would do elsewhere.
MOUNT_UNIT = """[Unit]
Description=File systems of /etc/fstab
DefaultDependencies=no
After=systemd-remount-fs.service
Before=local-fs.target
[Service]
Type=oneshot
ExecStart=/bin/mount -a
[Install]
WantedBy=local-fs.target
"""


class Unavailable(Exception):
    """This machine cannot run hosts; the text says why."""


def run(*command: str | Path) -> str:
    done = subprocess.run(command, check=False, text=True, capture_output=True)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def enter_namespaces(cache: Path) -> None:
    """Starts this program again in namespaces of its own, unless it is in them. Raises `Unavailable`."""
    if os.environ.pop(INSIDE, None):
        return
    if os.geteuid() != 0:
        raise Unavailable("not root")
    missing = [tool for tool in TOOLS if shutil.which(tool) is None]
    if missing:
        raise Unavailable(f"no {', '.join(missing)}")
    unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if subprocess.run([*unshare, "ip", "link", "add", BRIDGE, "type", "bridge"], check=False, capture_output=True).returncode:
        raise Unavailable("the kernel gives no namespaces, or no bridge in them")
    make_base(cache)  # Needs the network, which is left behind now.
    os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], os.environ | {INSIDE: "1"})


def base_of(cache: Path) -> Path:
    """Another list of packages makes another base."""
    return cache / f"base-{zlib.crc32((PACKAGES + REPOSITORY).encode()):08x}"


def make_base(cache: Path) -> None:
    """The system that all hosts begin with; takes minutes the first time. Raises `Unavailable`."""
    base = base_of(cache)
    if base.is_dir():
        return
    cache.mkdir(parents=True, exist_ok=True)
    unfinished = Path(tempfile.mkdtemp(prefix="unfinished-", dir=cache))
    try:
        run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", "bookworm", unfinished)
        unfinished.chmod(0o755)
        shutil.copyfile("/etc/hosts", unfinished / "etc/hosts")
        run("chroot", unfinished, "sh", "-ec", REPOSITORY)
        (unfinished / "etc/hosts").write_text("127.0.0.1 localhost\n")
        for rest in ("var/cache/apt/archives", "var/lib/apt/lists"):
            shutil.rmtree(unfinished / rest)
        unfinished.rename(base)
    except RuntimeError as error:
        raise Unavailable(f"no Debian: {str(error).splitlines()[-1]}") from None
    finally:
        shutil.rmtree(unfinished, ignore_errors=True)


class Host:
    """One booted Debian. Its files outlive `kill`, as a machine's do."""

    def __init__(self, folder: Path, base: Path, number: int, drives: int, drive_bytes: int) -> None:
        self.name = f"n{number}"
        self.address = f"{NETWORK}.{10 + number}"
        self.root = folder / self.name / "root"
        self.log = folder / self.name / "console.log"
        self._key = folder / "key"
        self._process: subprocess.Popen[bytes] | None = None
        self._groups = [path / f"ashlar-hosts-{self.name}-{os.stat('/proc/self/ns/pid').st_ino}" for path in CGROUPS]
        for part in ("root", "upper", "work"):
            (folder / self.name / part).mkdir(parents=True)
        layers = f"lowerdir={base},upperdir={folder / self.name / 'upper'},workdir={folder / self.name / 'work'}"
        run("mount", "-t", "overlay", "overlay", "-o", layers, self.root)
        self._settle()
        self._held = [os.open(self._attach(folder / self.name / f"drive-{n}", drive_bytes), os.O_RDONLY) for n in range(drives)]
        self.drives = [os.readlink(f"/proc/self/fd/{held}") for held in self._held]
        for drive in self.drives:
            run("losetup", "--detach", drive)  # Takes effect when the descriptor is closed.

    @staticmethod
    def _attach(file: Path, length: int) -> str:
        with open(file, "wb") as opened:
            opened.truncate(length)
        return run("losetup", "--find", "--show", file).strip()

    def _settle(self) -> None:
        """What an installer asks: name, address, who may log in."""
        (self.root / "etc/hostname").write_text(f"{self.name}\n")
        (self.root / "etc/systemd/network/10-host0.network").write_text(
            f"[Match]\nName=host0\n[Network]\nAddress={self.address}/24\nLinkLocalAddressing=no\n"
        )
        (self.root / "etc/systemd/system/fstab-devices.service").write_text(MOUNT_UNIT)
        for emptied in ("var/cache/apt/archives", "var/lib/apt/lists"):
            (self.root / emptied / "partial").mkdir(parents=True)
        (self.root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
        (self.root / "root/.ssh/authorized_keys").write_text(self._key.with_suffix(".pub").read_text())
        run("systemctl", f"--root={self.root}", "enable", "systemd-networkd", "fstab-devices")

    def start(self) -> None:
        """Boots it and waits until ssh answers."""
        for group in self._groups:
            group.mkdir(exist_ok=True)
        command = ["systemd-nspawn", f"--directory={self.root}", f"--machine={self.name}", "--boot", "--register=no", "--keep-unit"]
        command += [f"--network-bridge={BRIDGE}", "--resolv-conf=off", *(f"--bind={drive}" for drive in self.drives)]
        command.append("--drop-capability=CAP_SYS_TIME")  # The hosts share the clock of this machine.
        # The shell enters the groups and becomes the command.
        entering = [f"echo $$ >{group}/cgroup.procs" for group in self._groups]
        with open(self.log, "ab") as log:
            shell = ["sh", "-c", " && ".join([*entering, shlex.join(["exec", *command])])]
            self._process = subprocess.Popen(shell, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        deadline = time.monotonic() + BOOT_SECONDS
        while (answer := subprocess.run(self.ssh("true"), check=False, text=True, capture_output=True)).returncode != 0:
            if self._process.poll() is not None or time.monotonic() > deadline:
                console = self.log.read_text(errors="replace")[-4000:]
                raise RuntimeError(f"{self.name} does not answer: {answer.stderr}\n{console}")
            time.sleep(0.2)

    def ssh(self, *command: str) -> list[str]:
        """The command line that runs `command` on it."""
        quiet = ["-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "LogLevel=ERROR"]
        return ["ssh", "-i", str(self._key), "-o", "ConnectTimeout=2", *quiet, f"root@{self.address}", *command]

    def kill(self) -> None:
        """Ends all of its processes at once, as a power cut does; its page cache stays."""
        if self._process is not None:
            (self._groups[-1] / "cgroup.kill").write_text("1")
            self._process.wait()
            self._process = None
            for group in self._groups:
                remove_group(group)
            # Sockets that are still closing keep the host's network namespace, and so its link, for minutes.
            remove_link(f"vb-{self.name}")

    def close(self) -> None:
        self.kill()
        run("umount", "--recursive", self.root)
        for held in self._held:
            os.close(held)


def remove_link(name: str) -> None:
    """Removes a network interface, unless it is already gone."""
    done = subprocess.run(["ip", "link", "delete", name], check=False, text=True, capture_output=True)
    if name in (found for _, found in socket.if_nameindex()):
        raise RuntimeError(f"cannot remove {name}: {done.stderr}")


def remove_group(group: Path) -> None:
    """Removes a control group with those below it, once the last of its processes has ended."""
    deadline = time.monotonic() + BOOT_SECONDS
    for below in sorted(group.rglob("*/"), reverse=True) + [group]:
        while below.is_dir():
            try:
                below.rmdir()
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.05)


class Hosts:
    """Several hosts on one network. Use it in a `with`, after `enter_namespaces`."""

    def __init__(self, cache: Path, count: int, drives: int, drive_bytes: int) -> None:
        base = base_of(cache)
        self._lock = os.open(cache, os.O_RDONLY)
        self._sweep(cache)
        self.folder = Path(tempfile.mkdtemp(prefix="hosts-", dir=cache))
        self.all: list[Host] = []
        try:
            run("ip", "link", "add", BRIDGE, "type", "bridge")
            run("ip", "address", "add", f"{NETWORK}.1/24", "dev", BRIDGE)
            for link in (BRIDGE, "lo"):
                run("ip", "link", "set", link, "up")
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.folder / "key")
            for number in range(1, count + 1):
                self.all.append(Host(self.folder, base, number, drives, drive_bytes))
            for host in self.all:
                host.start()
        except BaseException:
            self.close()
            raise

    def _sweep(self, cache: Path) -> None:
        """Removes what a run that was killed has left, if no other one goes on, and keeps others from doing so from now on."""
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            pass
        else:
            for folder in cache.glob("hosts-*"):
                shutil.rmtree(folder)
            for group in (group for path in CGROUPS for group in path.glob("ashlar-hosts-*")):
                remove_group(group)
        fcntl.flock(self._lock, fcntl.LOCK_SH)

    def inventory(self) -> dict[str, Any]:
        """As Ansible reads it. `test_drives` are the devices of each host, all blank."""
        common = {
            "ansible_user": "root",
            "ansible_ssh_private_key_file": str(self.folder / "key"),
            "ansible_ssh_common_args": "-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null",
            # Hosts of another run have the same addresses: none may be met over a connection that was kept open.
            "ansible_control_path_dir": str(self.folder / "connections"),
            "ansible_python_interpreter": "/usr/bin/python3",
        }
        hosts = {host.name: {"ansible_host": host.address, "test_drives": host.drives} for host in self.all}
        return {"ashlar": {"hosts": hosts, "vars": common}}

    def close(self) -> None:
        for host in self.all:
            host.close()
        remove_link(BRIDGE)
        shutil.rmtree(self.folder)
        os.close(self._lock)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()


def default_cache() -> Path:
    return Path(os.environ.get("ASHLAR_HOSTS_CACHE", "/var/tmp/ashlar-hosts"))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=3, help="hosts; default 3")
    parser.add_argument("--drives", type=int, default=2, help="block devices of each; default 2")
    parser.add_argument("--drive-gib", type=int, default=8, help="size of each, taken as it is written; default 8")
    parser.add_argument("--cache", type=Path, default=default_cache(), help="keeps the base system; default %(default)s")
    parser.add_argument("command", nargs="+", metavar="COMMAND")
    options = parser.parse_args()
    try:
        enter_namespaces(options.cache)
    except Unavailable as reason:
        print(f"hosts.py: {reason}", file=sys.stderr)
        return 1
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with Hosts(options.cache, options.count, options.drives, options.drive_gib << 30) as hosts:
        inventory = hosts.folder / "inventory.json"
        inventory.write_text(json.dumps(hosts.inventory(), indent=2))
        return subprocess.run(options.command, check=False, env=os.environ | {"INVENTORY": str(inventory)}).returncode


if __name__ == "__main__":
    sys.exit(main())
