"""Large files, many at once, by the programs that people have, at their defaults."""

from __future__ import annotations

import concurrent.futures
import os
import pathlib
import shutil
import subprocess
import time
from collections.abc import Callable
from typing import Any

import boto3
from botocore.config import Config

from store import Failed, Store, until

# Files at once, and the length of each.
LOADS = [(1, 256 << 20), (4, 256 << 20), (16, 256 << 20), (64, 64 << 20)]
PIECE = 1 << 20
UPLOAD_SECONDS = 900
EMPTY_SECONDS = 120


def files(folder: pathlib.Path, count: int, length: int) -> list[pathlib.Path]:
    """So many names of one file with random bytes."""
    made = folder / f"{count}x{length >> 20}"
    made.mkdir()
    first = made / "000.bin"
    with open(first, "wb") as file:
        file.writelines(os.urandom(PIECE) for _ in range(length // PIECE))
    others = [made / f"{number:03}.bin" for number in range(1, count)]
    for other in others:
        os.link(first, other)
    return [first, *others]


def boto3_client(store: Store, config: Config | None = None) -> Any:
    """Its methods are made at run time, so there is no type to name."""
    return boto3.client(
        "s3",
        endpoint_url=store.url,
        region_name="us-east-1",
        aws_access_key_id=store.access_key,
        aws_secret_access_key=store.secret_key,
        config=config,
    )


def by_boto3(store: Store, bucket: str, paths: list[pathlib.Path]) -> None:
    def upload(path: pathlib.Path) -> None:
        boto3_client(store).upload_file(str(path), bucket, path.name)

    with concurrent.futures.ThreadPoolExecutor(len(paths)) as pool:
        for done in [pool.submit(upload, path) for path in paths]:
            done.result()


def environment(store: Store) -> dict[str, str]:
    # Whatever a person has set for AWS is about another store; rclone does not even start with some of it.
    own = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    return {
        **own,
        "AWS_ACCESS_KEY_ID": store.access_key,
        "AWS_SECRET_ACCESS_KEY": store.secret_key,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ENDPOINT_URL": store.url,
        "S3_ENDPOINT_URL": store.url,
        "RCLONE_CONFIG_STORE_TYPE": "s3",
        "RCLONE_CONFIG_STORE_PROVIDER": "Other",
        "RCLONE_CONFIG_STORE_ENV_AUTH": "true",
        "RCLONE_CONFIG_STORE_ENDPOINT": store.url,
    }


def by_commands(store: Store, commands: list[list[str]]) -> None:
    """All at once."""
    running = [
        subprocess.Popen(command, env=environment(store), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        for command in commands
    ]
    for process, command in zip(running, commands, strict=True):
        _, errors = process.communicate(timeout=UPLOAD_SECONDS)
        if process.returncode != 0:
            raise Failed(f"{' '.join(command)}: {errors.strip()[-500:]}")


def by_aws(store: Store, bucket: str, paths: list[pathlib.Path]) -> None:
    """One process a file, as a shell script with `&` has it; beyond 16 one for the folder, as the machine is small."""
    if len(paths) > 16:
        return by_commands(store, [["aws", "s3", "cp", "--recursive", str(paths[0].parent), f"s3://{bucket}/"]])
    return by_commands(store, [["aws", "s3", "cp", str(path), f"s3://{bucket}/{path.name}"] for path in paths])


def by_rclone(store: Store, bucket: str, paths: list[pathlib.Path]) -> None:
    transfers = ["--transfers", str(len(paths))]
    by_commands(store, [["rclone", "copy", *transfers, str(paths[0].parent), f"store:{bucket}"]])


def by_s5cmd(store: Store, bucket: str, paths: list[pathlib.Path]) -> None:
    by_commands(store, [["s5cmd", "cp", f"{paths[0].parent}/*", f"s3://{bucket}/"]])


Upload = Callable[[Store, str, list[pathlib.Path]], None]
CLIENTS: dict[str, Upload] = {"boto3": by_boto3, "aws": by_aws, "rclone": by_rclone, "s5cmd": by_s5cmd}


def run(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    words = ["dev", "--dir", str(folder / "large"), "--listen", f"127.0.0.1:{port}", "--read-grace", "1s"]
    keys = ["--access-key", Store.access_key, "--secret-key", Store.secret_key]
    with Store(ashlar, folder, words + keys) as store:
        for count, length in LOADS:
            paths = files(folder, count, length)
            for name, upload in CLIENTS.items():
                if name != "boto3" and shutil.which(name) is None:
                    print(f"SKIP {name}: it is not installed", flush=True)
                    continue
                load(store, f"{name}-{count}", paths, upload)
            shutil.rmtree(paths[0].parent)


def load(store: Store, bucket: str, paths: list[pathlib.Path], upload: Upload) -> None:
    client = boto3_client(store)
    client.create_bucket(Bucket=bucket)
    refused, began = store.refused(), time.monotonic()
    upload(store, bucket, paths)
    took = time.monotonic() - began
    refused = store.refused() - refused
    if refused:
        raise Failed(f"{bucket}: {refused} requests were answered with 5xx")
    keys = [path.name for path in paths]
    store.check_whole(bucket, keys)
    size = sum(path.stat().st_size for path in paths) >> 20
    print(f"ok {bucket}: {size} MiB, {size / took:.0f} MiB/s, no 5xx, every slot in order", flush=True)
    for key in keys:
        client.delete_object(Bucket=bucket, Key=key)
    client.delete_bucket(Bucket=bucket)
    until("deleted files to leave the drives", EMPTY_SECONDS, lambda: not shards(store))


def shards(store: Store) -> int:
    return sum(int(drive["shards"]) for drive in store.say("status")["drives"])
