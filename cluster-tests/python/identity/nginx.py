"""nginx in the foreground."""

from harness.processes import server
from harness.tools import tool


def nginx(cluster, port, text):
    """Runs with `text` as the content of its `http` block, which must listen on `port`."""
    temporary = "".join(
        f"{kind}_temp_path {cluster.folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    )
    config = "daemon off; master_process off; "
    config += f"pid {cluster.folder}/nginx.pid; events {{}} http {{ access_log off; {temporary} {text} }}"
    command = [tool("nginx"), "-e", "stderr", "-c", cluster.file("nginx.conf", config)]
    return server(command, port, cluster.folder / "nginx.log")
