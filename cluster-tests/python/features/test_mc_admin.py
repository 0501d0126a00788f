"""`mc admin` and Python's `MinioAdmin` against three nodes, with a real MinIO as the oracle."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from minio import MinioAdmin
from minio.credentials import StaticProvider
from minio.error import MinioAdminException

from features.calls import http, listed, read
from features.mc import Mc, with_keys
from features.receiver import receiver
from harness.cluster import Cluster
from harness.s3 import ROOT_KEYS, client, error, policy
from harness.stores import STORE_KEYS, running_minio
from harness.wait import until

POLICIES = {
    "photos": policy(
        ("Allow", ["s3:GetObject", "s3:ListBucket", "s3:PutObject"], "photos/*", {"Sid": "use the photos"}),
        ("Deny", ["s3:GetObject"], "photos/private/*", {"NotResource": []}),
    ),
    "logs": policy(("Allow", ["s3:*"], "logs*")),
    "narrow": policy(("Allow", ["s3:GetObject"], "photos/*")),
    "empty": policy(),
    "helpdesk": json.dumps(
        {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["admin:ListUsers", "admin:Heal"]}]}
    ),
    "locked": policy(("Deny", ["*"], "photos/*")),
    "mistyped": policy(("Allow", ["s3:GetObjct"], "photos/*")),
}
USERS = ["ann", "ben", "cem", "dee", "eve", "fay", "gus", "hal", "ian"]
ACCOUNTS = ["ann-narrow", "ann-all", "ann-off", "ann-edited", "ann-empty"]
SCRIPT = f"""
mb --ignore-existing --with-versioning s/photos
mb s/logs
{"".join(f"admin policy create s {name} {name}.json{chr(10)}" for name in POLICIES if name != "empty")}
{"".join(f"admin user add s {name} {name}-secret-key{chr(10)}" for name in USERS)}
admin user add s ivy short
admin user add s ROOT root-is-no-user
admin policy attach s photos --user ann
admin policy attach s readonly nothing --user ben
admin policy attach s readonly writeonly --user ben
admin policy detach s writeonly --user ben
admin policy attach s photos --user nobody
admin policy attach s readwrite --user eve
admin policy attach s consoleAdmin --user fay
admin policy attach s helpdesk --user gus
admin policy attach s consoleAdmin locked --user ian
admin policy rm s photos
admin policy rm s nothing
admin user disable s eve
admin user rm s hal
admin user rm s nobody
admin group add s staff cem ben
admin group add s paused dee
admin group add s typo nobody
admin group info s typo
admin group rm s staff ben
admin group rm s staff
admin policy attach s logs --group staff
admin policy attach s logs --group paused
admin policy attach s photos --user dee
admin group disable s paused
admin user svcacct add s ann --access-key ann-narrow --secret-key ann-narrow-secret-key --policy narrow.json
admin user svcacct add s ann --access-key ann-empty --secret-key ann-empty-secret-key --policy empty.json
admin accesskey create s ann --access-key ann-all --secret-key ann-all-secret-key --name all --expiry-duration 48h
admin accesskey create s ann --access-key ann-off --secret-key ann-off-secret-key
admin accesskey create s ann --access-key ann-edited --secret-key the-first-secret
admin accesskey edit s ann-edited --secret-key ann-edited-secret-key --policy narrow.json
admin accesskey disable s ann-off
admin accesskey rm s nothing
quota set s/photos --size 1GiB
quota set s/nothing --size 1GiB
ilm rule add s/logs --expire-days 30
event add s/photos arn:minio:sqs::hook:webhook --event put --ignore-existing
replicate add s/photos --remote-bucket REMOTE --priority 1
replicate ls s/photos
replicate status s/photos
admin info s
"""


@pytest.fixture(scope="module")
def store(ashlar):
    with Cluster(ashlar) as started:
        yield started


@pytest.fixture
def mc(store):
    return Mc(store.url(1), ROOT_KEYS, store.folder)


def admin(url, keys):
    return MinioAdmin(endpoint=url.removeprefix("http://"), credentials=StaticProvider(*keys), secure=False)


def rights(url, name):
    """What a key may do, by the error of each request."""
    keys = (name, f"{name}-secret-key", None)
    s3, found = client("s3", url, keys), {}
    # After some refusals, MinIO closes the connection without saying so.
    s3.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
    for bucket in ("photos", "logs"):
        found[f"list {bucket}"] = error(s3.list_objects_v2, Bucket=bucket)
        for key in ("shared", "private/key"):
            found[f"get {bucket}/{key}"] = error(s3.get_object, Bucket=bucket, Key=key)
        found[f"put {bucket}"] = error(s3.put_object, Bucket=bucket, Key=name, Body=b"")
        found[f"delete {bucket}"] = error(s3.delete_object, Bucket=bucket, Key=name)
    found["create"] = error(s3.create_bucket, Bucket=f"of-{name}")
    for call in ("user_list", "info"):
        try:
            found[call] = getattr(admin(url, keys), call)() and None
        except MinioAdminException:
            found[call] = "refused"
    return {request for request, refusal in found.items() if refusal is None}


def provision(url, keys, folder, remote):
    """The exit codes of two runs, and then the rights of every key."""
    folder.mkdir()
    for name, text in POLICIES.items():
        (folder / f"{name}.json").write_text(text)
    mc, script = Mc(url, keys, folder), SCRIPT.replace("REMOTE", remote).replace("ROOT", keys[0])
    lines = [(run, line) for run in (1, 2) for line in script.splitlines() if line]
    codes = {(run, line.replace(remote, "").replace(keys[0], "")): mc.run(line).returncode for run, line in lines}
    for bucket in ("photos", "logs"):
        for key in ("shared", "private/key"):
            client("s3", url, keys).put_object(Bucket=bucket, Key=key, Body=key.encode())
    return codes, {name: rights(url, name) for name in USERS + ACCOUNTS}


@pytest.mark.release(part="features")
def test_a_script_has_the_same_results_as_at_minio(new_cluster, resources, monkeypatch):
    hook, cluster, remote = resources.enter_context(receiver()), new_cluster(), resources.enter_context(running_minio())
    monkeypatch.setenv("MINIO_NOTIFY_WEBHOOK_ENABLE_hook", "on")
    monkeypatch.setenv("MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook", hook.url)
    minio = resources.enter_context(running_minio())
    cluster.cli("target", "add", "hook", "--webhook", hook.url, "--dialect", "minio")

    def results(name, url, keys):
        remote.mc("mb", "--with-versioning", f"there/{name}")
        found = provision(url, keys, cluster.folder / name, f"{with_keys(remote.url, STORE_KEYS)}/{name}")
        until("the replica", lambda: "shared" in listed(remote.s3, name))
        return found

    with ThreadPoolExecutor() as pool:
        there, here = pool.map(results, ("of-minio", "of-ashlar"), (minio.url, cluster.url()), (STORE_KEYS, ROOT_KEYS))
    assert {line: code for line, code in here[0].items() if there[0][line] != code} == {}
    assert {name: has ^ there[1][name] for name, has in here[1].items() if has != there[1][name]} == {}
    assert here[1]["ann"] == {"list photos", "get photos/shared", "put photos"}


def test_python_manages_users_policies_and_keys(store):
    root, text = admin(store.url(), ROOT_KEYS), json.loads(policy(("Allow", ["s3:GetObject"], "python/*")))
    store.bucket("python")
    keys, account = ("pat", "a-secret-of-pat", None), ("pat-key", "a-secret-of-the-key", None)
    root.user_add(*keys[:2])
    store.reads(keys, "python", "AccessDenied")
    assert error(store.s3(keys).create_bucket, Bucket="of-pat") == "AccessDenied"
    root.policy_add("reader", policy=text)
    assert json.loads(root.policy_info("reader")) == text
    root.group_add("readers", ["pat"])
    root.policy_set("reader", group="readers")
    store.reads(keys, "python")
    assert json.loads(root.user_list())["pat"] == {"status": "enabled", "policyName": "", "memberOf": ["readers"]}
    root.group_disable("readers")
    store.reads(keys, "python", "AccessDenied")
    store.cli("user", "group", "enable", "readers")
    store.reads(keys, "python")

    own = admin(store.url(2), keys)
    made = json.loads(own.add_service_account(name="ci", description="builds", policy=text))["credentials"]
    own.update_service_account(access_key=made["accessKey"], secret_key=account[1], name="tests")
    store.reads((made["accessKey"], made["secretKey"], None), "python", "SignatureDoesNotMatch")
    store.reads((made["accessKey"], account[1], None), "python")
    shown = json.loads(own.get_service_account(made["accessKey"]))
    assert (shown["name"], shown["description"], json.loads(shown["policy"])) == ("tests", "builds", text)
    with pytest.raises(MinioAdminException, match="AddAccessKey"):
        own.add_service_account(access_key=account[0], secret_key=account[1])
    own.delete_service_account(made["accessKey"])
    with pytest.raises(MinioAdminException, match=r"not found \(Specified service account does not exist\)"):
        root.get_service_account(made["accessKey"])


def test_a_removed_user_leaves_the_buckets_to_root_and_root_is_no_user(store, mc):
    mc("admin user add s owner a-secret-of-owner")
    mc("admin policy attach s readwrite --user owner")
    s3 = store.s3(("owner", "a-secret-of-owner", None), node=1)
    s3.create_bucket(Bucket="left-behind")
    s3.put_object(Bucket="left-behind", Key="a/key", Body=b"data")
    mc("admin user rm s owner")
    store.reads(ROOT_KEYS, "left-behind")
    mc("admin user add s owner another-secret")
    store.reads(("owner", "another-secret", None), "left-behind", "AccessDenied")
    for line in ("add s root a-secret-for-root", "disable s root", "rm s root"):
        assert mc.run(f"admin user {line}").returncode == 1, line


def test_the_names_of_built_in_policies_cover_the_copies_of_an_import(store, mc):
    store.bucket("copied")
    mc("admin user add s imported a-secret-of-imported")
    store.cli("policy", "put", "minio-readwrite", store.file("copy.json", policy(("Allow", "s3:*", "*"))))
    store.cli("policy", "attach", "minio-readwrite", "--user", "imported")
    assert mc.json("admin user info s imported")[0]["policyName"] == "readwrite"
    mc("admin policy detach s readwrite --user imported")
    store.reads(("imported", "a-secret-of-imported", None), "copied", "AccessDenied")


def test_usage_health_and_other_routes(store, mc):
    store.bucket("counted")
    (usage,) = (row["Usage"] for row in mc.json("stat s/counted"))
    assert (usage["objectsCount"], usage["size"]) == (1, 4)
    assert "6 drives online, 0 drives offline" in mc("admin info s")
    assert http("GET", f"{store.url()}/minio/health/cluster/read").status == 200
    assert "ashlar key" in mc.run("admin kms key status s").stderr


def test_a_bucket_named_minio_keeps_its_keys(store, mc):
    s3 = store.s3()
    s3.create_bucket(Bucket="minio")
    s3.put_object(Bucket="minio", Key="admin/v3/info", Body=b"mine")
    assert (read(s3, "minio", "admin/v3/info"), mc("cat s/minio/admin/v3/info")) == (b"mine", "mine")
    assert mc.json("admin info s")[0]["status"] == "success"
    assert json.loads(admin(store.url(), ROOT_KEYS).info())["mode"] == "online"
    mc("rb --force s/minio")


def test_replication_rules_are_added_exported_and_removed(store, mc, minio):
    minio.mc("mb", "--with-versioning", "there/copy")
    mc("mb --with-versioning s/source")
    add = f"replicate add s/source --remote-bucket {with_keys(minio.url, STORE_KEYS)}/copy"
    mc(f"{add} --id first --priority 1")
    assert mc.run(f"{add.replace(STORE_KEYS[1], 'a-wrong-secret')} --priority 2").returncode == 1
    store.s3().put_object(Bucket="source", Key="key", Body=b"data")
    status = lambda: mc.json("replicate status s/source")[0]["replicationstats"]["currStats"]  # noqa: E731
    until("the count", lambda: status().get("completedReplicationSize"), equals=4)
    assert (read(minio.s3, "copy", "key"), "online" in mc("replicate status s/source")) == (b"data", True)
    exported = mc("replicate export s/source")
    mc("replicate rm s/source --all --force")
    mc("replicate import s/source", input=exported)
    minio.mc("mb", "--with-versioning", "there/second")
    mc(f"{add.removesuffix('copy')}second --id second --priority 2")
    assert "whole remote" in mc.run(f"{add.removesuffix('copy')}typo --priority 3 --bandwidth 1M").stderr
    mc(f"{add.removesuffix('copy')}second --id third --priority 3")
    mc("replicate update s/source --id second --state disable")
    assert "still uses this target" in mc.run("replicate rm s/source --id third").stderr
    mc("replicate rm s/source --id first")
    assert [row["rule"]["ID"] for row in mc.json("replicate ls s/source")] == ["second"]
    assert [pair["to"] for pair in store.cli("remote", "list")["remotes"][0]["allowed"]] == ["second"]


def test_a_trace_shows_all_nodes_and_ends_with_the_right(store, mc):
    store.bucket("traced")
    mc("admin user add s watcher a-secret-of-watcher")
    mc("admin policy attach s diagnostics --user watcher")
    watcher, output = Mc(store.url(1), ("watcher", "a-secret-of-watcher"), store.folder), store.folder / "trace"
    url = store.s3(node=2).generate_presigned_url("get_object", {"Bucket": "traced", "Key": "a b\x1b"})
    with output.open("w") as file, subprocess.Popen(**watcher.command("admin trace -v s"), stdout=file) as process:
        try:
            until("the request", lambda: http("GET", url) and "/traced/a%20b%1B" in output.read_text())
            mc("admin policy detach s diagnostics --user watcher")
            assert process.wait(30) == 1
        finally:
            process.kill()
    assert "ignature" not in output.read_text()
