"""Stand-ins for SQS, SNS, Lambda and DynamoDB, in the process of the tests.

Each queue, topic and function is a webhook target of Ashlar. What Ashlar posts is passed on unchanged: nothing is
filtered, sorted or de-duplicated. Method and parameter names are those of boto3.
"""

import collections
import datetime
import hashlib
import http.server
import json
import threading
import time
import traceback
import types
import uuid

import checkout
from boto3.dynamodb.types import TypeSerializer

ACCOUNT = "123456789012"


class Receiver(http.server.ThreadingHTTPServer):
    """The webhook. The path of a request is the name of its target."""

    def __init__(self, port, store):
        super().__init__(("127.0.0.1", port), Post)
        self.store, self.targets = store, {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def add(self, service, region, resource, accept):
        """Registers a target, and returns the ARN that it would have in AWS."""
        name = resource.rpartition(":")[2]
        self.targets[f"/{name}"] = accept
        self.store.admin("target", "add", name, "--webhook", f"http://127.0.0.1:{self.server_port}/{name}")
        return f"arn:aws:{service}:{region}:{ACCOUNT}:{resource}"


class Post(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.server.targets[self.path](body, self.headers)
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


class Queue:
    def __init__(self):
        self.arn, self.changed = None, threading.Condition()
        self.messages, self.hidden_until = {}, {}

    def accept(self, body, headers):
        handle = uuid.uuid4().hex
        message = {
            "MessageId": str(uuid.uuid4()),
            "ReceiptHandle": handle,
            "MD5OfBody": hashlib.md5(body.encode()).hexdigest(),
            "Body": body,
        }
        # SQS turns this header of a sender into an attribute.
        trace = headers.get("X-Amzn-Trace-Id")
        with self.changed:
            self.messages[handle] = (message, {"AWSTraceHeader": trace} if trace else {})
            self.changed.notify_all()

    def visible(self):
        return [handle for handle in self.messages if self.hidden_until.get(handle, 0) <= time.monotonic()]


class Sqs:
    """The URL of a queue is its name."""

    def __init__(self, receiver, region):
        self.receiver, self.region, self.queues = receiver, region, {}

    def create_queue(self, QueueName):
        queue = self.queues[QueueName] = Queue()
        queue.arn = self.receiver.add("sqs", self.region, QueueName, queue.accept)
        return {"QueueUrl": QueueName}

    def delete_queue(self, QueueUrl):
        del self.queues[QueueUrl]

    def get_queue_attributes(self, QueueUrl, **_):
        return {"Attributes": {"QueueArn": self.queues[QueueUrl].arn}}

    def set_queue_attributes(self, **_):
        """Everybody may send to these queues."""

    def receive_message(
        self, QueueUrl, WaitTimeSeconds=0, MaxNumberOfMessages=1, VisibilityTimeout=30, AttributeNames=(), **_
    ):
        queue, found = self.queues[QueueUrl], []
        with queue.changed:
            for handle in queue.changed.wait_for(queue.visible, WaitTimeSeconds)[:MaxNumberOfMessages]:
                queue.hidden_until[handle] = time.monotonic() + VisibilityTimeout
                message, attributes = queue.messages[handle]
                found.append(message | ({"Attributes": attributes} if AttributeNames else {}))
        return {"Messages": found} if found else {}

    def delete_message(self, QueueUrl, ReceiptHandle):
        queue = self.queues[QueueUrl]
        with queue.changed:
            del queue.messages[ReceiptHandle]


class Sns:
    """The envelope around a message is the work of SNS, so it says nothing about Ashlar."""

    def __init__(self, receiver, region):
        self.receiver, self.region = receiver, region
        self.subscriptions = collections.defaultdict(dict)

    def create_topic(self, Name):
        arn = self.receiver.add("sns", self.region, Name, lambda body, _: self.publish(arn, body))
        return {"TopicArn": arn}

    def set_topic_attributes(self, **_):
        """Everybody may publish to these topics."""

    def subscribe(self, topic, queue):
        self.subscriptions[topic][f"{topic}:{uuid.uuid4()}"] = queue

    def publish(self, topic, body):
        for subscription, queue in self.subscriptions[topic].items():
            envelope = {
                "Type": "Notification",
                "MessageId": str(uuid.uuid4()),
                "TopicArn": topic,
                "Subject": "Amazon S3 Notification",
                "Message": body,
                "Timestamp": f"{datetime.datetime.now(datetime.UTC):%Y-%m-%dT%H:%M:%S}.000Z",
                "SignatureVersion": "1",
                "Signature": "unsigned",
                "SigningCertURL": "https://sns.invalid/SimpleNotificationService-none.pem",
                "UnsubscribeURL": f"https://sns.invalid/?Action=Unsubscribe&SubscriptionArn={subscription}",
            }
            queue.accept(json.dumps(envelope), {})


class DynamoDb:
    def __init__(self):
        self.tables = {}

    def scan(self, TableName):
        return {"Items": [TypeSerializer().serialize(item)["M"] for item in self.tables[TableName]]}

    def Table(self, name):
        def put_item(Item):
            self.tables[name].append(Item)

        return types.SimpleNamespace(put_item=put_item)


class Lambda:
    """Runs the test's own handler, whose boto3 leads to the stand-in for DynamoDB."""

    def __init__(self, receiver, region, dynamodb):
        self.receiver, self.region, self.dynamodb = receiver, region, dynamodb

    def create(self, name, file):
        code = checkout.load(file)
        code.boto3 = types.SimpleNamespace(resource=lambda *_, **__: self.dynamodb)

        def invoke(body, _):
            # S3 invokes functions asynchronously, so it never learns of their errors.
            try:
                code.handler(json.loads(body), None)
            except Exception:
                print(f"The function failed on {body}\n{traceback.format_exc()}")

        return self.receiver.add("lambda", self.region, f"function:{name}", invoke)

    def add_permission(self, **_):
        """Everybody may invoke these functions."""
