"""Work on several objects: folders, ZIP files, copies, deletes and unfinished uploads."""

import html
import os
import re
import urllib.parse
import zipfile

import pytest

from features.calls import EXTRACT, tar
from harness.s3 import keys_of, policy

pytestmark = pytest.mark.release(part="console")

ODD = ["odd/../up", "odd/a\nb", "odd/ <&> é+%41 ", "odd/\x01"]


def fill(cluster, bucket, bodies):
    s3 = cluster.s3()
    s3.create_bucket(Bucket=bucket)
    for key, body in bodies.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    return s3


def keys(s3, bucket):
    return list(s3.get_paginator("list_objects_v2").paginate(Bucket=bucket).search("Contents[].Key || `[]`"))


def add_many(s3, bucket, count):
    s3.put_object(Bucket=bucket, Key="tar", Body=tar(*((f"many/{n}", {}) for n in range(count))), Metadata=EXTRACT)


def test_a_selection_is_downloaded_renamed_and_deleted(cluster):
    bodies = {"docs/large": os.urandom(3 << 20), "docs/inner/empty": b"", "one": b"1", "two": b"22"}
    s3 = fill(cluster, "work", bodies | dict.fromkeys(ODD, b"odd"))
    s3.put_object(Bucket="work", Key="one", Body=b"1", Tagging="a=b", ServerSideEncryption="AES256", ContentType="a/b")
    with cluster.person() as ann:
        ann.open("objects?bucket=work")
        for order in (["one", "two"], ["two", "one"]):
            ann.press("Size")
            assert ann.rows() == ["docs/", "odd/", *order]
        top = ann.page.locator("table").bounding_box()["y"]
        ann.page.get_by_label("Select docs/").click()
        ann.page.get_by_label("Select two").click(modifiers=["Shift"])
        ann.sees("3 selected")
        assert ann.page.locator("table").bounding_box()["y"] == top
        ann.inspect("selection")
        ann.ask("Download as ZIP")
        with zipfile.ZipFile(ann.download(ann.control("button", "Download"))) as archive:
            found = {name: archive.read(name) for name in archive.namelist()}
        assert {key: found.pop(key) for key in bodies if key != "one"} | {"one": b"1"} == bodies
        assert list(found.values()) == [b"odd"] * len(ODD)
        assert not [name for name in found if ".." in name or not name.isprintable()]

        ann.submit("New folder", {"Folder name": "new"}, sees="There are no objects here.")
        ann.follow("work")
        ann.select("one", "odd/")
        ann.submit("Rename or move", {"To the folder": "odd/deeper"}, sees="neither the source nor inside it")
        ann.submit("Rename", {"To the folder": "new"}, sees="Renamed 5 objects.")
        assert keys(s3, "work") == sorted({*bodies, "new/", "new/one", *(f"new/{key}" for key in ODD)} - {"one"})
        moved = s3.get_object(Bucket="work", Key="new/one")
        assert (moved["ServerSideEncryption"], moved["TagCount"], moved["ContentType"]) == ("AES256", 1, "a/b")
        ann.select("one")
        ann.submit("Rename or move", {"New path": "two"}, sees="The destination exists.")
        for replaces in (True, False):
            ann.fill({"Replace existing objects": replaces})
            assert ann.page.locator("dialog .primary.danger").count() == replaces
        ann.submit("Rename", {"New path": "/two"}, sees="without a slash at its beginning")
        ann.close()
        assert [s3.get_object(Bucket="work", Key=key)["Body"].read() for key in ("new/one", "two")] == [b"1", b"22"]

        ann.follow("work")
        ann.select("new/", "two")
        ann.ask("Delete")
        ann.sees("This is permanent. It cannot be undone.")
        assert ann.page.locator("dialog li").all_inner_texts() == ["new/", "two"]
        assert ann.page.locator("dialog .primary.danger").count() == 1
        ann.inspect("delete")
        ann.submit("Delete", sees="Deleted 7 objects.")
        assert keys(s3, "work") == ["docs/inner/empty", "docs/large"]


def test_long_work_takes_steps_and_names_its_failures(cluster):
    s3 = fill(cluster, "long", {"many/kept": b"secret"})
    add_many(s3, "long", 2100)
    user = keys_of(cluster.cli("user", "create", "cleaner"))
    rights = policy(("Allow", "s3:*", "*"), ("Deny", "s3:*", "long/many/kept"))
    cluster.cli("policy", "put", "cleaning", cluster.file("cleaning", rights))
    cluster.cli("policy", "attach", "cleaning", "--user", "cleaner")
    cluster.reads(user, "long", key="many/0")
    with cluster.person(user) as ann:
        ann.submit("Open by name", {"Bucket name": "long"})
        ann.select("all")
        ann.ask("Download as ZIP")
        with zipfile.ZipFile(ann.download(ann.control("button", "Download"))) as archive:
            assert (len(archive.namelist()), archive.read("NOT-INCLUDED.txt")) == (2101, b"many/kept: AccessDenied\n")
        ann.submit("Copy to", {"New path": "copy"}, sees=" of 2,101 objects. Closing this dialog stops the work.")
        ann.close()
        ann.sees("Stopped before the end. Copied")
        assert 0 < sum(key.startswith("copy/") for key in keys(s3, "long")) < 2100
        ann.select("many/")
        ann.submit("Delete", sees="many/kept: Access Denied")
        ann.sees("Deleted 2,100 objects.")
        ann.inspect("failures")
        assert [key for key in keys(s3, "long") if key.startswith("many/")] == ["many/kept"]


def test_a_bucket_is_emptied(cluster):
    s3 = fill(cluster, "doomed", {"many/0": b"null"})
    s3.put_bucket_versioning(Bucket="doomed", VersioningConfiguration={"Status": "Enabled"})
    add_many(s3, "doomed", 13_001)
    s3.delete_object(Bucket="doomed", Key="many/1")
    for key in ("first", "second a+b", "third"):
        s3.create_multipart_upload(Bucket="doomed", Key=key)
    with cluster.person() as ann:
        ann.open("objects?bucket=doomed")
        ann.select("many/")
        ann.press("Download as ZIP")
        ann.sees("A ZIP file can have about 10,000 objects.")
        ann.follow("Unfinished uploads")
        ann.inspect("uploads")
        ann.submit("Abort", row="second a+b")
        ann.ask("Abort all")
        assert "abort-multipart-upload --bucket doomed" in ann.command()
        ann.submit("Abort all", sees="Aborted 2 uploads.")
        ann.follow("Settings")
        ann.submit("Empty bucket", {"Type the name of the bucket": "other"}, sees="Type doomed to confirm.")
        assert "delete-objects --bucket doomed" in ann.command()
        ann.inspect("empty-bucket")
        ann.submit("Empty bucket", {"Type the name of the bucket": "doomed"}, sees=" of 13,003 versions.")
        ann.sees("Deleted 13,003 versions.")
        ann.submit("Empty bucket", {"Type the name of the bucket": "doomed"}, sees="Nothing changed")
    s3.delete_bucket(Bucket="doomed")


def test_a_move_loses_no_selected_object(cluster):
    bodies = {"d/": b"content", "p/p/x": b"inner", "p/x": b"outer"}
    s3 = fill(cluster, "nested", bodies)
    with cluster.person() as ann:
        ann.open("objects?bucket=nested")
        ann.select("d/")
        ann.submit("Rename or move", {"New path": ""}, sees="would get no name")
        ann.open("objects?bucket=nested&prefix=p/")
        ann.select("all")
        fields = {"To the folder": "", "Replace existing objects": True}
        ann.submit("Rename or move", fields, sees="Its new name is part of the selection.")
    found = {key: s3.get_object(Bucket="nested", Key=key)["Body"].read() for key in keys(s3, "nested")}
    assert found == {"d/": b"content", "p/p/x": b"inner", "x": b"outer"}


def test_a_rename_in_parts_keeps_all_of_an_object(cluster):
    """Only objects over 5 GiB get into the field `large` by themselves."""
    s3, body = fill(cluster, "parts", {"taken": b"old"}), os.urandom(1 << 20) * 64 + b"second part"
    kept = {"ContentType": "a/b", "CacheControl": "no-cache", "Metadata": {"a": "b"}, "ServerSideEncryption": "AES256"}
    s3.put_object(Bucket="parts", Key="a b", Body=body, Tagging="k=old", ChecksumAlgorithm="SHA256", **kept)

    def step(to, carried="large=a b"):
        form = {"item": "a b", "into": "parts", "to": to} | dict(urllib.parse.parse_qsl(carried))
        answer = ann.post("objects-rename?bucket=parts&index=1", form).text()
        found = re.search('data-carried="([^"]+)"', answer)
        return html.unescape(found[1]) if found else answer

    with cluster.person() as ann:
        assert "The destination exists." in step("taken")
        begun = step("overtaken")
        s3.put_object(Bucket="parts", Key="overtaken", Body=b"newer")
        assert "1 failed." in step("overtaken", begun)
        begun = step("retagged")
        s3.put_object_tagging(Bucket="parts", Key="a b", Tagging={"TagSet": [{"Key": "k l", "Value": "v+w"}]})
        assert "Its tags or metadata changed" in step("retagged", begun)
        assert step("moved", step("moved")) == ""
    assert keys(s3, "parts") == ["moved", "overtaken", "taken"]
    assert "Uploads" not in s3.list_multipart_uploads(Bucket="parts")
    moved = s3.get_object(Bucket="parts", Key="moved")
    assert ({name: moved[name] for name in kept}, moved["ETag"][-3:]) == (kept, '-2"')
    assert moved["Body"].read() == body
    assert s3.head_object(Bucket="parts", Key="moved", ChecksumMode="ENABLED")["ChecksumSHA256"].endswith("-2")
    assert s3.get_object_tagging(Bucket="parts", Key="moved")["TagSet"] == [{"Key": "k l", "Value": "v+w"}]


def test_a_copy_that_is_stopped_while_its_upload_is_created_leaves_none(cluster):
    s3, created = fill(cluster, "stopped", {"big": b"content"}), []
    needs_parts = """<div data-changed data-next="objects-copy?bucket=stopped&index=1" data-carried="large=big">
        <p data-stopped="Stopped before the end."></p></div>"""

    def step(route):
        if "large=" not in route.request.post_data:
            route.fulfill(body=needs_parts, content_type="text/html")
            return
        answer = route.fetch()
        created.extend(s3.list_multipart_uploads(Bucket="stopped").get("Uploads", []))
        ann.page.keyboard.press("Escape")
        ann.page.wait_for_selector("dialog", state="detached")
        route.fulfill(response=answer)

    with cluster.person() as ann:
        ann.open("objects?bucket=stopped")
        ann.select("big")
        ann.ask("Copy to")
        ann.fill({"New path": "copy"})
        ann.page.route(re.compile("objects-copy"), step)
        ann.reach(ann.page.locator("dialog .buttons .primary"))
        with ann.page.expect_navigation():
            ann.page.keyboard.press("Enter")
        ann.sees("Stopped before the end.")
    assert [upload["Key"] for upload in created] == ["copy"]
    assert "Uploads" not in s3.list_multipart_uploads(Bucket="stopped")
