"""`bench/race` never counts a failure as a measurement."""

import json
import subprocess
import sys

import pytest
from harness import ROOT
from harness.dev import running_dev
from harness.tools import tool

from bench import curl
from bench.cluster import KEYS


def test_only_whole_successful_transfers_are_measured(ashlar, folder, monkeypatch):
    tool("curl")
    monkeypatch.delenv("AWS_SESSION_TOKEN", raising=False)
    for name, value in KEYS.items():
        monkeypatch.setenv(name, value)
    file = folder / "object"
    file.write_bytes(bytes(100))
    with running_dev(ashlar, folder) as dev:
        bucket = f"{dev.url()}/race"
        urls = [f"{bucket}/a/{number}" for number in range(9)]
        with pytest.raises(SystemExit, match="status 404"):
            curl.transfer(urls[:1], 100, 1, upload=file)
        curl.request("PUT", bucket)
        curl.transfer(urls, 100, 8, upload=file)
        assert len(curl.transfer(urls, 100, 8)) == 9
        with pytest.raises(SystemExit, match="status 200 with 100 bytes, expected 200 with 101"):
            curl.transfer(urls, 101, 1)
        with pytest.raises(SystemExit, match="BucketNotEmpty"):
            curl.request("DELETE", bucket)
        curl.delete_objects(bucket)
        assert dev.s3().list_objects_v2(Bucket="race")["KeyCount"] == 0
        with pytest.raises(SystemExit, match="status 404"):
            curl.transfer(urls, 100, 1)


@pytest.mark.release(part="features")
def test_a_round_in_which_one_store_fails_is_left_out_for_all(ashlar, folder):
    for name in ("curl", "ip", "unshare"):
        tool(name)
    command = [sys.executable, "-B", ROOT / "bench/race", "--program", ashlar, "--dir", folder, "--json"]
    command += ["--only", "4 KiB GET, 64", "--rounds", "1", "--seconds", "1", "--peer", "minio=false"]
    race = subprocess.run(command, capture_output=True, text=True, check=False, timeout=300)
    assert race.returncode == 1, race.stderr
    assert "4 KiB GET, 64: ashlar " in race.stderr, race.stderr
    assert "minio has failed: node " in race.stderr, race.stderr
    assert "1 of 1 rounds are left out" in race.stderr
    assert [store["results"] for store in json.loads(race.stdout)] == [{}, {}]
    assert not list(folder.glob("ashlar-race-*"))
