"""No object and no page of another origin can act in the console."""

import re

import pytest
from botocore.config import Config

from harness import ROOT
from harness.s3 import error
from harness.tls import certificate
from identity.nginx import nginx

SCRIPT = "<script>localStorage.ran = 1</script>"


def test_objects_never_run(cluster):
    s3 = cluster.s3()
    s3.create_bucket(Bucket="active")
    drawing = f'<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">{SCRIPT}</svg>'
    with cluster.person() as ann:
        for key, kind, body in (("<script>", "text/html", SCRIPT), ('"><img src=x>', "image/svg+xml", drawing)):
            s3.put_object(Bucket="active", Key=key, Body=body, ContentType=kind, ContentDisposition="inline")
            ann.page.goto("objects?bucket=active")
            ann.follow(key)
            if kind == "text/html":
                ann.sees(SCRIPT)
            else:
                width = "image => image.decode().then(() => image.naturalWidth)"
                assert ann.page.locator("img.preview").evaluate(width) == 9
            link = ann.page.get_by_role("link", name="Download").get_attribute("href")
            assert ann.page.request.get(link).headers["content-security-policy"].startswith("sandbox;")
            with ann.page.expect_download():
                ann.page.evaluate("link => { location.href = link }", link)
        assert ann.page.evaluate("localStorage.ran") is None


@pytest.mark.release(part="console")
def test_other_ports(cluster):
    """A page from the S3 port sends the console's cookie, because cookies ignore ports."""
    s3, target = cluster.s3(), f"{cluster.console()}bucket-create?bucket=forged"
    s3.create_bucket(Bucket="neighbour")
    where = {"Bucket": "neighbour", "Key": "page"}
    s3.put_object(**where, Body=f'<form method="post" action="{target}"><button>Go</button>', ContentType="text/html")
    with cluster.person() as ann:
        page, token = ann.page, {"x-token": ann.page.evaluate("localStorage['token /']")}
        page.goto(s3.generate_presigned_url("get_object", where))
        assert page.evaluate("localStorage.length") == 0
        read = "link => fetch(link, {credentials: 'include'}).then(() => true, () => false)"
        assert not page.evaluate(read, f"{cluster.console()}users")
        ann.submit("Go", sees="Requests from other sites are refused.")
        for headers in ({}, token | {"origin": cluster.url()}, token | {"sec-fetch-site": "same-site"}):
            assert page.request.post(target, headers=headers).status == 403
        assert error(s3.head_bucket, Bucket="forged") == "404"
        assert page.request.post(target, headers=token).ok
        assert page.request.get("login", headers={"x-forwarded-for": "192.0.2.1"}).status == 403


def test_the_cookie_alone_reads_nothing(cluster):
    cluster.s3().create_bucket(Bucket="confidential")
    for key in ("shown", "other"):
        cluster.s3().put_object(Bucket="confidential", Key=key, Body=b"payroll")
    with cluster.person() as ann:
        with_cookie = ann.page.request.get
        for link in ("buckets", "login", "preview?bucket=confidential&key=shown"):
            for headers in ({}, {"x-token": "guess"}, {"x-token": "", "x-page": "whole"}):
                assert not re.search("confidential|payroll|token", with_cookie(link, headers=headers).text())
        ann.open("object?bucket=confidential&key=shown")
        link = ann.page.get_by_role("link", name="Download").get_attribute("href")
        assert with_cookie(link).text() == "payroll"
        for forged in (link.replace("shown", "other"), link.partition("&ticket")[0]):
            assert "payroll" not in with_cookie(forged).text()
        ann.follow("confidential")
        ann.select("shown")
        ann.ask("Download as ZIP")
        link = ann.page.get_attribute("dialog form", "action")
        for target, item, is_allowed in ((link, "shown", True), (link, "other", False), (link[:-1], "shown", False)):
            assert (b"payroll" in ann.page.request.post(target, form={"item": item}).body()) == is_allowed
        ann.close()
        ann.page.evaluate("localStorage.clear()")
        ann.follow("Buckets")
        ann.sees("Sign in with a key")


@pytest.mark.release(part="console")
def test_signature_errors_do_not_reveal_the_cookie(cluster):
    s3, where = cluster.s3(config=Config(signature_version="s3v4")), {"Bucket": "curious", "Key": "page"}
    s3.create_bucket(Bucket="curious")
    s3.put_object(**where, Body="<p>", ContentType="text/html")
    link = s3.generate_presigned_url("get_object", where)
    with cluster.person() as ann:
        (cookie,) = ann.page.context.cookies()
        ann.page.goto(link)
        forged = link.replace("SignedHeaders=host", "SignedHeaders=cookie%3Bhost")
        answer = ann.page.evaluate("link => fetch(link).then(reply => reply.text())", forged)
    assert cookie["value"] not in answer
    assert "cookie:XXX" in answer


@pytest.mark.release(part="console")
def test_behind_nginx(new_cluster):
    """The manual's recipe."""
    cluster = new_cluster()
    recipe = re.search(r"```nginx\n([^`]*)```", (ROOT / "docs/operations/console.md").read_text())[1]
    (chain, key), port = certificate(cluster.folder), cluster.free_ports()
    recipe = recipe.replace("http://n1.example.net:9001/", cluster.console(2))
    site = f"server {{ listen 127.0.0.1:{port} ssl; ssl_certificate {chain}; ssl_certificate_key {key}; {recipe} }}"
    cluster.restart(2, 's3.trusted_proxies = ["127.0.0.1"]\n')
    with nginx(cluster, port, site), cluster.person(base=f"https://admin.example.net:{port}/ashlar/") as ann:
        ann.follow("Buckets")
        ann.submit("Create bucket", {"Bucket name": "proxied"})
        ann.choose("Upload files", cluster.file("two-mib", "x" * (2 << 20)))
        ann.sees("Uploaded 1 of 1 file.")
        (cookie,) = ann.page.context.cookies()
        assert (cookie["path"], cookie["secure"], cookie["httpOnly"]) == ("/ashlar", True, True)
        ann.submit("Sign out", sees="Sign in with a key")
