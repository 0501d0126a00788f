"""What a program without any S3 library does with the URLs and forms that others have signed for it."""

from __future__ import annotations

import http.client
import ssl
import urllib.parse
import uuid
from collections.abc import Mapping

SECONDS = 60


def get(url: str) -> bytes:
    return _ask("GET", url)


def put(url: str, content: bytes) -> None:
    """Sends no Content-Type: Signature Version 2 signs that header, even if it is absent."""
    _ask("PUT", url, content)


def post(url: str, fields: Mapping[str, str], content: bytes) -> None:
    """As a browser sends it: a file after the fields."""
    parts = [f'name="{name}"\r\n\r\n{value}'.encode() for name, value in fields.items()]
    parts.append(b'name="file"; filename="a file"\r\n\r\n' + content)
    boundary = uuid.uuid4().hex
    start = f"--{boundary}\r\nContent-Disposition: form-data; ".encode()
    body = b"".join(start + part + b"\r\n" for part in parts) + f"--{boundary}--\r\n".encode()
    _ask("POST", url, body, {"Content-Type": f"multipart/form-data; boundary={boundary}"})


def _ask(method: str, url: str, body: bytes | None = None, headers: Mapping[str, str] | None = None) -> bytes:
    scheme, host, *target = urllib.parse.urlsplit(url)
    if scheme == "https":
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            host, timeout=SECONDS, context=ssl.create_default_context()
        )
    else:
        connection = http.client.HTTPConnection(host, timeout=SECONDS)
    try:
        connection.request(method, urllib.parse.urlunsplit(("", "", *target)), body, headers or {})
        answer = connection.getresponse()
        content = answer.read()
    finally:
        connection.close()
    if answer.status >= 300:
        raise OSError(f"{answer.status} to {method} {url}: {content.decode(errors='replace')}")
    return content
