"""Static websites, by plain HTTP requests. The third node serves them over TLS."""

import urllib3
from logins import certificate
from world import World, error, policy, until

PAGES = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "error.html"}}


class WorldWithWebsites(World):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        launch = self.cluster.launch

        def launch_with_website(folder):
            config, number = folder / "node.toml", int(folder.name)
            lines = [f'website_listen = "127.0.0.1:{self.port + 10 + number}"', 'website.domain = "localhost"']
            if number == 2:
                chain, key = certificate(self.folder)
                lines += [f'website.tls_cert = "{chain}"', f'website.tls_key = "{key}"']
            if "website" not in config.read_text():
                config.write_text(config.read_text() + "\n".join(lines) + "\n")
            return launch(folder)

        self.cluster.launch = launch_with_website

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
            pool = urllib3.HTTPSConnectionPool("127.0.0.1", self.port + 12, ca_certs=certificate(self.folder)[0])
        else:
            pool = urllib3.HTTPConnectionPool("127.0.0.1", self.port + 10 + node)
        headers = {"Host": host} | {name.replace("_", "-"): value for name, value in headers.items()}
        with pool:
            return pool.urlopen(method, path, headers=headers, retries=False, redirect=False)


def seen(answer):
    return answer.status, answer.headers.get("Location") or answer.data.decode()


def pages(world):
    files = {"index.html": "home", "a b/index.html": "inner", "error.html": "sorry", "/evil.example/index.html": "x"}
    world.publish("site", files, PAGES)
    for key, to in (("old", "/a b/"), ("away", "//evil.example/")):
        world.s3().put_object(Bucket="site", Key=key, WebsiteRedirectLocation=to)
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
    assert {path: seen(world.visit("site.localhost", path)) for path in expected} == expected
    assert seen(world.visit("site.localhost", "/", Range="bytes=1-2")) == (206, "om")
    assert seen(world.visit("site.localhost", "/absent", Range="bytes=1-2")) == (404, "sorry")
    head = world.visit("SITE.localhost:80", "/", "HEAD")
    assert (head.headers["Content-Length"], head.headers["Content-Type"]) == ("4", "text/html")
    assert world.visit("site.localhost", "/", If_None_Match=head.headers["ETag"]).status == 304
    assert world.visit("site.localhost", "/index.html", "DELETE").status == 405
    until("the site over TLS", lambda: seen(world.visit("site.localhost", "/", node=2)) == (200, "home"))
    for _ in range(2):
        world.s3().delete_bucket_website(Bucket="site")
    assert error(world.s3().get_bucket_website, Bucket="site") == "NoSuchWebsiteConfiguration"
    until("the site to go", lambda: world.visit("site.localhost", "/", node=1).status == 404)


def only_public_objects(world):
    world.publish(
        "www.example.org", {"open/index.html": "open", "secret": "canary", "error.html": "canary"}, PAGES, "open/*"
    )
    assert seen(world.visit("www.example.org", "/open/")) == (200, "open")
    signed = world.s3().generate_presigned_url("get_object", {"Bucket": "www.example.org", "Key": "secret"})
    for path in ("/secret", "/secret?" + signed.split("?")[1], "/open/%3Cscript%3E"):
        status, page = seen(world.visit("www.example.org", path))
        assert status in (403, 404) and "canary" not in page and "<script>" not in page, page
    assert "&lt;script&gt;" in page
    assert seen(world.visit("www.example.org", "/secret"))[0] == seen(world.visit("www.example.org", "/absent"))[0]
    assert world.visit("nothing.localhost", "/").headers["x-amz-error-code"] == "NoSuchBucket"


def routing(world):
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
    world.publish("app", {"index.html": "app", "img/here": "image"}, PAGES | {"RoutingRules": rules})
    assert world.s3().get_bucket_website(Bucket="app")["RoutingRules"] == rules
    expected = {
        "/docs/a%0D%0Ab": (301, "http://app.localhost/manual/a%0D%0Ab"),
        "/img/here": (200, "image"),
        "/img/gone": (307, "https://cdn.example/img/gone"),
        "/users/7": (200, "app"),
    }
    assert {path: seen(world.visit("app.localhost", path)) for path in expected} == expected
    put = world.s3().put_bucket_website
    assert error(put, Bucket="app", WebsiteConfiguration=PAGES | {"RoutingRules": rules * 17}) == "InvalidRequest"
    path = [{"Redirect": {"ReplaceKeyWith": "/index.html", "HttpRedirectCode": "200"}}]
    assert error(put, Bucket="app", WebsiteConfiguration=PAGES | {"RoutingRules": path}) == "InvalidRequest"
    put(Bucket="app", WebsiteConfiguration={"RedirectAllRequestsTo": {"HostName": "new.example"}})
    assert seen(world.visit("app.localhost", "/a?b")) == (301, "http://new.example/a?b")


PARTS = [pages, only_public_objects, routing]
