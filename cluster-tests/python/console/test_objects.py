"""Objects: uploads, versions and previews, also among a million."""

import io
import os
import re
import tarfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from bench.goals import Figure
from harness.s3 import error
from harness.wait import until

pytestmark = pytest.mark.release(part="console")

MANY_KEYS = 1_000_000
MANY_BUCKETS = 10_000


def drop(page, path):
    devtools = page.context.new_cdp_session(page)
    data = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
    for kind in ("dragEnter", "dragOver", "drop"):
        devtools.send("Input.dispatchDragEvent", {"type": kind, "x": 600, "y": 250, "data": data})


def test_files(cluster):
    s3, large, note = cluster.s3(), os.urandom(9 << 20), {"Bucket": "photos", "Key": "trip/a b+é%41.txt"}
    (cluster.folder / "trip/raw").mkdir(parents=True)
    (cluster.folder / "trip/raw/large").write_bytes(large)
    cluster.file(note["Key"], "first text")
    with cluster.person() as ann:
        page = ann.page
        ann.inspect("overview")
        ann.follow("Buckets")
        ann.submit("Create bucket", {"Bucket name": "photos", "Keep older versions of objects": True})
        drop(page, cluster.folder / "trip")
        ann.sees("Uploaded 2 of 2 files.")
        assert s3.head_object(Bucket="photos", Key="trip/raw/large")["ETag"].endswith('-2"')
        cluster.file(note["Key"], "second text")
        ann.choose("Upload a folder", cluster.folder / "trip")
        ann.sees("Uploaded 0 of 2 files.")
        assert s3.get_object(**note)["Body"].read() == b"first text"
        assert page.locator("#failures .notice").count() == 1
        ann.inspect("upload-failed")
        ann.press("Close")
        assert not page.locator("#uploading").is_visible()

        ann.follow("trip/")
        ann.inspect("objects")
        ann.fill({"Replace existing objects": True})
        assert page.locator(".menu:popover-open").bounding_box()["width"] < 360
        ann.inspect("upload-menu")
        ann.choose("Upload files", cluster.folder / note["Key"])
        ann.sees("Uploaded 1 of 1 file.")
        ann.follow("a b+é%41.txt")
        ann.sees("second text")
        assert re.search(r"Modified\s+[\d-]{10} [\d:]{8} UTC", page.inner_text("dl"))
        ann.submit("Set tag", {"Tag name": "place", "Tag value": "sea"})
        assert s3.get_object_tagging(**note)["TagSet"] == [{"Key": "place", "Value": "sea"}]
        ann.submit("Share", sees="Anybody with this link")
        ann.press("Copy")
        ann.sees("Copied")
        with urllib.request.urlopen(page.evaluate("navigator.clipboard.readText()")) as shared:
            assert shared.read() == b"second text"
        assert ann.command().startswith(f"aws --endpoint-url {cluster.url()} s3 presign ")
        assert page.inner_text("dialog [data-close]") == "Close"
        ann.inspect("share")
        ann.close()
        ann.submit("Restore this version", sees="first text")
        assert s3.get_object(**note)["Body"].read() == b"first text"
        ann.ask("Delete")
        ann.sees("you can undo this")
        assert page.locator("dialog .danger").count() == 0
        ann.submit("Delete")
        assert error(s3.get_object, **note) == "NoSuchKey"
        ann.follow("Show deleted objects")
        ann.submit("Undelete")
        assert s3.get_object(**note)["Body"].read() == b"first text"

        ann.follow("trip", "raw/", "large")
        ann.sees("survives the loss of 1 node")
        ann.inspect("object")
        assert ann.download(ann.control("link", "Download")).read_bytes() == large


def test_deleted_objects_are_paged_by_key(cluster):
    s3 = cluster.s3()
    s3.create_bucket(Bucket="busy")
    s3.put_bucket_versioning(Bucket="busy", VersioningConfiguration={"Status": "Enabled"})
    s3.delete_objects(Bucket="busy", Delete={"Objects": [{"Key": "a"}] * 150 + [{"Key": "b"}]})
    s3.put_object(Bucket="busy", Key="c")
    assert len(s3.list_object_versions(Bucket="busy")["DeleteMarkers"]) == 151
    with cluster.person() as ann:
        ann.open("objects?bucket=busy&deleted=on")
        assert ann.rows() == ["a", "b", "c"]
        ann.press("More actions")
        menu = ann.page.locator(".menu:popover-open")
        until("its first place", lambda: menu.evaluate("menu => menu.style.top"))
        ann.page.evaluate("document.body.style.minHeight = '200vh'; scrollTo(0, 60)")
        gap = "menu => menu.getBoundingClientRect().top - menu.previousElementSibling.getBoundingClientRect().bottom"
        until("the menu below its button", lambda: round(menu.evaluate(gap)), equals=4)


def test_retention_and_legal_hold(cluster):
    s3, where = cluster.s3(), {"Bucket": "evidence", "Key": "file"}
    s3.create_bucket(Bucket="evidence", ObjectLockEnabledForBucket=True)
    s3.put_object(**where, Body=b"text")
    with cluster.person() as ann:
        ann.open("object?bucket=evidence&key=file")
        ann.submit("Set retention", {"Until (UTC)": "2099-01-02T03:04"}, sees="until 2099-01-02 03:04:00 UTC")
        ann.submit("Set retention", {"Until (UTC)": "2098-01-02T03:04:05"}, sees="Access Denied")
        ann.submit("Save retention", {"Shorten or weaken a retention in governance mode": True})
        ann.submit("Place legal hold")
        found = s3.head_object(**where)
        assert (found["ObjectLockRetainUntilDate"].year, found["ObjectLockLegalHoldStatus"]) == (2098, "ON")
        ann.inspect("object-locked")
        ann.submit("Release legal hold", sees="There is no legal hold.")


def test_a_video_plays_and_an_upload_shows_its_speed(cluster):
    record = """async () => {
        const canvas = Object.assign(document.createElement("canvas"), {width: 64, height: 48});
        const recorder = new MediaRecorder(canvas.captureStream(), {mimeType: "video/webm"});
        const timer = setInterval(() => canvas.getContext("2d").fillRect(0, 0, Math.random() * 64, 48), 20);
        recorder.start();
        await new Promise(resolve => recorder.onstart = () => setTimeout(resolve, 500));
        recorder.stop();
        const {data} = await new Promise(resolve => recorder.ondataavailable = resolve);
        clearInterval(timer);
        return [...new Uint8Array(await data.arrayBuffer())];
    }"""
    cluster.bucket("films")
    with cluster.person() as ann:
        film = bytes(ann.page.evaluate(record))
        cluster.s3().put_object(Bucket="films", Key="film", Body=film, ContentType="video/webm")
        ann.open("object?bucket=films&key=film")
        until("the video", lambda: ann.page.locator("video").evaluate("video => video.videoWidth"), equals=64)
        ann.follow("films")
        slow = {"offline": False, "latency": 0, "downloadThroughput": -1, "uploadThroughput": 1 << 19}
        devtools = ann.page.context.new_cdp_session(ann.page)
        devtools.send("Network.enable")
        devtools.send("Network.emulateNetworkConditions", slow)
        ann.choose("Upload files", cluster.file("slow", "x" * (4 << 20)))
        ann.sees("KiB/s, ")
        ann.sees(" s left")
        ann.sees("Uploaded 1 of 1 file.")


@pytest.mark.timed
def test_million_keys(new_cluster, check_figures):
    cluster = new_cluster(nodes=1, drives=4, capacity="4 GiB")
    s3 = cluster.s3()
    s3.create_bucket(Bucket="million")

    def upload(first):
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for number in range(first, first + 5000):
                tar.addfile(tarfile.TarInfo(f"folder/{number:07}"))
        s3.put_object(Bucket="million", Key="tar", Body=archive.getvalue(), Metadata={"snowball-auto-extract": "true"})

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(upload, range(0, MANY_KEYS, 5000)))
    assert cluster.cli("bucket", "info", "million")["objects"] == MANY_KEYS
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: s3.create_bucket(Bucket=f"bucket-{number:05}"), range(MANY_BUCKETS)))
    cluster.cli("bucket", "snapshot", "create", "million", "monday")
    pages = {
        "object": ("object?bucket=million&key=folder/0500000", "The object is empty."),
        "history": ("history?bucket=million", "monday"),
        "past": ("objects?bucket=million-monday-s3alias&prefix=folder/", "0000099"),
        "deleted": ("deleted?bucket=million", "History has no such change."),
        "buckets": ("buckets", "bucket-00049"),
        "search": ("buckets?find=bucket-09", "bucket-09049"),
        "settings": ("settings?bucket=million", "1,000,000"),
        "with_deleted": ("objects?bucket=million&prefix=folder/&deleted=on", "0000099"),
        "overview": ("overview", "Nodes up"),
        "bucket": ("objects?bucket=million", "folder/"),
        "folder": ("objects?bucket=million&prefix=folder/", "0000099"),
    }
    figures = []
    with cluster.person() as ann:
        for name, (link, text) in pages.items():
            slowest = max(int(ann.open(link).headers["server-timing"].split("=")[1]) for _ in range(5))
            ann.sees(text)
            figures.append(Figure(f"console_{name}_ms", slowest, "<", 300))
    check_figures(*figures)
