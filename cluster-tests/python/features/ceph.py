"""Ceph's RADOS Gateway on loopback, with one monitor and one OSD that keeps its data in memory."""

import contextlib
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path

from harness.ports import reserved_ports
from harness.processes import process, run, server
from harness.stores import STORE_KEYS, Store
from harness.tools import tool

CONFIG = """[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{monitor}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = {folder}
crash dir = {folder}
admin socket =
log file =
mon cluster log to file = false
mon data = {folder}/mon
mon data avail crit = 0
paxos propose interval = 0.02
osd data = {folder}/osd
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 1
osd crush chooseleaf type = 0
rgw data = {folder}
rgw frontends = beast endpoint=127.0.0.1:{port}
rgw thread pool size = 32
"""


@contextlib.contextmanager
def running_ceph() -> Iterator[Store]:
    with contextlib.ExitStack() as stack:
        port = stack.enter_context(reserved_ports(2))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ashlar-ceph-")))
        config = folder / "ceph.conf"
        config.write_text(CONFIG.format(fsid=uuid.uuid4(), monitor=port + 1, port=port, folder=folder))
        monitor = [tool("ceph-mon"), "-c", config, "-i", "a", "--public-addr", f"v2:127.0.0.1:{port + 1}"]
        run(*monitor, "--mkfs")
        stack.callback(stack.enter_context(server([*monitor, "-d"], port + 1, folder / "mon.log")).kill)
        osd, osd_id = [tool("ceph-osd"), "-c", config, "-i", "0"], uuid.uuid4()
        run(tool("ceph"), "-c", config, "osd", "new", osd_id, timeout=60)
        (folder / "osd").mkdir()
        run(*osd, "--mkfs", "--osd-uuid", osd_id, timeout=60)
        stack.callback(stack.enter_context(process([*osd, "-d"], folder / "osd.log")).kill)
        user = ["--uid=store", "--display-name=store", "--access-key", STORE_KEYS[0], "--secret", STORE_KEYS[1]]
        run(tool("radosgw-admin"), "-c", config, "user", "create", *user, timeout=120)
        gateway = stack.enter_context(server([tool("radosgw"), "-c", config, "-d"], port, folder / "rgw.log", 120))
        stack.callback(gateway.kill)
        yield Store(port, folder, gateway)
