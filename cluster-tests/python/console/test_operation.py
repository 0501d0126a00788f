"""What clients are doing, the plots, and an outage."""

import re

import pytest
from botocore.exceptions import ClientError

from harness.s3 import keys_of
from harness.wait import until

pytestmark = pytest.mark.release(part="console")


def test_a_denied_request_is_traced_and_explained(cluster):
    cluster.bucket("closed")
    stranger = cluster.s3(keys_of(cluster.cli("user", "create", "stranger")), node=1)

    def page_after_a_request():
        stranger.list_buckets()
        with pytest.raises(ClientError):
            stranger.get_object(Bucket="closed", Key="<b>")
        return ann.page.inner_text("main")

    with cluster.person() as ann:
        ann.follow("Activity")
        until("the user among the busiest", page_after_a_request, accept=lambda text: "stranger" in text)
        ann.inspect("top")
        ann.follow("Live trace")
        ann.submit("Trace", {"User": "stranger", "Status": "403"}, sees="Tracing")
        until("the request", page_after_a_request, accept=lambda text: "GetObject closed/<b>" in text)
        ann.press("Pause")
        ann.inspect("trace")
        ann.follow("403 AccessDenied")
        ann.inspect("request")
        ann.follow("Check the user's policies")
        ann.submit("Explain", sees="Denied")


def test_plots_have_ranges_and_values(cluster):
    with cluster.person() as ann:
        ann.follow("5 minutes")
        plot = ann.page.locator(".plot").first
        ann.reach(plot)
        ann.page.keyboard.press("ArrowLeft")
        assert re.fullmatch(r"\d\d:\d\d:\d0 UTC", plot.locator(".legend small").inner_text())
        ann.page.keyboard.press("Shift+Tab")
        assert plot.locator(".legend small").inner_text() == "now"
        plot.hover()
        assert plot.locator(".legend small").inner_text().endswith(" UTC")
        ann.press("Switch light and dark")
        ann.follow("Buckets")
        assert ann.page.evaluate("getComputedStyle(document.body).backgroundColor") == "rgb(16, 20, 26)"
