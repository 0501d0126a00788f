"""Three booted hosts are reinstalled, and `restore.yml` brings their cluster back."""

import pytest
from harness.wait import until
from hosts import run

from playbooks.plays import BUCKET, SOCKET, Playbooks, Store, changed, pack, status

pytestmark = pytest.mark.release(part="playbooks")

REINSTALL = (
    "systemctl kill --signal KILL ashlar; systemctl stop ashlar; dpkg --purge ashlar; umount /srv/ashlar/*;"
    "sed -i /ashlar/d /etc/fstab; rm -rf /var/lib/ashlar /etc/ashlar"
)


def test_reinstalled_hosts_get_their_cluster_back_from_the_drives(ashlar, boot_hosts):
    hosts = boot_hosts(count=3, drives=2)
    playbooks, first, key = Playbooks(hosts), hosts.all[0], hosts.folder / "recovery-key"
    playbooks.settings["ashlar_package"] = str(pack(ashlar, hosts.folder / "new").path)
    playbooks.play("site.yml", "-e", "ashlar_ignore_preflight=true")
    for command in ("new-key", "confirm-key"):
        run(*first.ssh("ashlar", "backup", command, "/root/key", "--admin", SOCKET))
    key.write_text(run(*first.ssh("cat", "/root/key")))
    store = Store({host.name: f"http://{host.address}:9000" for host in hosts.all}, playbooks.credentials())
    store.ask(lambda client: client.create_bucket(Bucket=BUCKET))
    for number in range(50):
        store.put(f"key-{number}")
    output = playbooks.play("restore.yml", "-e", f"ashlar_recovery_key={key}", fails=True)
    assert "n1 still has metadata" in output, output
    assert not changed(output)
    until("the archive to have all changes", lambda: status(first)["archive"]["age_ms"], equals=0)
    for host in hosts.all:
        run(*host.ssh("sh", "-c", REINSTALL))

    assert "all secret keys and passwords are lost" in playbooks.play("restore.yml", fails=True)
    output = playbooks.play("restore.yml", "-e", f"ashlar_recovery_key={key}")
    assert "the restore from the drives has all changes until" in output, output
    assert "If the CA was replaced since" in output, output
    assert key.read_text().strip() not in output
    store.compare("n2")
    until("the report", lambda: status(first)["verdict"]["restore"]["groups_left"], 120, equals=[])
    run(*first.ssh("ashlar", "restore", "confirm", "--admin", SOCKET))
    assert not changed(playbooks.play("site.yml"))
