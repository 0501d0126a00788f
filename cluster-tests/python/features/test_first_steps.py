"""Messages that a new operator meets while setting a cluster up."""

from harness.processes import run


def test_a_missing_audit_bucket_gets_a_warning(cluster):
    cluster.s3().create_bucket(Bucket="audit-copies")
    for value, is_missing in (("audti-copies", True), ("audit-copies", False), ("none", False)):
        done = cluster.run("cluster", "set", "audit-bucket", value)
        assert (done.returncode, "does not exist" in done.stderr) == (0, is_missing), value


def test_preflight_does_not_try_to_save_into_a_missing_data_directory(ashlar, folder):
    (folder / "drive").mkdir()
    config = folder / "node.toml"
    config.write_text(
        f'data_dir = "{folder}/data"\ndrives = ["{folder}/drive"]\n'
        's3_listen = "127.0.0.1:0"\nrpc_listen = "127.0.0.1:0"\n'
    )
    done = run(ashlar, "preflight", "--config", config, check=False)
    assert (f"{folder}/drive" in done.stdout, "the report" in done.stderr) == (True, False), done
