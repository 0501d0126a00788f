"""Hundreds of slow and idle clients at a node with little memory."""

import asyncio
import time
import urllib.parse

import pytest
from botocore.config import Config
from harness.metrics import memory_mib, server_errors

from load.programs import default_client
from load.slots import wait_for_all_slots

pytestmark = [pytest.mark.release(part="slow"), pytest.mark.timed]

MEMORY_MIB = 512
SLOW = 300
IDLE = 300
LENGTH = 1 << 20
# A slow client transfers its MiB in half a minute.
PIECE = 16 << 10
PAUSE_SECONDS = 0.5
# Programs give up after a minute.
NEW_CLIENT_SECONDS = 10
BUCKET = "slow"


def test_slow_and_idle_clients_neither_lock_out_a_new_one_nor_exceed_the_memory_limit(new_cluster):
    settings = f'memory_limit = "{MEMORY_MIB} MiB"\n'
    store = new_cluster(nodes=1, drives=6, capacity="4 GiB", settings=settings, bootstrap=("--groups", "1"))
    client = default_client(store)
    client.create_bucket(Bucket=BUCKET)
    client.put_object(Bucket=BUCKET, Key="source", Body=b"s" * LENGTH)
    errors = server_errors(store.metrics_url())
    slowest = asyncio.run(crowd(store))
    assert server_errors(store.metrics_url()) == errors
    wait_for_all_slots(store, BUCKET, [f"up-{number}" for number in range(SLOW)])
    peak = memory_mib(store.nodes[0].process, "VmHWM")
    print(f"a new client waited at most {slowest:.1f} s; peak memory {peak:.0f} MiB")
    assert peak <= MEMORY_MIB


async def crowd(store):
    """Runs the slow and idle clients. Returns the longest time that a new client needed meanwhile."""
    signer = store.s3(config=Config(signature_version="s3v4"))

    def sign(operation, key):
        return signer.generate_presigned_url(operation, Params={"Bucket": BUCKET, "Key": key}, ExpiresIn=3600)

    clients = [upload(sign("put_object", f"up-{number}")) for number in range(SLOW)]
    clients += [download(sign("get_object", "source")) for _ in range(SLOW)]
    idle = [await connect(store.url()) for _ in range(IDLE)]
    working = asyncio.gather(*clients)
    slowest = 0.0
    while not working.done():
        began = time.monotonic()
        await asyncio.wait_for(asyncio.to_thread(new_client, store), NEW_CLIENT_SECONDS)
        slowest = max(slowest, time.monotonic() - began)
        await asyncio.wait([working], timeout=1)
    await working
    for _, writer in idle:
        writer.close()
    return slowest


def new_client(store):
    client = default_client(store)
    client.put_object(Bucket=BUCKET, Key="new", Body=b"n" * LENGTH)
    assert len(client.get_object(Bucket=BUCKET, Key="new")["Body"].read()) == LENGTH


async def connect(url):
    parts = urllib.parse.urlsplit(url)
    return await asyncio.open_connection(parts.hostname, parts.port)


async def begin(method, url, headers=""):
    reader, writer = await connect(url)
    parts = urllib.parse.urlsplit(url)
    writer.write(f"{method} {parts.path}?{parts.query} HTTP/1.1\r\nHost: {parts.netloc}\r\n{headers}\r\n".encode())
    await writer.drain()
    return reader, writer


async def expect_ok(reader):
    """Reads the head of a response."""
    head = await reader.readuntil(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200")


async def upload(url):
    reader, writer = await begin("PUT", url, f"Content-Length: {LENGTH}\r\n")
    for _ in range(LENGTH // PIECE):
        writer.write(b"u" * PIECE)
        await writer.drain()
        await asyncio.sleep(PAUSE_SECONDS)
    await expect_ok(reader)
    writer.close()


async def download(url):
    reader, writer = await begin("GET", url)
    await expect_ok(reader)
    left = LENGTH
    while left:
        piece = await reader.read(min(PIECE, left))
        assert piece, f"a slow download ended {left} bytes early"
        left -= len(piece)
        await asyncio.sleep(PAUSE_SECONDS)
    writer.close()
