"""A real webhook receiver, and helpers that connect buckets to targets."""

import contextlib
import http.server
import json
import ssl
import threading

from harness.cluster import Cluster
from harness.wait import until

ALL = [
    "s3:ObjectCreated:*",
    "s3:ObjectRemoved:*",
    "s3:ObjectTagging:*",
    "s3:ObjectAcl:Put",
    "s3:ObjectRestore:*",
    "s3:LifecycleExpiration:*",
    "s3:LifecycleTransition",
]


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status, headers, body = self.server.answer(message)
        if status == 200:
            self.server.accepted.append((self.path, self.headers, message))
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Receiver(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, certificate):
        super().__init__(("127.0.0.1", 0), Handler)
        self.accepted, self.status, self.headers = [], 200, {}
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}/hook"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)

    def answer(self, _message):
        return self.status, self.headers, b""

    def handle_error(self, *_):
        """A killed node breaks its connections."""

    def records(self, count):
        """Waits for so many distinct events, and returns each one's first delivery."""

        def distinct():
            first = {}
            for _, headers, message in list(self.accepted):
                if "Records" in message:
                    first.setdefault(headers["x-ashlar-event-id"], message["Records"][0])
            return list(first.values())

        until(f"{count} events", lambda: len(distinct()), accept=lambda found: found >= count)
        records = distinct()
        assert len(records) == count
        return records


@contextlib.contextmanager
def receiver(certificate=None):
    with Receiver(certificate) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def rule(arn, events=ALL, **filters):
    rules = [{"Name": name, "Value": value} for name, value in filters.items()]
    return {"QueueArn": arn, "Events": events} | ({"Filter": {"Key": {"FilterRules": rules}}} if rules else {})


def notify(cluster, bucket, *rules, **options):
    configuration = {"QueueConfigurations": list(rules)}
    cluster.s3().put_bucket_notification_configuration(
        Bucket=bucket, NotificationConfiguration=configuration, **options
    )


def target(cluster, name):
    return next(target for target in cluster.cli("target", "list")["targets"] if target["name"] == name)


def delivery_error(cluster: Cluster) -> str:
    return next(job["last_error"] for job in cluster.cli("jobs")["jobs"] if job["name"] == "events")


def by_key(records, field=lambda record: record["eventName"]):
    found = {}
    for record in records:
        found.setdefault(record["s3"]["object"]["key"], []).append(field(record))
    return found


def overwrite(cluster, bucket, rounds, keys=5):
    """Writes each key with growing sizes, through all running nodes. Returns the sizes by key."""
    clients = [cluster.s3(node=node.number) for node in cluster.nodes if node.process.poll() is None]
    for size in rounds:
        for key in range(keys):
            clients[(size + key) % len(clients)].put_object(Bucket=bucket, Key=f"k{key}", Body=b"x" * size)
    return {f"k{key}": list(rounds) for key in range(keys)}


def size(record):
    return record["s3"]["object"]["size"]
