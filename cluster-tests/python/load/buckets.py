"""Buckets with very many empty objects, and lifecycle rules for them."""

import json
import selectors
import socket
import urllib.parse

from load.programs import default_client

CONNECTIONS = 256


def open_bucket(store, bucket):
    """Creates a bucket that takes unsigned requests, so that clients leave the CPU to the server."""
    client = default_client(store)
    client.create_bucket(Bucket=bucket)
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    client.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement]}))


def count(store, bucket):
    return int(store.cli("bucket", "stats", bucket)["objects"])


def fill(store, bucket, objects):
    numbers, waiting = iter(range(objects)), selectors.DefaultSelector()

    def put_next(connection):
        if (number := next(numbers, None)) is None:
            waiting.unregister(connection)
            connection.close()
            return
        if number and number % 1_000_000 == 0:
            print(f"{bucket}: {number} of {objects} objects", flush=True)
        connection.sendall(f"PUT /{bucket}/{number:09} HTTP/1.1\r\nHost: store\r\nContent-Length: 0\r\n\r\n".encode())

    for _ in range(CONNECTIONS):
        connection = socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(store.url()).port))
        waiting.register(connection, selectors.EVENT_READ)
        put_next(connection)
    while waiting.get_map():
        for ready, _ in waiting.select():
            response = ready.fileobj.recv(4096)
            assert response.startswith(b"HTTP/1.1 200"), response
            put_next(ready.fileobj)


def put_rule(store, bucket, days):
    rule = {"ID": "over", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": days}}
    default_client(store).put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})


def fill_under_rule(store, bucket, objects):
    """The rule comes first, so that the objects are indexed by age when they are written."""
    open_bucket(store, bucket)
    put_rule(store, bucket, 100_000)
    fill(store, bucket, objects)
