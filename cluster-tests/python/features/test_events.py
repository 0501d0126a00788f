"""Webhooks, listeners and Object Lambda."""

import json
import urllib.parse

import urllib3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from logins import certificate
from receiver import by_key, notify, overwrite, receiver, rule, size, target
from world import ROOT_KEYS, error, keys_of, policy, until


def signed_get(url, keys=ROOT_KEYS):
    request = AWSRequest("GET", url)
    S3SigV4Auth(Credentials(*keys), "s3", "us-east-1").add_auth(request)
    return urllib3.request("GET", url, headers=dict(request.headers), preload_content=False, timeout=20, retries=False)


def job(world):
    return next(job for job in world.say("jobs")["jobs"] if job["name"] == "events")


def every_kind(world):
    s3, where = world.s3(node=1), {"Bucket": "kinds"}
    s3.create_bucket(**where, ObjectOwnership="ObjectWriter")
    with receiver() as aws, receiver() as minio:
        arns = [
            world.say("target", "add", name, "--webhook", hook.url, "--dialect", name)["arn"]
            for name, hook in (("aws", aws), ("minio", minio))
        ]
        notify(world, "kinds", rule(arns[0]) | {"Id": "all"}, rule(arns[1], prefix="a ", suffix="é"))
        assert [message["Event"] for _, _, message in aws.accepted] == ["s3:TestEvent"] and minio.accepted == []
        put = s3.put_object(**where, Key="a b/é", Body=b"data", Metadata={"color": "red"}, ContentType="text/x")
        assert error(s3.put_object, **where, Key="a b/é", IfNoneMatch="*") == "PreconditionFailed"
        s3.copy_object(**where, Key="k", CopySource="kinds/a b/é")
        form = s3.generate_presigned_post("kinds", "k")
        assert urllib3.request("POST", form["url"], fields=form["fields"] | {"file": ("f", b"x")}).status == 204
        upload = where | {"Key": "k", "UploadId": s3.create_multipart_upload(**where, Key="k")["UploadId"]}
        part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]}
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
        s3.put_object_tagging(**where, Key="k", Tagging={"TagSet": [{"Key": "a", "Value": "b"}]})
        s3.delete_object_tagging(**where, Key="k")
        s3.put_object_acl(**where, Key="k", ACL="public-read")
        s3.delete_objects(**where, Delete={"Objects": [{"Key": "k"}, {"Key": "absent"}]})
        s3.put_bucket_versioning(**where, VersioningConfiguration={"Status": "Enabled"})
        marker = s3.delete_object(**where, Key="k")["VersionId"]

        records = aws.records(9)
        created = [f"ObjectCreated:{how}" for how in ("Copy", "Post", "CompleteMultipartUpload")]
        changed = ["ObjectTagging:Put", "ObjectTagging:Delete", "ObjectAcl:Put"]
        removed = ["ObjectRemoved:Delete", "ObjectRemoved:DeleteMarkerCreated"]
        assert by_key(records) == {"a+b/%C3%A9": ["ObjectCreated:Put"], "k": created + changed + removed}
        whole = by_key(records, lambda record: record)
        (first,), last = whole["a+b/%C3%A9"], whole["k"][-1]
        assert last["s3"]["object"]["versionId"] == marker
        assert last["s3"]["object"]["sequencer"] > whole["k"][0]["s3"]["object"]["sequencer"]
        assert first["responseElements"]["x-amz-request-id"] == put["ResponseMetadata"]["RequestId"]
        assert (first["requestParameters"], first["s3"]["configurationId"]) == ({"sourceIPAddress": "127.0.0.1"}, "all")
        assert (size(first), first["s3"]["object"]["eTag"]) == (4, put["ETag"].strip('"'))
        assert first["userIdentity"] == first["s3"]["bucket"]["ownerIdentity"] == {"principalId": "root"}
        (record,) = minio.records(1)
        assert [minio.accepted[0][2][field] for field in ("EventName", "Key")] == [
            "s3:ObjectCreated:Put",
            "kinds/a b/é",
        ]
        assert record["s3"]["object"]["userMetadata"] == {"X-Amz-Meta-Color": "red", "content-type": "text/x"}

        assert error(notify, world=world, bucket="kinds") is None
        until("empty queues", lambda: target(world, "aws")["waiting"] + target(world, "minio")["waiting"] == 0)
        for name in ("aws", "minio"):
            world.say("target", "remove", name)
        world.refused("no such target", "target", "remove", "aws")


def targets_and_rules(world):
    world.bucket("rules")
    s3, chain = world.s3(), certificate(world.folder)
    world.secrets += ["token-canary", "query-canary"]
    with receiver(chain) as hook, receiver() as other:
        url, secret = f"{hook.url}?code=query-canary", world.file("token", "token-canary\r\n")
        add = ("target", "add", "safe", "--webhook", url, "--secret-file", secret)
        assert "--ca-file" in world.say(*add)["warnings"][0]
        arn = target(world, "safe")["arn"]
        assert error(lambda: notify(world, "rules", rule(arn))) == "InvalidArgument"
        notify(world, "rules", rule(arn), SkipDestinationValidation=True)
        world.refused("--replace", *add)
        assert world.say(*add, "--ca-file", chain[0], "--replace")["warnings"] == []
        topics = {"TopicConfigurations": [{"TopicArn": url, "Events": ["s3:ObjectCreated:*"]}]}
        s3.put_bucket_notification_configuration(Bucket="rules", NotificationConfiguration=topics)
        path, headers, _ = hook.accepted[0]
        assert (path, headers["Authorization"]) == ("/hook?code=query-canary", "Bearer token-canary")
        for rules in (
            [rule("arn:minio:sqs::none:webhook")],
            [rule(arn, ["s3:Made"])],
            [rule(arn), rule(arn, prefix="a")],
        ):
            assert error(lambda rules=rules: notify(world, "rules", *rules)) == "InvalidArgument"
        topics["TopicConfigurations"][0]["TopicArn"] = other.url
        put = s3.put_bucket_notification_configuration
        assert error(put, Bucket="rules", NotificationConfiguration=topics) == "InvalidArgument"
        (stored,) = world.s3(node=2).get_bucket_notification_configuration(Bucket="rules")["TopicConfigurations"]
        assert stored["TopicArn"] == arn and "canary" not in json.dumps(world.say("target", "list"))

        hook.status, hook.headers = 307, {"Location": other.url}
        world.refused("redirects are not followed", "target", "test", "safe")
        assert other.accepted == []
        user = keys_of(world.say("user", "create", "no-admin"))
        assert world.run("target", "add", "mine", "--webhook", other.url, keys=user).returncode == 1
        world.refused("--force", "target", "remove", "safe")
        s3.delete_object(Bucket="rules", Key="a/key")
        s3.delete_bucket(Bucket="rules")
        until("the rule to go with its bucket", lambda: world.run("target", "remove", "safe").returncode == 0)


def changed_target(world):
    """An address gets no event of a write that began after the target was replaced or removed."""
    world.s3().create_bucket(Bucket="moved")
    with receiver() as old, receiver() as new:
        arn = world.say("target", "add", "moved", "--webhook", old.url)["arn"]
        notify(world, "moved", rule(arn))
        overwrite(world, "moved", [1], 1)
        old.records(1)
        until("an empty queue", lambda: target(world, "moved")["waiting"] == 0)
        world.say("target", "add", "moved", "--webhook", new.url, "--replace")
        overwrite(world, "moved", [2], 1)
        assert [size(record) for record in new.records(1) + old.records(1)] == [2, 1]
        until("an empty queue", lambda: target(world, "moved")["waiting"] == 0)
        assert "remove their rules" in world.say("target", "remove", "moved", "--force")["warnings"][-1]
        overwrite(world, "moved", [3], 1)
        until("the loss", lambda: "target moved has lost 1 " in job(world)["last_error"])
        new.records(1)
        try:
            refusal = notify(world, "moved", rule(arn))
        except ClientError as refused:
            refusal = refused.response["Error"]["Message"]
        assert refusal.endswith(f"{arn}: The destination queue does not exist")
        notify(world, "moved")


def outage_and_restart(world):
    """One target is down while all nodes are killed. The other is not delayed."""
    world.s3().create_bucket(Bucket="outage")
    with receiver() as down, receiver() as up:
        arns = [
            world.say("target", "add", name, "--webhook", hook.url, "--dialect", "minio")["arn"]
            for name, hook in (("down", down), ("up", up))
        ]
        notify(world, "outage", *map(rule, arns))
        down.status = 503
        written = overwrite(world, "outage", range(10))
        assert by_key(up.records(50), size) == written
        until("the backlog", lambda: job(world)["backlog"] == 50 and "target down" in job(world)["last_error"])
        for node in world.cluster.nodes:
            node.process.kill()
        for node in world.cluster.nodes:
            world.restart(node.number)
        down.status = 200
        assert by_key(down.records(50), size) == written
        until("leaders", world.cluster.is_led)
        until("an empty queue", lambda: target(world, "down")["waiting"] == 0)

        down.status = 503
        world.say("cluster", "set", "event-queue", "4KiB", "--force")
        until("a loss", lambda: overwrite(world, "outage", [1], 1) and target(world, "down")["lost"])
        until("the error", lambda: "queue is full" in job(world)["last_error"])
        pages = [urllib3.request("GET", f"http://127.0.0.1:{node.port + 2}/metrics") for node in world.cluster.nodes]
        lines = [line for page in pages for line in page.data.decode().splitlines()]
        lost = [line for line in lines if line.startswith("ashlar_events_lost_total") and '"down"' in line]
        assert sum(float(line.split()[-1]) for line in lost) > 0
        world.say("cluster", "set", "event-queue", "1GiB")
        notify(world, "outage")
        for name in ("down", "up"):
            world.say("target", "remove", name, "--force")


def listening(world):
    def listen(bucket, keys, **filters):
        query = urllib.parse.urlencode({"events": "s3:ObjectCreated:*", "ping": 1, **filters})
        return signed_get(f"{world.url(2)}/{bucket}?{query}", keys)

    def keys_from(answer):
        for line in answer:
            yield from (record["s3"]["object"]["key"] for record in json.loads(line)["Records"] or [])

    for bucket in ("heard", "private"):
        world.bucket(bucket)
    user = keys_of(world.say("user", "create", "listener"))
    rights = world.file(
        "listen.json", policy(("Allow", "s3:ListenBucketNotification", "heard"), ("Allow", "s3:ListAllMyBuckets", "*"))
    )
    world.say("policy", "put", "listen", rights)
    world.say("policy", "attach", "listen", "--user", "listener")
    until("the right", lambda: listen("heard", user).status == 200)
    assert listen("private", user).status == 403
    one, everything = keys_from(listen("heard", user, suffix="é")), keys_from(listen("", user))
    for bucket, key in (("private", "secret é"), ("heard", "other"), ("heard", "a é")):
        world.s3().put_object(Bucket=bucket, Key=key)
    assert (next(one), next(everything), next(everything)) == ("a é", "other", "a é")
    world.say("user", "disable", "listener")
    assert list(one) == []


def object_lambda(world):
    def upper(message):
        context = message["getObjectContext"]
        headers = {"x-amz-request-route": context["outputRoute"], "x-amz-request-token": context["outputToken"]}
        read = urllib3.request("GET", context["inputS3Url"])
        more = {"x-amz-fwd-header-content-type": "text/x", "x-amz-fwd-header-set-cookie": "a=b"}
        return 200, headers | more | {"x-amz-fwd-status": read.status}, read.data.upper()

    world.bucket("lambda")
    with receiver() as hook:
        hook.answer = upper
        world.say("target", "add", "upper", "--webhook", hook.url)
        query = urllib.parse.urlencode({"lambdaArn": "arn:minio:s3-object-lambda::upper:webhook"})
        url = f"{world.url(1)}/lambda/a/key?{query}"
        answer = signed_get(url)
        assert (answer.data, answer.headers["content-type"], answer.headers.get("set-cookie")) == (
            b"DATA",
            "text/x",
            None,
        )
        assert "Authorization" not in hook.accepted[0][2]["userRequest"]["headers"]
        assert signed_get(url.replace("a/key", "absent")).status == 404
        hook.accepted.clear()
        stranger = keys_of(world.say("user", "create", "stranger"))
        assert (signed_get(url, stranger).status, urllib3.request("GET", url).status, hook.accepted) == (403, 403, [])
        hook.answer = lambda _: (200, {}, b"no token")
        assert b"InvalidToken" in signed_get(url).data
        world.say("target", "remove", "upper")
        assert signed_get(url).status == 400


PARTS = [every_kind, targets_and_rules, outage_and_restart, changed_target, listening, object_lambda]
