"""Samples of memory, open files and disk use, and whether they level off."""

import contextlib
import os
import statistics
from collections import defaultdict

from bench.goals import Figure
from harness.metrics import memory_mib

from soak.faults import SURVIVORS

SAMPLES_MIN = 12
GROWTH_MAX = 0.1
# The growth that is allowed in addition, because each resource is taken in steps: buffers, connections, a segment of
# 64 MiB of the Raft log, a segment of 16 MiB on each drive.
STEPS = {"memory_mib": 16, "open_files": 16, "data_directory_mib": 80, "drives_mib": 160}


def levels_off(name, series, step):
    """Compares the median of the last third with that of the middle third. The first third is the warm-up."""
    assert len(series) >= SAMPLES_MIN, f"too few samples of {name}"
    third = len(series) // 3
    middle, last = statistics.median(series[-2 * third : -third]), statistics.median(series[-third:])
    return Figure(name, last, "<=", round(middle * (1 + GROWTH_MAX) + step, 1))


def disk_mib(*folders):
    blocks = 0
    for parent, _, names in (found for folder in folders for found in os.walk(folder)):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                blocks += os.stat(os.path.join(parent, name)).st_blocks
    return blocks / 2048


class Usage:
    def __init__(self, cluster):
        self.cluster = cluster
        # By resource and place.
        self.series = defaultdict(list)

    def sample(self):
        for node in self.cluster.nodes:
            place = f"node{node.number}"
            self.series["data_directory_mib", place].append(disk_mib(node.folder / "data"))
            if node.number in SURVIVORS:
                assert node.process.poll() is None, f"node {node.number} has ended"
                self.series["memory_mib", place].append(memory_mib(node.process, "RssAnon"))
                self.series["open_files", place].append(len(os.listdir(f"/proc/{node.process.pid}/fd")))
        self.series["drives_mib", "all"].append(disk_mib(*self.cluster.folder.glob("*/drive*")))

    def latest(self):
        values = defaultdict(list)
        for (resource, _), series in list(self.series.items()):
            values[resource] += [f"{value:.0f}" for value in series[-1:]]
        return ", ".join(f"{resource} {'/'.join(found)}" for resource, found in values.items())

    def figures(self):
        all_series = sorted(self.series.items())
        return [levels_off(f"soak_{kind}_{place}", series, STEPS[kind]) for (kind, place), series in all_series]
