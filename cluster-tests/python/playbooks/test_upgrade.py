"""Three booted hosts: an installation of a release, an upgrade under load, a downgrade and the loss of a host."""

import hashlib
import json
import lzma
import tarfile

import pytest
from harness import ROOT
from harness.wait import until
from hosts import Host, Hosts, run

from playbooks.plays import BUCKET, MOVED_SECONDS, SOCKET, Package, Playbooks, Store, changed, pack, processes, status

pytestmark = pytest.mark.release(part="playbooks")

# Its package has the bare version 0.1.0 and names no feature level.
RELEASED = ROOT / "cluster-tests/released/e9e1db3/ashlar.xz"


def refuses_data(hosts: Hosts, playbooks: Playbooks) -> None:
    """A device that holds something stays as it is, and no host is touched."""
    drive = hosts.all[0].drives[1]
    run("mkfs.ext4", "-q", drive)
    with open(drive, "rb") as device:
        before = hashlib.file_digest(device, "sha256").digest()
        output = playbooks.play("site.yml", fails=True)
        assert f"{drive} of n1 is not blank: it has ext4" in output, output
        assert not changed(output)
        device.seek(0)
        assert hashlib.file_digest(device, "sha256").digest() == before
    run("wipefs", "--all", drive)


def forms(hosts: Hosts, playbooks: Playbooks) -> Store:
    """A dry run changes nothing, a missing device prevents the cluster, and a first run makes it."""
    playbooks.play("site.yml", "--check", "--diff")
    drives = playbooks.inventory["ashlar"]["hosts"]["n2"]["ashlar_drives"]
    drives.append({"device": "/dev/absent"})
    output = playbooks.play("site.yml", fails=True)
    assert "needs all hosts. n2 has no device /dev/absent" in output, output
    assert not any((host.root / "etc/ashlar").exists() for host in hosts.all), "a host was changed"
    drives.pop()
    # The data directories of these hosts are on an overlay file system, which preflight refuses.
    output = playbooks.play("site.yml", fails=True)
    assert "`ashlar preflight` failed on n1" in output, output
    playbooks.play("site.yml", "-e", "ashlar_ignore_preflight=true")
    owner = run(*hosts.all[0].ssh("stat", "--format=%U", "/var/lib/ashlar/preflight.json")).strip()
    assert owner == "ashlar"
    verdict = status(hosts.all[0])["verdict"]
    assert verdict["level"] == "safe", f"the new cluster is not safe: {verdict}"
    store = Store({host.name: f"http://{host.address}:9000" for host in hosts.all}, playbooks.credentials())
    store.ask(lambda client: client.create_bucket(Bucket=BUCKET))
    return store


def builds(hosts: Hosts) -> list[str]:
    """What each node reports as its own build."""

    def build(host: Host) -> str:
        nodes = json.loads(run(*host.ssh("ashlar", "upgrade", "status", "--json", "--admin", SOCKET)))["nodes"]
        return str(next(node["build"] for node in nodes if node["rpc"].startswith(f"{host.address}:")))

    return [build(host) for host in hosts.all]


def upgrades(hosts: Hosts, playbooks: Playbooks, store: Store, new: Package) -> None:
    """Every node runs the new build, and no write fails meanwhile. Runs that install nothing say so."""
    playbooks.settings["ashlar_package"] = str(new.path)
    before = processes(hosts.all)
    output = playbooks.play("site.yml")
    assert not changed(output)
    assert "n3 keeps its build, version 0.1.0:" in output, output
    output = playbooks.play("upgrade.yml", "--check")
    assert "A run would restart n1, n2, n3" in output, output
    assert processes(hosts.all) == before
    with store.load("upgrade"):
        output = playbooks.play("upgrade.yml")
    assert builds(hosts) == [new.build] * 3
    version = run("dpkg-deb", "--field", new.path, "Version").strip()
    assert f"Restarted n1, n2, n3 with {version}, in place of 0.1.0." in output, output
    before = processes(hosts.all)
    output = playbooks.play("upgrade.yml")
    assert not changed(output)
    assert processes(hosts.all) == before
    assert "Nothing was changed: n1, n2, n3 already ran" in output, output


def goes_back(
    hosts: Hosts, playbooks: Playbooks, store: Store, old: Package, new: Package, unversioned: Package
) -> None:
    """A stopped node is downgraded, then all. Then one gets the new build under the release's version number."""
    host = hosts.all[1]
    run(*host.ssh("systemctl", "stop", "ashlar"))
    output = playbooks.play("upgrade.yml", "--limit", host.name, "-e", f"ashlar_package={old.path}")
    assert builds(hosts) == [new.build, old.build, new.build]
    assert "Outside --limit, the nodes at" in output, output
    store.compare(host.name)
    # The nightly job continues from the backup that the new build has made.
    run(*host.ssh("systemctl", "start", "ashlar-backup.service"))

    with store.load("downgrade"):
        playbooks.play("upgrade.yml", "-e", f"ashlar_package={old.path}")
    assert builds(hosts) == [old.build] * 3
    store.compare(hosts.all[0].name)

    # The package is installed, but the service keeps running the old program.
    override = host.root / "etc/systemd/system/ashlar.service.d/old.conf"
    override.parent.mkdir()
    override.write_text("[Service]\nExecStart=\nExecStart=/opt/ashlar server --config /etc/ashlar/node.toml\n")
    run(*host.ssh("cp", "/usr/bin/ashlar", "/opt/ashlar"))
    output = playbooks.play("upgrade.yml", "--limit", host.name, "-e", f"ashlar_package={unversioned.path}", fails=True)
    assert "its service runs another program" in output, output
    installed = run(*host.ssh("ashlar", "--version"))
    assert new.build in installed
    override.unlink()
    playbooks.play("upgrade.yml")
    assert builds(hosts) == [new.build] * 3


def cannot_go_back(hosts: Hosts, playbooks: Playbooks, old: Package) -> None:
    """After `finalize` the package of the release is refused, before any host is changed."""
    run(*hosts.all[0].ssh("ashlar", "upgrade", "finalize", "--admin", SOCKET))
    before = processes(hosts.all)
    output = playbooks.play("upgrade.yml", "-e", f"ashlar_package={old.path}", fails=True)
    assert "no node can go back to it" in output, output
    assert not changed(output)
    assert processes(hosts.all) == before


def refuses_settings(hosts: Hosts, playbooks: Playbooks) -> None:
    """A misspelt key stops no node. A setting that fails only at the start is taken back on the first host."""

    def configurations() -> list[str]:
        return [run(*host.ssh("cat", "/etc/ashlar/node.toml")) for host in hosts.all]

    files, before = configurations(), processes(hosts.all)
    output = playbooks.play("site.yml", "-e", '{"ashlar_settings": {"memory_limt": "1 GiB"}}', fails=True)
    assert "unknown field `memory_limt`" in output, output
    assert (configurations(), processes(hosts.all)) == (files, before), "a misspelt key changed a host"
    # The port of sshd.
    output = playbooks.play("site.yml", "-e", "ashlar_metrics_listen=0.0.0.0:22", fails=True)
    assert "runs with the previous one again" in output, output
    assert "in use" in output, output
    assert (configurations(), processes(hosts.all)[1:]) == (files, before[1:]), "a failed setting stayed or spread"


def benchmarks(playbooks: Playbooks) -> None:
    """The names of the hosts do not resolve, so the client has to use their addresses."""
    keys = playbooks.credentials()
    playbooks.environment |= {"AWS_ACCESS_KEY_ID": keys["access_key"], "AWS_SECRET_ACCESS_KEY": keys["secret_key"]}
    playbooks.inventory["ashlar_clients"] = {"hosts": {"n1": {}, "n2": {}}}
    output = playbooks.play("bench.yml", "-e", "ashlar_bench='--mix put --size 4KiB --time 10s --rate 20'")
    assert "p99" in output, output


def backs_up(hosts: Hosts, playbooks: Playbooks) -> None:
    """The metadata is copied each night, and once now to the machine where Ansible runs."""
    fetched = hosts.folder / "backups"
    playbooks.settings["ashlar_backup_to"] = str(fetched)
    playbooks.play("backup.yml")
    with tarfile.open(fetched / "ashlar-metadata.tar.gz") as backup:
        names = backup.getnames()
    assert "./backup.json" in names
    assert "./node.json" in names
    timer = run(*hosts.all[1].ssh("systemctl", "is-active", "ashlar-backup.timer")).strip()
    assert timer == "active"


def survives(hosts: Hosts, playbooks: Playbooks, store: Store) -> None:
    """A host loses power and returns. `--check` then predicts the run that changes a setting of another host."""
    killed, other, reconfigured = hosts.all[2], hosts.all[1], hosts.all[0]
    with store.load("outage"):
        killed.kill()
        written = len(store.kept)
        until("100 more objects", lambda: len(store.kept) - written, MOVED_SECONDS, accept=lambda count: count >= 100)
    output = playbooks.play("site.yml", fails=True)
    assert "left unchanged. n3 is unreachable" in output, output
    assert "Ask each node for its cluster" in output, output
    killed.start()
    playbooks.inventory["ashlar"]["hosts"][reconfigured.name]["ashlar_settings"] = {"memory_limit": "300 MiB"}
    before = {host.name: run(*host.ssh("pidof", "ashlar")) for host in (reconfigured, other)}
    announced = changed(playbooks.play("site.yml", "--check"))
    done = changed(playbooks.play("site.yml"))
    assert announced == done == ["ashlar : Write the configuration", "ashlar : Restart the node"]
    assert run(*reconfigured.ssh("pidof", "ashlar")) != before[reconfigured.name]
    assert run(*other.ssh("pidof", "ashlar")) == before[other.name]
    verdict = status(killed)["verdict"]
    assert verdict["reads"], f"not all is well again: {verdict}"
    assert verdict["writes"], f"not all is well again: {verdict}"
    assert not verdict["warnings"], f"not all is well again: {verdict}"
    # Through the host that was killed, so that its own drives are read as well.
    store.compare(killed.name)


def replaces(hosts: Hosts, playbooks: Playbooks, store: Store) -> None:
    """A new device takes the place of one that still works, while the store is in use."""
    host = hosts.all[1]
    before = status(host)
    old = next(drive["id"] for drive in before["drives"] if drive["node"] == before["node"])
    drives = playbooks.inventory["ashlar"]["hosts"][host.name]["ashlar_drives"]
    drives[0] = {"device": host.drives[2], "capacity": "4 GiB"}
    with store.load("replacement"):
        playbooks.play("replace-drive.yml", "--limit", host.name, "-e", f"ashlar_drive={old}")
        until(
            "the old drive is empty",
            lambda: next(drive["condition"] for drive in status(host)["drives"] if drive["id"] == old),
            MOVED_SECONDS,
            equals="out",
            interval=1,
        )
    # The configuration has another list of drives now. Hosts that have the program do not need the package.
    done = changed(playbooks.play("site.yml", "-e", f"ashlar_package={hosts.folder / 'deleted.deb'}"))
    assert done == ["ashlar : Write the configuration", "ashlar : Restart the node"]
    store.compare(host.name)


def leaves(hosts: Hosts, playbooks: Playbooks, store: Store) -> None:
    """A dead host is removed."""
    gone, left = hosts.all[2], hosts.all[0]
    gone.kill()
    playbooks.play("remove.yml", "-e", f"ashlar_gone={gone.name}")
    state = [node["state"] for node in status(left)["nodes"] if node["rpc"].startswith(gone.address)]
    assert state == ["out"]
    store.compare(left.name)


def test_a_cluster_is_installed_upgraded_and_repaired_without_losing_a_byte(ashlar, boot_hosts):
    hosts = boot_hosts(count=3, drives=3)
    playbooks = Playbooks(hosts)
    released = hosts.folder / "released"
    released.write_bytes(lzma.decompress(RELEASED.read_bytes()))
    released.chmod(0o755)
    old, new = pack(released, hosts.folder / "old"), pack(ashlar, hosts.folder / "new")
    unversioned = pack(ashlar, hosts.folder / "unversioned", "--version", "0.1.0")
    playbooks.settings["ashlar_package"] = str(old.path)
    refuses_data(hosts, playbooks)
    store = forms(hosts, playbooks)
    upgrades(hosts, playbooks, store, new)
    with store.load("settings"):
        refuses_settings(hosts, playbooks)
    benchmarks(playbooks)
    backs_up(hosts, playbooks)
    goes_back(hosts, playbooks, store, old, new, unversioned)
    cannot_go_back(hosts, playbooks, old)
    survives(hosts, playbooks, store)
    replaces(hosts, playbooks, store)
    leaves(hosts, playbooks, store)
