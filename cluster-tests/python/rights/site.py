"""One node with all its ports, on which a change of rights is in force as soon as it is answered."""

import base64
import functools
import hmac
import itertools
import json
import re
import time
import urllib.parse

from features.calls import V4, http, send, signed_get
from harness.cluster import Cluster
from harness.s3 import ROOT_KEYS, keys_of, policy
from harness.wait import until
from identity.providers import AUDIENCE, ROLE
from rights.issuer import running_issuer

EVERYTHING = ("Allow", "s3:*", "*")
ADMIN = ("Allow", "admin:*", "*")
HISTORY = ("Allow", "s3:GetBucketHistory", "*")
TAGS = [{"Key": "class", "Value": "secret"}]
ON = {"Status": "Enabled"}


class Site(Cluster):
    def __init__(self, ashlar, **options):
        super().__init__(ashlar, nodes=1, drives=6, **options)
        self.console, self.website = (f"127.0.0.1:{self.free_ports()}" for _ in range(2))
        self.names = (f"name{number}" for number in itertools.count())
        self.issuer = self._resources.enter_context(running_issuer())

    def node_settings(self, _number):
        website = f'website_listen = "{self.website}"\nwebsite.domain = "localhost"\n'
        return f'console_listen = "{self.console}"\ns3.customer_keys_over_http = true\n{website}'

    @functools.cached_property
    def root(self):
        return self.s3(config=V4)

    def call(self, method, keys=ROOT_KEYS, **fields):
        return send(self, "POST", f"/-/admin/{method}", json.dumps(fields).encode(), keys=keys)

    def admin(self, method, **fields):
        answer = self.call(method, **fields)
        assert answer.status == 200, answer.data
        return answer.json()

    def paged(self, method, field, limit):
        pages = [self.admin(method, limit=limit)]
        while "next" in pages[-1]:
            assert len(pages[-1][field]) == limit
            pages.append(self.admin(method, limit=limit, after=pages[-1]["next"]))
        return [entry for page in pages for entry in page[field]]

    def policy(self, *statements):
        self.admin("PutPolicy", name=(name := next(self.names)), document=policy(*statements))
        return name

    def attach(self, user, *statements):
        self.admin("AttachPolicy", user=user, policy=self.policy(*statements))

    def user(self, *statements):
        """The keys of a new user, whose id is the access key."""
        keys = keys_of(self.admin("CreateUser", id=(name := next(self.names)), access_key=name))
        if statements:
            self.attach(name, *statements)
        return keys

    def session(self, keys, *statements):
        limits = {"Policy": policy(*statements)} if statements else {}
        return keys_of(self.client("sts", keys).assume_role(**ROLE, **limits))

    def provider(self, **settings):
        oidc = {"issuer": self.issuer.url, "audiences": [AUDIENCE]}
        self.admin("PutProvider", provider={"name": (name := next(self.names)), "oidc": oidc, **settings})
        methods = ["admin:StartImport", "admin:ReplicateBucket", "admin:Undelete", "admin:RollBack"]
        methods += ["admin:RecoverBucket", "admin:ShowChanges"]
        self.map(name, "staff", EVERYTHING, HISTORY, ("Allow", methods, "*"))
        return name

    def map(self, provider, group, *statements):
        self.admin("MapProviderGroup", provider=provider, group=group, policy=self.policy(*statements))

    def login(self, provider, subject="ann", groups=("staff",), **claims):
        role = ROLE | {"RoleArn": f"arn:aws:iam::000000000000:role/{provider}"}
        token = self.issuer.token(subject, groups=groups, **claims)
        return keys_of(self.client("sts").assume_role_with_web_identity(**role, WebIdentityToken=token))

    def new_bucket(self, s3=None, name=None):
        """With versions and locks."""
        (s3 or self.root).create_bucket(Bucket=(name := name or next(self.names)), ObjectLockEnabledForBucket=True)
        return name

    def snapshot(self, bucket):
        """The alias of the new snapshot `then`."""
        return self.admin("TakeSnapshot", bucket=bucket, name="then")["alias"]

    @functools.cached_property
    def device(self):
        return self.admin("AddMfaDevice", user="root")

    def require_mfa(self, bucket, status="Enabled"):
        mac = hmac.digest(base64.b32decode(self.device["secret"]), (int(time.time()) // 30).to_bytes(8, "big"), "sha1")
        code = f"{self.device['serial']} {(int.from_bytes(mac[mac[19] & 15 :][:4], 'big') & 0x7FFFFFFF) % 10**6:06}"
        versioning = {"Status": status, "MFADelete": "Enabled"}
        self.root.put_bucket_versioning(Bucket=bucket, MFA=code, VersioningConfiguration=versioning)

    def remote(self, keys=ROOT_KEYS):
        """This node as another store."""
        remote = {"name": next(self.names), "url": self.url(), "access_key": keys[0], "kind": "ashlar"}
        self.admin("PutRemote", remote=remote, secret=keys[1])
        return remote["name"]

    def replicate(self, keys, source, to, status="Enabled", **destination):
        destination["Bucket"] = f"arn:minio:replication::{to}" if ":" in to else f"arn:aws:s3:::{to}"
        rule = {
            "Status": status,
            "Priority": 1,
            "Filter": {},
            "DeleteMarkerReplication": ON,
            "Destination": destination,
        }
        self.s3(keys).put_bucket_replication(Bucket=source, ReplicationConfiguration={"Role": "", "Rules": [rule]})

    def sent(self, bucket):
        """Waits until the bucket's replication can do no more. Returns the reasons for what is left."""
        states = until(
            f"the replication of {bucket}",
            lambda: self.admin("ReplicationStatus", bucket=bucket)["destinations"],
            accept=lambda states: all(state["error"] or state["pending"] == state["failed"] for state in states),
        )
        return "".join(state["error"] + "".join(found["detail"] for found in state["failures"]) for state in states)

    def listen(self, keys, bucket):
        return signed_get(f"{self.url()}/{bucket}?events=s3%3AObjectCreated%3A%2A&ping=1", keys)

    def sign_in(self, keys):
        """The headers of a session of the console."""
        form = urllib.parse.urlencode({"access_key": keys[0], "secret_key": keys[1]})
        answer = http("POST", f"http://{self.console}/login", form)
        cookie = {"cookie": answer.headers["set-cookie"].partition(";")[0]}
        page = answer.data or http("GET", f"http://{self.console}/buckets", headers=cookie).data
        return cookie | {"x-token": re.search(r'name="token" content="([^"]+)"', page.decode())[1]}


def heard(listener):
    """The events before the one of the key `last`."""
    records = (record for line in itertools.islice(listener, 30) for record in json.loads(line)["Records"] or [])
    found = list(itertools.takewhile(lambda record: record["s3"]["object"]["key"] != "last", records))
    listener.close()
    return found
