"""Static websites, by plain HTTP requests and in Chromium. The third node serves them over TLS."""

import pytest
import urllib3

from harness.cluster import Cluster
from harness.processes import run
from harness.s3 import error, policy
from harness.tls import certificate
from harness.tools import tool
from harness.wait import until

PAGES = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "error.html"}}


class WebsiteCluster(Cluster):
    def __init__(self, ashlar):
        super().__init__(ashlar)
        self.website_port = self.free_ports(self.size)

    def node_settings(self, number):
        lines = f'website_listen = "127.0.0.1:{self.website_port + number}"\nwebsite.domain = "localhost"\n'
        if number == 2:
            chain, key = certificate(self.folder)
            lines += f'website.tls_cert = "{chain}"\nwebsite.tls_key = "{key}"\n'
        return lines

    def publish(self, bucket, files, configuration, public="*"):
        s3 = self.s3()
        s3.create_bucket(Bucket=bucket)
        s3.put_bucket_policy(
            Bucket=bucket, Policy=policy(("Allow", "s3:GetObject", f"{bucket}/{public}", {"Principal": "*"}))
        )
        for key, text in files.items():
            kind = "text/css" if key.endswith(".css") else "text/html"
            s3.put_object(Bucket=bucket, Key=key, Body=text.encode(), ContentType=kind)
        s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration=configuration)

    def visit(self, host, path, method="GET", node=0, **headers):
        if node == 2:
            pool = urllib3.HTTPSConnectionPool(
                "127.0.0.1", self.website_port + node, ca_certs=certificate(self.folder)[0]
            )
        else:
            pool = urllib3.HTTPConnectionPool("127.0.0.1", self.website_port + node)
        headers = {"Host": host} | {name.replace("_", "-"): value for name, value in headers.items()}
        with pool:
            return pool.urlopen(method, path, headers=headers, retries=False, redirect=False)


@pytest.fixture(scope="module")
def cluster(ashlar):
    with WebsiteCluster(ashlar) as running:
        yield running


def seen(answer):
    return answer.status, answer.headers.get("Location") or answer.data.decode()


def test_pages(cluster):
    files = {"index.html": "home", "a b/index.html": "inner", "error.html": "sorry", "/evil.example/index.html": "x"}
    cluster.publish("site", files, PAGES)
    for key, to in (("old", "/a b/"), ("away", "//evil.example/")):
        cluster.s3().put_object(Bucket="site", Key=key, WebsiteRedirectLocation=to)
    expected = {
        "/": (200, "home"),
        "/?acl&response-content-type=x": (200, "home"),
        "/a%20b/": (200, "inner"),
        "/a%20b?q=1": (302, "/a%20b/?q=1"),
        "/absent": (404, "sorry"),
        "/old": (301, "/a%20b/"),
        "/away": (301, "/%2Fevil.example/"),
        "/%2Fevil.example": (302, "/%2Fevil.example/"),
    }
    assert {path: seen(cluster.visit("site.localhost", path)) for path in expected} == expected
    assert seen(cluster.visit("site.localhost", "/", Range="bytes=1-2")) == (206, "om")
    assert seen(cluster.visit("site.localhost", "/absent", Range="bytes=1-2")) == (404, "sorry")
    head = cluster.visit("SITE.localhost:80", "/", "HEAD")
    assert (head.headers["Content-Length"], head.headers["Content-Type"]) == ("4", "text/html")
    assert cluster.visit("site.localhost", "/", If_None_Match=head.headers["ETag"]).status == 304
    assert cluster.visit("site.localhost", "/index.html", "DELETE").status == 405
    until("the site over TLS", lambda: seen(cluster.visit("site.localhost", "/", node=2)), equals=(200, "home"))
    for _ in range(2):
        cluster.s3().delete_bucket_website(Bucket="site")
    assert error(cluster.s3().get_bucket_website, Bucket="site") == "NoSuchWebsiteConfiguration"
    until("the site to go", lambda: cluster.visit("site.localhost", "/", node=1).status, equals=404)


def test_only_public_objects(cluster):
    cluster.publish(
        "www.example.org", {"open/index.html": "open", "secret": "canary", "error.html": "canary"}, PAGES, "open/*"
    )
    assert seen(cluster.visit("www.example.org", "/open/")) == (200, "open")
    signed = cluster.s3().generate_presigned_url("get_object", {"Bucket": "www.example.org", "Key": "secret"})
    for path in ("/secret", "/secret?" + signed.split("?")[1], "/open/%3Cscript%3E"):
        status, page = seen(cluster.visit("www.example.org", path))
        assert status in (403, 404) and "canary" not in page and "<script>" not in page, page
    assert "&lt;script&gt;" in page
    assert seen(cluster.visit("www.example.org", "/secret"))[0] == seen(cluster.visit("www.example.org", "/absent"))[0]
    assert cluster.visit("nothing.localhost", "/").headers["x-amz-error-code"] == "NoSuchBucket"


def test_routing(cluster):
    rules = [
        {"Condition": {"KeyPrefixEquals": "docs/"}, "Redirect": {"ReplaceKeyPrefixWith": "manual/"}},
        {
            "Condition": {"KeyPrefixEquals": "img/", "HttpErrorCodeReturnedEquals": "404"},
            "Redirect": {"HostName": "cdn.example", "Protocol": "https", "HttpRedirectCode": "307"},
        },
        {
            "Condition": {"HttpErrorCodeReturnedEquals": "404"},
            "Redirect": {"ReplaceKeyWith": "index.html", "HttpRedirectCode": "200"},
        },
    ]
    cluster.publish("app", {"index.html": "app", "img/here": "image"}, PAGES | {"RoutingRules": rules})
    assert cluster.s3().get_bucket_website(Bucket="app")["RoutingRules"] == rules
    expected = {
        "/docs/a%0D%0Ab": (301, "http://app.localhost/manual/a%0D%0Ab"),
        "/img/here": (200, "image"),
        "/img/gone": (307, "https://cdn.example/img/gone"),
        "/users/7": (200, "app"),
    }
    assert {path: seen(cluster.visit("app.localhost", path)) for path in expected} == expected
    put = cluster.s3().put_bucket_website
    assert error(put, Bucket="app", WebsiteConfiguration=PAGES | {"RoutingRules": rules * 17}) == "InvalidRequest"
    path = [{"Redirect": {"ReplaceKeyWith": "/index.html", "HttpRedirectCode": "200"}}]
    assert error(put, Bucket="app", WebsiteConfiguration=PAGES | {"RoutingRules": path}) == "InvalidRequest"
    put(Bucket="app", WebsiteConfiguration={"RedirectAllRequestsTo": {"HostName": "new.example"}})
    assert seen(cluster.visit("app.localhost", "/a?b")) == (301, "http://new.example/a?b")


@pytest.mark.release(part="features")
def test_chromium(cluster):
    def page(bucket, path):
        command = [tool("chromium"), "--headless", "--no-sandbox", "--disable-background-networking", "--dump-dom"]
        command += [
            f"--user-data-dir={cluster.folder}/chromium",
            "--host-resolver-rules=MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND",
        ]
        url = f"http://{bucket}.localhost:{cluster.website_port}{path}"
        return run(*command, url, timeout=60).stdout

    script = "document.body.textContent = 'at ' + location.pathname + ' in ' + getComputedStyle(document.body).color"
    html = f'<link rel="stylesheet" href="/style.css"><body><script>{script}</script>'
    files = {"index.html": html, "docs/index.html": html, "style.css": "body { color: rgb(1, 2, 3) }"}
    fallback = {
        "Condition": {"HttpErrorCodeReturnedEquals": "404", "KeyPrefixEquals": "app/"},
        "Redirect": {"ReplaceKeyWith": "index.html", "HttpRedirectCode": "200"},
    }
    cluster.publish("browsed", files, PAGES | {"RoutingRules": [fallback]})
    cluster.s3().put_object(Bucket="browsed", Key="old", WebsiteRedirectLocation="/docs")
    for path, shown in (("/", "/"), ("/docs", "/docs/"), ("/old", "/docs/"), ("/app/users/7", "/app/users/7")):
        assert f"at {shown} in rgb(1, 2, 3)" in page("browsed", path)
    assert "Key: &lt;img src=x&gt;" in page("browsed", "/%3Cimg%20src=x%3E")
