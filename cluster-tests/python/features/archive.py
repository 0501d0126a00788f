"""The offline steps of a restore from the drives."""

import shutil

from harness.processes import run


def kill(cluster, wipe=True):
    for node in cluster.nodes:
        node.process.kill()
    for node in cluster.nodes:
        node.process.wait()
        if wipe:
            shutil.rmtree(node.folder / "data", ignore_errors=True)


def offline(cluster, node, *words, check=True):
    config = cluster.nodes[node].folder / "node.toml"
    return run(cluster.program, "restore", *words, "--config", config, "--json", check=check, input="")


def collect(cluster, others):
    shards = cluster.folder / "shards"
    shutil.rmtree(shards, ignore_errors=True)
    for node in others:
        offline(cluster, node, "collect", shards)
    return shards
