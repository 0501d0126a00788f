"""Small objects whose value files are damaged on one node."""

import random

from harness.cluster import Cluster
from harness.wait import until

REPLACED = "replaced the tables of a metadata replica"


def test_a_replica_with_a_damaged_value_gets_the_tables_of_another(ashlar):
    with Cluster(ashlar) as cluster:
        bodies = {str(number): random.Random(number).randbytes(4096) for number in range(10)}
        cluster.s3().create_bucket(Bucket="small")
        for key, body in bodies.items():
            cluster.s3().put_object(Bucket="small", Key=key, Body=body)
        folder, body = cluster.nodes[2].folder, bodies.pop("9")

        def holders():
            return [file for file in folder.glob("data/metadata/*/kv/*/values/*") if body in file.read_bytes()]

        with until("the value on the third node", holders)[0].open("r+b") as file:
            file.seek(file.read().index(body))
            file.write(b"damage")
        # A delete reads the old value, so this replica can never apply it.
        cluster.s3().delete_object(Bucket="small", Key="9")
        until("new tables", (folder / "log").read_text, accept=lambda log: REPLACED in log)
        assert cluster.s3(node=2).list_objects_v2(Bucket="small")["KeyCount"] == len(bodies)
        for key, expected in bodies.items():
            assert cluster.s3(node=2).get_object(Bucket="small", Key=key)["Body"].read() == expected
