"""What slow downloads and a slow drive cost the other requests of three nodes.

Each round measures four kinds of request through the first node, without the disturbance and then with it.
"""

import contextlib
import http.client
import signal
import time
from statistics import median

import pytest
from bench.goals import Figure
from harness.cluster import Cluster
from harness.metrics import memory_mib
from harness.tools import unavailable
from harness.wait import until

from load.disturbances import BLKIO, own_device, slow_device, slow_downloads, uploads
from load.programs import default_client
from load.rates import BUCKET, MIB, Probe, measure, source

pytestmark = [pytest.mark.release(part="isolation"), pytest.mark.timed]

ROUNDS = 5
SECONDS = 2
MEMORY_MIB = 512
KEPT_GOAL = 0.8
BOUNDS = {"slow_downloads": 0.65, "slow_drive": 0.75}
PROBES = {
    "get_16_mib": Probe("GET", 16 * MIB, 1),
    "get_256_kib": Probe("GET", 256 << 10, 4),
    "put_16_mib": Probe("PUT", 16 * MIB, 1),
    "put_4_kib": Probe("PUT", 4 << 10, 4),
}


def start(ashlar, resources, device=None):
    """Three nodes of three drives under 4+2, with the objects that are read. One drive of the second is on `device`."""
    bootstrap = ("--groups", "1", "--profile", "4+2", "--read-grace", "3s")
    settings = f'memory_limit = "{MEMORY_MIB} MiB"\n'
    cluster = Cluster(ashlar, drives=3, capacity="3 GiB", settings=settings, bootstrap=bootstrap)
    if device:
        (device / "data").mkdir()
        (cluster.folder / "1").mkdir()
        (cluster.folder / "1/drive0").symlink_to(device / "data")
    resources.enter_context(cluster)
    until("all nodes to be ready", lambda: [health(node) for node in cluster.nodes], 60, equals=[200] * 3)
    client = default_client(cluster)
    client.create_bucket(Bucket=BUCKET)
    for length in {len(source())} | {probe.length for probe in PROBES.values() if probe.method == "GET"}:
        client.put_object(Bucket=BUCKET, Key=f"source-{length}", Body=source()[:length])
    return cluster


def health(node):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port)) as connection:
        connection.request("GET", "/-/health/ready")
        return connection.getresponse().status


def compare(cluster, name, disturbance):
    """Returns the share of its rate that each probe keeps, and the number of failed requests of those that had any."""
    alone, beside = ({kind: [] for kind in PROBES} for _ in range(2))

    def measure_all(results):
        for kind, probe in PROBES.items():
            results[kind].append(measure(cluster, probe, SECONDS))

    for _ in range(ROUNDS):
        # The previous disturbance must not slow the undisturbed measurement.
        time.sleep(1)
        measure_all(alone)
        with disturbance():
            measure_all(beside)
    figures, failed = [], {}
    for kind in PROBES:
        kept = [b.per_second / max(a.per_second, 1e-9) for a, b in zip(alone[kind], beside[kind], strict=True)]
        print(
            f"{kind}: {median(a.per_second for a in alone[kind]):.1f}/s alone, "
            f"at {median(a.cpu_ms_each for a in alone[kind]):.2f} ms of CPU; "
            f"{median(b.per_second for b in beside[kind]):.1f}/s beside; rounds {' '.join(f'{k:.0%}' for k in kept)}"
        )
        figures.append(Figure(f"{kind}_beside_{name}", median(kept), ">=", KEPT_GOAL, BOUNDS[name]))
        if count := sum(measured.failed for measured in alone[kind] + beside[kind]):
            failed[kind] = count
    peak = max(memory_mib(node.process, "VmHWM") for node in cluster.nodes)
    return [*figures, Figure(f"peak_mib_beside_{name}", peak, "<=", MEMORY_MIB)], failed


def test_slow_downloads_leave_other_requests_their_rate(ashlar, resources, check_figures):
    cluster, shares = start(ashlar, resources), []
    figures, failed = compare(cluster, "slow_downloads", lambda: slow_downloads(cluster, shares))
    check_figures(*figures, Figure("own_rate_of_slow_downloads", min(shares), ">=", KEPT_GOAL))
    assert failed == {}


def test_a_slow_drive_leaves_other_requests_their_rate(ashlar, folder, resources, check_figures):
    """One of nine drives writes 1 MB/s while clients upload 32 MiB/s."""
    if not BLKIO.exists():
        unavailable(f"there is no {BLKIO}, of version 1 control groups")
    # SIGTERM must also remove the mount and the control group.
    resources.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, signal.default_int_handler))
    device = folder / "device"
    resources.enter_context(own_device(device))
    cluster = start(ashlar, resources, device)
    with uploads(cluster):
        figures, failed = compare(cluster, "slow_drive", lambda: slow_device(device, cluster.nodes[1].process.pid))
    check_figures(*figures)
    assert failed == {}
