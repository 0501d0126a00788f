"""Hundreds of slow and idle clients at a node with little memory, and one that comes new."""

from __future__ import annotations

import asyncio
import pathlib
import time
import urllib.parse
from collections.abc import Coroutine
from typing import Any

from botocore.config import Config

from large import boto3_client
from store import Failed, Store

MEMORY_LIMIT = 512 << 20
SLOW = 300
IDLE = 300
LENGTH = 1 << 20
# A slow client moves its mebibyte in half a minute.
PIECE = 16 << 10
PAUSE_SECONDS = 0.5
# What a program waits for before it gives up is a minute.
NEW_CLIENT_SECONDS = 10
BUCKET = "slow"


def run(ashlar: pathlib.Path, folder: pathlib.Path, port: int) -> None:
    config = folder / "node.toml"
    drives = ", ".join(f'{{ path = "{folder}/drive-{number}", capacity = "4 GiB" }}' for number in range(6))
    config.write_text(
        f'data_dir = "{folder}/data"\ndrives = [{drives}]\ns3_listen = "127.0.0.1:{port + 1}"\n'
        f'rpc_listen = "127.0.0.1:{port + 2}"\nmetrics_listen = "127.0.0.1:{port + 3}"\nmemory_limit = "512 MiB"\n'
    )
    with Store(ashlar, folder, ["server", "--config", str(config)]) as store:
        store.say("cluster", "init", "--access-key", store.access_key, "--secret-key", store.secret_key)
        store.say("cluster", "bootstrap", "--groups", "1")
        client = boto3_client(store)
        client.create_bucket(Bucket=BUCKET)
        client.put_object(Bucket=BUCKET, Key="source", Body=b"s" * LENGTH)
        refused = store.refused()
        slowest = asyncio.run(crowd(store))
        refused = store.refused() - refused
        if refused:
            raise Failed(f"{refused} requests were answered with 5xx")
        store.check_whole(BUCKET, [f"up-{number}" for number in range(SLOW)])
        peak = store.memory_peak()
        if peak > MEMORY_LIMIT:
            raise Failed(f"{peak >> 20} MiB were in use at a time")
        print(
            f"ok slow: {SLOW} uploads, {SLOW} downloads, {IDLE} idle; a new client waited {slowest:.1f} s at most, "
            f"{peak >> 20} MiB at the peak",
            flush=True,
        )


async def crowd(store: Store) -> float:
    """The longest that a new client waited for an answer while the others were at it."""
    signer = boto3_client(store, Config(signature_version="s3v4"))

    def sign(operation: str, key: str) -> str:
        url: str = signer.generate_presigned_url(operation, Params={"Bucket": BUCKET, "Key": key}, ExpiresIn=3600)
        return url

    clients: list[Coroutine[Any, Any, None]] = [upload(sign("put_object", f"up-{n}")) for n in range(SLOW)]
    clients += [download(sign("get_object", "source")) for _ in range(SLOW)]
    idle = [await connect(store.url) for _ in range(IDLE)]
    working = asyncio.gather(*clients)
    slowest = 0.0
    while not working.done():
        began = time.monotonic()
        await asyncio.wait_for(asyncio.to_thread(visit, store), NEW_CLIENT_SECONDS)
        slowest = max(slowest, time.monotonic() - began)
        await asyncio.sleep(1)
    await working
    for _, writer in idle:
        writer.close()
    return slowest


def visit(store: Store) -> None:
    """A client that was not there before."""
    client = boto3_client(store)
    client.put_object(Bucket=BUCKET, Key="new", Body=b"n" * LENGTH)
    if len(client.get_object(Bucket=BUCKET, Key="new")["Body"].read()) != LENGTH:
        raise Failed("a new client read something else than it wrote")


async def connect(url: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    parts = urllib.parse.urlsplit(url)
    return await asyncio.open_connection(parts.hostname, parts.port)


async def begin(method: str, url: str, headers: str = "") -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await connect(url)
    parts = urllib.parse.urlsplit(url)
    writer.write(f"{method} {parts.path}?{parts.query} HTTP/1.1\r\nHost: {parts.netloc}\r\n{headers}\r\n".encode())
    await writer.drain()
    return reader, writer


async def status(reader: asyncio.StreamReader) -> int:
    """Of the answer; its headers are read."""
    line = await reader.readline()
    if not line:
        raise Failed("a connection was closed without an answer")
    while await reader.readline() not in (b"\r\n", b""):
        pass
    return int(line.split()[1])


async def upload(url: str) -> None:
    reader, writer = await begin("PUT", url, f"Content-Length: {LENGTH}\r\n")
    for _ in range(LENGTH // PIECE):
        writer.write(b"u" * PIECE)
        await writer.drain()
        await asyncio.sleep(PAUSE_SECONDS)
    if (answer := await status(reader)) != 200:
        raise Failed(f"a slow upload was answered with {answer}")
    writer.close()


async def download(url: str) -> None:
    reader, writer = await begin("GET", url)
    if (answer := await status(reader)) != 200:
        raise Failed(f"a slow download was answered with {answer}")
    left = LENGTH
    while left:
        piece = await reader.read(min(PIECE, left))
        if not piece:
            raise Failed(f"a slow download ended {left} bytes early")
        left -= len(piece)
        await asyncio.sleep(PAUSE_SECONDS)
    writer.close()
