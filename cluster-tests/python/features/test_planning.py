"""`ashlar plan` on a running cluster of three nodes with two drives each."""


def test_planned_changes(cluster):
    cluster.bucket("planned")
    for number in range(10):
        cluster.s3().put_object(Bucket="planned", Key=str(number), Body=b"x" * 100_000)
    plan = cluster.cli("plan", "--add-nodes", 4, "--remove-node", 2, "--profile", "8+4")
    before, after = plan["before"], plan["after"]
    facts = [[state[name] for name in ("nodes", "drives", "profile", "margin")] for state in (before, after)]
    assert facts == [[3, 6, "2+2", 1], [6, 12, "8+4", 2]], plan
    assert after["usable_bytes"] * 3 == before["usable_bytes"] * 8, plan
    assert 1_000_000 <= plan["re_encoded_bytes"] < 2 * plan["moved_bytes"], plan

    smaller = cluster.cli("plan", "--remove-node", 2)
    assert smaller["before"]["nodes"] == 3 and "loss of one node" in smaller["warnings"][0], smaller
    assert "stop while the largest node is down" in cluster.cli("plan", "--profile", "4+2")["warnings"][0]
    assert "drain would be refused" not in str(smaller["warnings"]), smaller
    blocked = cluster.cli("plan", "--remove-node", "1,2", "--add-drives", 2)
    assert "drain would be refused" in str(blocked["warnings"]), blocked
    assert not plan["warnings"], plan
    assert "fall to 1" in cluster.cli("plan", "--add-nodes", 2, "--drive-size", "200MiB")["warnings"][0]
    assert "differ in size" in cluster.cli("plan", "--add-nodes", 1, "--drive-size", "30TB")["warnings"][-1]
    replaced = ["plan", "--remove-node", "1,2,3", "--add-nodes", 3, "--failure-domain", "rack"]
    assert cluster.cli(*replaced, "--rack", "a,b,c")["after"]["domain"] == "rack"
    cluster.refused("needs a rack label", *replaced)
    cluster.refused("does not fit", *replaced[:4], 1, "--drives", 2, "--drive-size", "1MiB", "--profile", "1+1")
    cluster.refused("no node 9", "plan", "--remove-node", 9)
    cluster.refused("needs 4 drives", "plan", "--remove-node", "1,2")
    cluster.refused("at most 2400 drives", "plan", "--add-nodes", 4_000_000_000)
