"""A proxy in front of a store that can refuse requests, hold them back, and lose their replies."""

import contextlib
import http.client
import http.server
import threading


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append((self.command, self.path))
        status = self.server.before(self.command, self.path, body)
        headers, data = [("Content-Length", "0")], b""
        if status is None:
            with contextlib.closing(http.client.HTTPConnection(self.server.target)) as store:
                store.request(self.command, self.path, body or None, dict(self.headers))
                reply = store.getresponse()
                status, data = reply.status, reply.read()
            dropped = ("server", "transfer-encoding", "content-length", "connection")
            headers = [header for header in reply.getheaders() if header[0].lower() not in dropped]
            headers.append(("Content-Length", reply.getheader("Content-Length", str(len(data)))))
        if changed := self.server.rewrites(self.path, status, data):
            status, data = changed
            headers[-1] = ("Content-Length", str(len(data)))
        if self.server.loses(self.command, self.path):
            self.close_connection = True
            return
        self.send_response_only(status)
        for header in headers:
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = answer


class Relay(http.server.ThreadingHTTPServer):
    """Tests replace `before`, which may return a status, `rewrites` (a status and a body), and `loses`."""

    request_queue_size = 128

    def __init__(self, url):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target, self.url, self.seen = url.removeprefix("http://"), f"http://127.0.0.1:{self.server_port}", []
        self.before = self.rewrites = self.loses = lambda *_: None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
