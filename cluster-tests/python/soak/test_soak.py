"""Five nodes serve mixed clients through kills, freezes and partitions. Nothing is lost, and resource use levels off.

ASHLAR_SOAK_SECONDS sets the duration, and ASHLAR_SEED the sequence of faults.
"""

import concurrent.futures
import contextlib
import itertools
import os
import random
import threading
import time

import pytest
from bench.goals import Figure
from features.receiver import receiver

from soak import faults
from soak.levels import Usage
from soak.workloads import CATCH_UP_SECONDS, KEEP_SECONDS, Appends, Objects, Quota, Versions

SECONDS = 7200
# From one fault to the next. A short run has six.
ROUND_SECONDS_MAX = 180
ROUNDS_MIN = 6
# The part of a round for which its fault lasts, after the cluster has noticed it.
FAULT_SHARE = 0.2
STEP_SECONDS = 1
SAMPLES = 240


@contextlib.contextmanager
def repeated(load, *tasks):
    """Repeats each function with its pause, in a thread. Yields `run_for(seconds)`, which raises their failures."""
    ending = threading.Event()

    def repeat(step, pause):
        while not ending.wait(pause):
            step()

    def run_for(seconds):
        done, _ = concurrent.futures.wait(running + load.running, max(0, seconds), concurrent.futures.FIRST_EXCEPTION)
        for task in done:
            task.result()

    with concurrent.futures.ThreadPoolExecutor(len(tasks)) as pool:
        running = [pool.submit(repeat, *task) for task in tasks]
        try:
            yield run_for
        except BaseException:
            load.abandoned.set()
            raise
        finally:
            ending.set()
    for task in running:
        task.result()


def soak(cluster, webhook, seconds, rng, report):
    """Returns the figures."""
    cluster.cli("cluster", "set", "archive-window", f"{KEEP_SECONDS}s")
    cluster.cli("key", "backup", cluster.folder / "keys-backup")
    for command in ("new-key", "confirm-key"):
        cluster.cli("backup", command, cluster.folder / "recovery-key")
    load, usage = Objects(cluster), Usage(cluster)
    others = [Versions(load, webhook), Appends(load), Quota(load)]
    tasks = [(usage.sample, max(1, seconds / SAMPLES)), *((other.step, STEP_SECONDS) for other in others)]
    round_seconds = min(ROUND_SECONDS_MAX, seconds / ROUNDS_MIN)

    with load, repeated(load, *tasks) as run_for:
        end, kinds = time.monotonic() + seconds, faults.sequence(rng)
        for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(1)):
            round_end = min(end, time.monotonic() + round_seconds)
            load.go_on()
            load.reuse_keys()
            with load.snapshot(f"round{number}"):
                load.move_boundary(rng)
                with load.outage(), next(kinds)(cluster, rng) as fault:
                    report(f"fault {number}: {fault}")
                    run_for(FAULT_SHARE * round_seconds)
            run_for(round_end - time.monotonic())
            report(f"{load.requests} requests, {len(load.refusals)} failed between faults; {usage.latest()}")

    figures = usage.figures()
    figures.append(Figure("soak_percent_failed_between_faults", 100 * len(load.refusals) / load.requests, "<=", 0, 1))
    for line in [*load.refusals[:10], *(figure.line() for figure in figures)]:
        report(line)
    for workload in (load, *others):
        report(f"verified {workload.check_all()}")
    return figures


@pytest.mark.release(part="soak")
def test_nothing_is_lost_and_resource_use_levels_off(ashlar, check_figures, capsys):
    seconds = int(os.environ.get("ASHLAR_SOAK_SECONDS", SECONDS))
    seed = int(os.environ.get("ASHLAR_SEED") or random.SystemRandom().randrange(1 << 32))
    began = time.monotonic()

    def report(line):
        with capsys.disabled():
            print(f"soak {time.monotonic() - began:5.0f} s: {line}", flush=True)

    def is_healthy(status):
        archive = status["archive"]
        return status["verdict"]["level"] == "safe" and archive["is_complete"] and archive["age_ms"] == 0

    report(f"ASHLAR_SEED={seed} ASHLAR_SOAK_SECONDS={seconds} .ci/release soak")
    random.seed(seed)
    with receiver() as webhook, faults.SoakCluster(ashlar) as cluster:
        figures = soak(cluster, webhook, seconds, random.Random(seed), report)
        cluster.wait("a healthy cluster", lambda: cluster.cli("status"), CATCH_UP_SECONDS, accept=is_healthy)
        cluster.check_sound()
        report(f"the cluster is healthy after {len(cluster.outages)} faults")
    check_figures(*figures)
