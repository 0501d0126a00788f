"""HAProxy closes the connections to a node that it has marked down, as the role and the manual configure it."""

import os
import re
import signal
from http.client import HTTPConnection

import jinja2
import pytest

from harness import ROOT
from harness.processes import server
from harness.tools import tool


def of_role(port, node_port):
    template = jinja2.Template(
        (ROOT / "ansible/roles/ashlar/templates/haproxy.cfg.j2").read_text().replace(' | split(":") | last', ""),
        trim_blocks=True,
    )
    text = template.render(
        groups={"ashlar": ["n1"]},
        hostvars={"n1": {"ashlar_address": "127.0.0.1", "ashlar_s3_listen": node_port}},
        ashlar_virtual_address="127.0.0.1",
        ashlar_virtual_port=port,
    )
    return re.sub(r"(?m)^ +(log|user|group|maxconn) .*| transparent", "", text) + "\n"


def of_manual(port, node_port):
    text = re.search(r"```haproxy\n([^`]*)", (ROOT / "docs/operations/proxies.md").read_text())[1]
    text = re.sub(r"bind .*", f"bind 127.0.0.1:{port}", re.sub(r".*n[23]\.example.*\n", "", text))
    return text.replace("n1.example.net:9000", f"127.0.0.1:{node_port}")


@pytest.mark.parametrize("configuration", [of_role, of_manual])
def test_a_request_to_a_frozen_node_ends(new_cluster, configuration):
    cluster = new_cluster(nodes=1, drives=4)
    port, node = cluster.free_ports(), cluster.nodes[0].process
    text = configuration(port, cluster.url().rpartition(":")[2])
    text = re.sub(r" send-proxy\S*", "", text).replace("inter 2s", "inter 1s")
    with server([tool("haproxy"), "-db", "-f", cluster.file("haproxy.cfg", text)], port, cluster.folder / "proxy.log"):
        connection = HTTPConnection("127.0.0.1", port, timeout=20)
        connection.request("GET", "/-/health/live")
        assert b"status" in connection.getresponse().read()
        node.send_signal(signal.SIGSTOP)
        try:
            os.waitpid(node.pid, os.WUNTRACED)
            connection.request("GET", "/-/health/live")
            with pytest.raises(ConnectionError):
                connection.getresponse()
        finally:
            node.send_signal(signal.SIGCONT)
            connection.close()
