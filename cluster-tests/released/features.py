"""Recipes for images with features of level 5, most of them with work that a later build has to finish.

Each returns a manifest. Its entry `state` is saved apart, as `state/IMAGE.json`, for `test_released_stores.py`.
"""

import http.server
import json
import signal
import threading

from dev_store import ACCESS_KEY, KIB, SECRET_KEY, Store, body, told, until

# Nothing can listen on port 0, so a store that is opened from an image reaches no other program.
NOWHERE = "http://127.0.0.1:0"
# With the metadata, and on the drives.
SMALL, LARGE = 1000, 20 * KIB
VERSIONED = {"Status": "Enabled"}


def format_version(drive):
    return max(int.from_bytes(path.read_bytes()[8:12], "little") for path in drive.glob("superblock.*"))


def start(store, *flags):
    """Waits for drive format 3, which follows the feature level of a new store."""
    store.start(*flags)
    drives = list(store.folder.glob("node-*/drive-*"))
    until("the drives to be converted", lambda: all(format_version(drive) >= 3 for drive in drives))
    return store.client()


def put_keys(s3, bucket, keys, lengths=(SMALL, LARGE)):
    objects = {}
    for number, key in enumerate(keys):
        data = body(f"{bucket}/{key}", lengths[number % len(lengths)])
        s3.put_object(Bucket=bucket, Key=key, Body=data)
        objects[key] = told(data)
    return objects


def split(store):
    """Three nodes, killed. One bucket is split into four ranges; the split of another is paused before its moves."""
    s3 = start(store, "--nodes", "3")
    objects, starts = {}, ["g", "n", "t"]
    for bucket in ("plain", "splitting"):
        s3.create_bucket(Bucket=bucket)
        objects[bucket] = put_keys(s3, bucket, [f"{first}/{n}" for first in ("a", *starts) for n in range(4)])
    at = [word for key in starts for word in ("--at", key)]
    store.ashlar("bucket", "split", "plain", *at, "--wait")
    objects["plain"] |= put_keys(s3, "plain", [f"{first}/after the split" for first in ("a", *starts)])
    store.ashlar("jobs", "pause", "bucket-split")
    until("the pause", lambda: store.job("bucket-split")["state"] == "paused")
    store.ashlar("bucket", "split", "splitting", *at)
    layouts = {bucket: store.ashlar("bucket", "info", bucket)["layout"] for bucket in objects}
    if layouts["plain"]["moves_left"] or not layouts["splitting"]["moves_left"]:
        raise SystemExit(f"the buckets are {layouts}")
    store.end(signal.SIGKILL)
    state = {"starts": ["", *starts], "groups": [found["group"] for found in layouts["plain"]["ranges"]]}
    return {"nodes": 3, "objects": objects, "state": state}


def restriping(store):
    """Six drives, paused midway from 2+1 to 4+2, and killed. Their indexes have runs, and a log after those."""
    s3 = start(store, "--profile", "2+1", "--read-grace", "1s")
    s3.create_bucket(Bucket="plain")
    objects = put_keys(s3, "plain", [f"re-encoded/{number}" for number in range(8)], [LARGE])
    # The job passes over open uploads. They are completed during its pause, and so are left in the old profile.
    uploads = {}
    for key in (f"left/{number}" for number in range(8)):
        name = {"Bucket": "plain", "Key": key}
        name["UploadId"] = s3.create_multipart_upload(**name)["UploadId"]
        tag = s3.upload_part(**name, PartNumber=1, Body=body(key, LARGE))["ETag"]
        uploads[key] = name | {"MultipartUpload": {"Parts": [{"PartNumber": 1, "ETag": tag}]}}
    # An orderly stop writes the runs.
    store.end()
    s3 = start(store)
    store.ashlar("cluster", "set", "backup-grace", "1s", "--force")
    store.ashlar("cluster", "restripe", "4+2", "--yes")
    until("the objects to be re-encoded", lambda: all(len(store.drives("plain", key)) == 6 for key in objects))
    store.ashlar("jobs", "pause", "restripe")
    until("the pause", lambda: store.job("restripe")["state"] == "paused")
    for key, arguments in uploads.items():
        s3.complete_multipart_upload(**arguments)
        objects[key] = told(body(key, LARGE))
    objects |= put_keys(s3, "plain", ["meanwhile"], [LARGE])
    store.end(signal.SIGKILL)
    state = {"old_slots": 3, "new_slots": 6, "left": list(uploads)}
    return {"nodes": 1, "objects": {"plain": objects}, "state": state}


class Accepting(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


def events(store):
    """Killed while events wait for a webhook that is down. An earlier event was delivered."""
    s3 = start(store)
    s3.create_bucket(Bucket="watched")
    s3.put_bucket_versioning(Bucket="watched", VersioningConfiguration=VERSIONED)
    with http.server.HTTPServer(("127.0.0.1", 0), Accepting) as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        arn = store.ashlar("target", "add", "hook", "--webhook", f"http://127.0.0.1:{receiver.server_port}")["arn"]
        rule = {"Id": "all", "QueueArn": arn, "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}
        s3.put_bucket_notification_configuration(
            Bucket="watched", NotificationConfiguration={"QueueConfigurations": [rule]}
        )
        objects = put_keys(s3, "watched", ["delivered"])
        until("the first event", lambda: not store.ashlar("target", "list")["targets"][0]["waiting"])
        receiver.shutdown()
    store.ashlar("target", "add", "hook", "--webhook", NOWHERE, "--replace")

    waiting = {key: [] for key in ("a", "b", "c")}
    for turn in range(5):
        for key, of_key in waiting.items():
            if turn == 2:
                name, answer = "ObjectRemoved:DeleteMarkerCreated", s3.delete_object(Bucket="watched", Key=key)
            else:
                data = body(f"{key} {turn}", SMALL + turn)
                name, answer = "ObjectCreated:Put", s3.put_object(Bucket="watched", Key=key, Body=data)
                objects[key] = told(data)
            of_key.append([name, answer["VersionId"]])
    store.end(signal.SIGKILL)
    return {"nodes": 1, "objects": {"watched": objects}, "state": {"waiting": waiting}}


def replication(store):
    """Killed while versions and a delete marker wait for a remote that is down. An earlier version was replicated."""
    s3 = start(store)
    s3.create_bucket(Bucket="source")
    secret = store.folder.parent / "secret"
    secret.write_text(SECRET_KEY)
    keys = ["--access-key", ACCESS_KEY, "--secret-file", secret]
    with Store(store.folder.parent / "other-site") as other:
        other.port += 10
        start(other)
        store.ashlar("remote", "add", "site-b", other.nodes[0]["s3"], *keys)
        store.ashlar("bucket", "replicate", "source", "--to", "site-b/copy")
        objects = put_keys(s3, "source", ["replicated"])

        def is_idle():
            [found] = store.ashlar("bucket", "replication", "status", "source")["destinations"]
            return found["sent"] and not found["pending"] and not found["is_listing_existing"]

        until("the first version to arrive", is_idle)
    store.ashlar("remote", "add", "site-b", NOWHERE, *keys, "--kind", "ashlar", "--replace")

    versions = []
    for turn, length in enumerate((SMALL, LARGE, 300_000)):
        for key in ("often", "deleted"):
            data = body(f"{key} {turn}", length)
            answer = s3.put_object(Bucket="source", Key=key, Body=data, Tagging=f"turn={turn}")
            versions.append({"key": key, "version": answer["VersionId"], "turn": str(turn), "body": told(data)})
            objects[key] = told(data)
    marker = {"key": "deleted", "version": s3.delete_object(Bucket="source", Key="deleted")["VersionId"]}
    del objects["deleted"]
    store.end(signal.SIGKILL)
    return {"nodes": 1, "objects": {"source": objects}, "state": {"versions": versions, "markers": [marker]}}


def identities(store):
    """Groups with a stored and a built-in policy, and service accounts: plain, narrowed, disabled, for one bucket."""
    s3 = start(store)
    objects = {}
    for bucket in ("reports", "photos"):
        s3.create_bucket(Bucket=bucket)
        objects[bucket] = put_keys(s3, bucket, ["open", "secret"])
    s3.create_bucket(Bucket="inbox")

    def document(*statements):
        path = store.folder.parent / "policy.json"
        rows = [{"Effect": effect, "Action": action, "Resource": f"arn:aws:s3:::{keys}"}
                for effect, action, keys in statements]
        path.write_text(json.dumps({"Version": "2012-10-17", "Statement": rows}))
        return path

    store.ashlar("policy", "put", "interns", document(("Deny", "s3:*", "*/secret"), ("Allow", "s3:*", "inbox/*")))
    keys = {user: store.ashlar("user", "create", user) for user in ("alice", "bob", "carol")}
    for group, policy, users in (("analysts", "readonly", ["alice", "bob", "carol"]), ("interns", "interns", ["bob"])):
        store.ashlar("user", "group", "create", group)
        store.ashlar("policy", "attach", policy, "--group", group)
        for user in users:
            store.ashlar("user", "group", "add", group, "--user", user)
    store.ashlar("user", "group", "remove", "analysts", "--user", "carol")
    create = ["service-account", "create", "--user"]
    narrow = document(("Allow", "s3:*", "reports/*"), ("Allow", "s3:*", "inbox/*"))
    keys["narrowed account of alice"] = store.ashlar(*create, "alice", "--policy", narrow)
    keys["account of bob"] = store.ashlar(*create, "bob")
    keys["disabled account of alice"] = store.ashlar(*create, "alice")
    store.ashlar("user", "key", "disable", keys["disabled account of alice"]["access_key"])
    keys["account for photos"] = store.ashlar("bucket", "allow", "photos", "--user", "gallery", "--read")
    store.end()

    reads = [f"GET {bucket}/{key}" for bucket in objects for key in objects[bucket]]
    intern = ["GET reports/open", "GET photos/open", "PUT inbox/new"]
    allowed = {
        "alice": reads,
        "bob": intern,
        "carol": [],
        "narrowed account of alice": ["GET reports/open", "GET reports/secret"],
        "account of bob": intern,
        "disabled account of alice": [],
        "account for photos": ["GET photos/open", "GET photos/secret"],
    }
    state = {
        # CreateBucket shows that the default rights, which end in a group, have not come back.
        "requests": [*reads, "PUT inbox/new", "PUT another-bucket/"],
        "allowed": allowed,
        "keys": {name: [found["access_key"], found["secret_key"]] for name, found in keys.items()},
    }
    return {"nodes": 1, "objects": objects, "state": state}


IMAGES = (split, restriping, events, replication, identities)
