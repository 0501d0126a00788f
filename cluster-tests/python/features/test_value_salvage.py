"""Small objects that no replica can read are repaired from the metadata archive."""

import datetime

from botocore.exceptions import ClientError
from harness.cluster import Cluster
from harness.wait import until

from features.test_value_files import (
    BODIES,
    REPAIRED,
    check,
    damage,
    damage_bodies,
    end_archive,
    erase_values,
    fill,
    wait_for_log,
)


def wait_for_base(cluster):
    until("the base", lambda: cluster.cli("status")["archive"]["is_complete"])


def read(s3, **where):
    """`None` while the object is unavailable."""
    try:
        return s3.get_object(**where)["Body"].read()
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 503:
            raise
        return None


def test_a_single_node_repairs_objects_of_the_base_and_of_later_writes(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as cluster:
        end_archive(cluster)
        s3 = fill(cluster)
        cluster.cli("cluster", "set", "archive-window", "24h")
        wait_for_base(cluster)
        late, tail = BODIES[0][::-1], BODIES[1][::-1][:100]
        s3.put_object(Bucket="small", Key="late", Body=late)
        s3.put_object(Bucket="small", Key="key-1", Body=tail, WriteOffsetBytes=len(BODIES[1]))
        damage_bodies(cluster.nodes[0], [BODIES[0], late, BODIES[1] + tail])
        for key, body in (("key-0", BODIES[0]), ("late", late), ("key-1", BODIES[1] + tail)):
            until(key, lambda key=key: read(s3, Bucket="small", Key=key), equals=body)
        until("the end of the warning", lambda: "damaged data" not in cluster.run("status").stdout)
        cluster.restart(0)
        until("the node", lambda: read(s3, Bucket="small", Key="late"), equals=late)
        check(s3, set(range(30)) - {1})


def test_a_backup_gets_a_locked_object_that_is_damaged_on_every_replica(ashlar):
    with Cluster(ashlar) as cluster:
        wait_for_base(cluster)
        s3, until_date = cluster.s3(), datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
        s3.create_bucket(Bucket="small", ObjectLockEnabledForBucket=True)
        lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until_date}
        s3.put_object(Bucket="small", Key="key-0", Body=BODIES[0], **lock)
        for node in cluster.nodes:
            damage(node, 0)
        cluster.cli("backup", "metadata", cluster.folder / "backup")
        assert any(BODIES[0] in file.read_bytes() for file in (cluster.folder / "backup").glob("*.tables"))
        check(s3, [0])


def test_an_object_that_a_split_has_moved_is_repaired_from_the_archive_of_its_new_group(ashlar):
    with Cluster(ashlar, nodes=1, drives=4) as cluster:
        wait_for_base(cluster)
        s3 = fill(cluster)
        cluster.cli("bucket", "split", "small", "--at", "key-5", "--wait")
        erase_values(cluster.nodes[0])
        for number, body in enumerate(BODIES):
            until("the repair", lambda number=number: read(s3, Bucket="small", Key=f"key-{number}"), equals=body)


def test_the_salts_of_an_encrypted_multipart_object_are_repaired(ashlar):
    with Cluster(ashlar, nodes=1, drives=4, encrypted=True) as cluster:
        wait_for_base(cluster)
        s3, where, part = cluster.s3(), {"Bucket": "small", "Key": "parts"}, BODIES[0] * 330
        s3.create_bucket(Bucket="small")
        upload = where | {"UploadId": s3.create_multipart_upload(**where, ServerSideEncryption="AES256")["UploadId"]}
        # Sixteen salts are long enough for a value file.
        tags = {number: s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"] for number in range(16, 0, -1)}
        parts = [{"PartNumber": number, "ETag": tag} for number, tag in sorted(tags.items())]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        erase_values(cluster.nodes[0])
        until("the repair", lambda: read(s3, **where) == part * 16)
        wait_for_log(cluster.nodes[0], REPAIRED)
