"""Rolls out inventory.example.yml on fresh hosts, and then changes the cluster under load through its virtual address.

The hosts share this machine's clock and kernel, so time sync, sysctl and fstrim are checked by their files and units.
"""

import json
import socket
import ssl
import subprocess
import time
import urllib.request

import pytest
from harness import ROOT
from harness.wait import until
from hosts import NETWORK, run

from playbooks.plays import MOVED_SECONDS, Playbooks, Store, changed, pack, processes, status

pytestmark = pytest.mark.release(part="playbooks")

CLIENT, VIRTUAL = f"{NETWORK}.1", f"{NETWORK}.10"
SECRET = "secret-of-the-gallery"
# The real lsblk would list this machine's disks. This one presents some of the host's loop devices as disks.
LSBLK = """#!/bin/sh
/bin/lsblk "$@" {} | sed 's/"type": "loop"/"type": "disk"/; s/"model": null/"model": "SAMSUNG MZQL23T8"/'
"""


def on(host, *command):
    return run(*host.ssh(*command)).strip()


def plug(host, *drives):
    script = host.root / "usr/local/bin/lsblk"
    script.write_text(LSBLK.format(" ".join(host.drives[drive] for drive in drives)))
    script.chmod(0o755)


def own_drives(host):
    cluster = status(host)
    return [drive for drive in cluster["drives"] if drive["node"] == cluster["node"] and drive["condition"] == "ok"]


class Rollout:
    def __init__(self, hosts, binary):
        self.hosts, self.binary, self.playbooks = hosts, binary, Playbooks(hosts)
        self.play, self.settings = self.playbooks.play, self.playbooks.settings
        self.secrets = hosts.folder / "secrets"
        self.secrets.mkdir()
        (self.secrets / "gallery").write_text(SECRET + "\n")
        self.key_file = self.secrets / "store-keys"
        run(binary, "key", "new", self.key_file)
        self.certify("ca", "-addext", "keyUsage=keyCertSign")
        self.renew()
        self.tls = ssl.create_default_context(cafile=self.secrets / "ca.pem")

        listing = ["ansible-inventory", "--list", "--export", "--inventory", ROOT / "ansible/inventory.example.yml"]
        self.settings |= json.loads(run(*listing))["ashlar"]["vars"] | {
            "ashlar_package": str(pack(binary, hosts.folder / "package").path),
            "ashlar_virtual_address": VIRTUAL,
            "ashlar_cluster_networks": [f"{NETWORK}.8/29"],
            "ashlar_monitoring_networks": [CLIENT],
        }
        self.settings["ashlar_drive_filter"] |= {"min_size": "3 GB", "capacity": "4 GiB"}
        self.settings["ashlar_settings"]["memory_limit"] = "256 MiB"
        self.playbooks.inventory["ashlar"]["hosts"], self.nodes = {}, []
        for host in hosts.all[:3]:
            self.enlist(host)
        keys = {"access_key": "gallery", "secret_key": SECRET}
        self.store = Store(
            {host.name: f"https://{host.address}:9000" for host in hosts.all}, keys, self.secrets / "ca.pem"
        )
        self.store.route(f"https://{VIRTUAL}")

    def enlist(self, host):
        variables = {"ansible_host": host.address, "ashlar_rack": host.name, "ashlar_metadata_device": host.drives[0]}
        self.playbooks.inventory["ashlar"]["hosts"][host.name] = variables
        self.nodes.append(host)
        plug(host, 0, 1, 2)

    def certify(self, name, *more):
        files = ["-keyout", self.secrets / f"{name}.key", "-out", self.secrets / f"{name}.pem"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", *files, *more)

    def renew(self):
        names = ",".join(f"IP:{address}" for address in [VIRTUAL, *(host.address for host in self.hosts.all)])
        issuer = ["-CA", self.secrets / "ca.pem", "-CAkey", self.secrets / "ca.key"]
        self.certify("s3", *issuer, "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE")
        encrypt = ["ansible-vault", "encrypt", self.secrets / "s3.key"]
        subprocess.run(encrypt, check=True, capture_output=True, env=self.playbooks.environment)

    def refused(self, reason, playbook="site.yml", **variables):
        """The run fails with this reason, and changes no file and no process."""

        def state():
            return processes(self.nodes), [on(host, "sha256sum /etc/ashlar/*") for host in self.nodes]

        before = state()
        output = self.play(playbook, "-e", json.dumps(variables), fails=True)
        assert reason in output, output
        assert state() == before and not changed(output), changed(output)

    def holders(self):
        return [host for host in self.nodes if on(host, "ip address show to", VIRTUAL)]

    def dry_run(self):
        output = self.play("site.yml", "--check", "--diff")
        assert output.count("will be FORMATTED") == 6 and output.count("listed in the inventory") == 3, output
        assert not any((host.root / "etc/ashlar").exists() or run("wipefs", *host.drives) for host in self.nodes)

    def first_and_second_run(self):
        output = self.play("site.yml", "--diff", "-v")
        assert not any(secret in output for secret in (SECRET, self.key_file.read_text().strip(), "PRIVATE KEY"))
        again = changed(self.play("site.yml"))
        assert not again, again
        self.store.put("first")
        head = self.store.ask(lambda client: client.head_object(Bucket="photos", Key="first"))
        assert head["ServerSideEncryption"] == "AES256"

        def logged():
            return [line for host in self.nodes for line in on(host, "cat /var/log/ashlar/access.log").splitlines()]

        until("the access log has lines", logged, interval=1)
        assert {json.loads(line)["client"] for line in logged()} == {CLIENT}

    def machine_and_monitoring(self):
        host = self.nodes[0]
        assert on(host, "findmnt --noheadings --output SOURCE /var/lib/ashlar") == host.drives[0]
        units = ["chrony", "fstrim.timer", "logrotate.timer", "ashlar-firewall", "haproxy", "keepalived"]
        assert on(host, "systemctl is-enabled", *units).split() == ["enabled"] * len(units)
        assert "server ntp.example.net" in on(host, "cat /etc/chrony/chrony.conf")
        assert "somaxconn" in on(host, "cat /etc/sysctl.d/60-ashlar.conf")
        on(host, "echo >>/var/log/ashlar/access.log; logrotate --force /etc/logrotate.d/ashlar")
        assert (host.root / "var/log/ashlar/access.log.1").exists()
        with socket.socket() as probe:
            assert probe.connect_ex((host.address, 9100)) != 0, "the RPC port is open to clients"
        assert b"ashlar_" in urllib.request.urlopen(f"http://{host.address}:9200/metrics").read()
        assert b"Sign in" in urllib.request.urlopen(f"https://{host.address}:9001/", context=self.tls).read()

    def benchmark(self):
        keys = {"AWS_ACCESS_KEY_ID": "gallery", "AWS_SECRET_ACCESS_KEY": SECRET}
        self.playbooks.environment |= keys | {"AWS_CA_BUNDLE": str(self.secrets / "ca.pem")}
        self.playbooks.inventory["ashlar_clients"] = {"hosts": {"n1": {}}}
        options = "--bucket photos --mix put --size 4KiB --time 3s --rate 20"
        assert "p99" in self.play("bench.yml", "-e", f"ashlar_bench='{options}'")

    def mistakes(self):
        self.refused("unknown field `memory_limt`", ashlar_settings={"memory_limt": "1 GiB"})
        self.refused("the certificate of `s3`", ashlar_tls_key=str(self.secrets / "ca.key"))
        self.refused("ashlar_remove_tls", ashlar_tls_cert="", ashlar_tls_key="")
        self.refused("would cut n1 off", ashlar_cluster_networks=["192.0.2.0/24"])
        self.refused("Nothing was added", "add-drive.yml")
        other = self.secrets / "other-keys"
        run(self.binary, "key", "new", other)
        self.refused("lacks the keys", ashlar_encryption_keys=str(other))
        other.write_text(other.read_text() + self.key_file.read_text())
        self.refused("could not read during their restarts", ashlar_encryption_keys=str(other))

    def new_host_and_certificate(self):
        before = processes(self.nodes)
        self.enlist(self.hosts.all[3])
        self.renew()
        self.play("site.yml")
        assert processes(self.nodes[:3]) == before
        for host in self.nodes:
            assert ssl.get_server_certificate((host.address, 9000)) == (self.secrets / "s3.pem").read_text()
            assert f"{host.address}:9200" in (self.hosts.folder / "ashlar-targets.yml").read_text()

    def key_rotation_and_labels(self):
        self.settings["ashlar_zone"] = "hall-b"
        for command in ("new", "promote"):
            run(self.binary, "key", command, self.key_file)
            self.play("site.yml")
        # These two refuse unless every node runs with the promoted key.
        on(self.nodes[0], "ashlar key rewrap")
        for host in self.nodes:
            on(host, "ashlar key erase --yes")
        run(self.binary, "key", "erase", "--force", "--yes", self.key_file)
        labels = [(node["rack"], node["zone"]) for node in status(self.nodes[0])["nodes"]]
        assert labels == [(host.name, "hall-b") for host in self.nodes], labels

    def new_drives(self):
        first, second = self.nodes[:2]
        plug(first, 0, 1, 2, 3)
        self.play("add-drive.yml")
        old = next(drive for drive in own_drives(second) if f"/{second.drives[1].split('/')[-1]}/" in drive["path"])
        plug(second, 0, 2, 3)
        self.play("replace-drive.yml", "--limit", second.name, "-e", f"ashlar_drive={old['id']}")
        assert old["path"].removesuffix("/ashlar") + " " not in on(second, "cat /etc/fstab")
        self.play("restart.yml", "--limit", first.name)
        for host, count in (first, 3), (second, 2):
            assert [drive["capacity_bytes"] for drive in own_drives(host)] == [4 << 30] * count, own_drives(host)

    def failover(self):
        (holder,) = self.holders()
        holder.kill()
        began = time.monotonic()
        self.store.put("after the failover")
        print(f"   the virtual address took a write {time.monotonic() - began:.0f} s after its host was killed")
        holder.start()
        until(
            "all nodes are up",
            lambda: [node["up"] for node in status(self.holders()[0])["nodes"]],
            MOVED_SECONDS,
            accept=all,
            interval=1,
        )
        assert len(self.holders()) == 1 and holder not in self.holders()

    def no_virtual_address(self):
        self.settings["ashlar_virtual_address"] = ""
        self.play("site.yml")
        assert not self.holders()
        self.store.compare(self.nodes[3].name)


def test_the_example_inventory_is_rolled_out_and_changed_under_load(ashlar, boot_hosts):
    it = Rollout(boot_hosts(count=4, drives=4), ashlar)
    it.dry_run()
    it.first_and_second_run()
    it.machine_and_monitoring()
    it.benchmark()
    for part in it.mistakes, it.new_host_and_certificate, it.failover, it.key_rotation_and_labels, it.new_drives:
        with it.store.load(part.__name__):
            part()
    it.no_virtual_address()
