"""Signed S3 requests with curl. An unexpected status or length ends the race."""

import base64
import contextlib
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.parse import quote

# Further clients share these processes, because starting one costs as much as many small requests.
PROCESSES_MAX = 4
COMMAND = ["curl", "--disable", "--no-progress-meter", "--noproxy", "*", "--max-time", "300", "--config", "-"]


def region() -> str:
    return os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION") or "us-east-1"


def config(options: list[tuple[str, str]]) -> str:
    """The standard input of curl, which keeps the secret key out of its command line."""
    signing = [
        ("aws-sigv4", f"aws:amz:{region()}:s3"),
        ("user", f"{os.environ['AWS_ACCESS_KEY_ID']}:{os.environ['AWS_SECRET_ACCESS_KEY']}"),
        ("header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"),
    ]
    if token := os.environ.get("AWS_SESSION_TOKEN"):
        signing.append(("header", f"x-amz-security-token: {token}"))
    if authority := os.environ.get("AWS_CA_BUNDLE"):
        signing.append(("cacert", authority))
    return "".join(f"{name} = {json.dumps(value, ensure_ascii=False)}\n" for name, value in signing + options)


def request(method: str, url: str, *words: str) -> str:
    """The body of a successful response."""
    command = [*COMMAND, "--request", method, "--write-out", "%{http_code}", *words, url]
    done = subprocess.run(command, input=config([]), capture_output=True, text=True, check=False)
    body, status = done.stdout[:-3], done.stdout[-3:]
    # DeleteObjects reports its errors with status 200.
    if done.returncode != 0 or status not in ("200", "204") or "<Error>" in body:
        sys.exit(f"{method} {url}: {done.stderr.strip() or f'status {status}'} {body[:500]}")
    return body


def delete_objects(bucket: str) -> None:
    """Empties the bucket at this URL."""
    marker = ""
    while keys := re.findall("<Key>(.*?)</Key>", request("GET", f"{bucket}?marker={marker}&max-keys=1000")):
        objects = "".join(f"<Object><Key>{key}</Key></Object>" for key in keys)
        body = f"<Delete><Quiet>true</Quiet>{objects}</Delete>"
        digest = base64.b64encode(hashlib.md5(body.encode()).digest()).decode()
        headers = ["--header", f"content-md5: {digest}", "--header", "content-type: application/xml"]
        request("POST", f"{bucket}?delete=", *headers, "--data-binary", body)
        marker = quote(keys[-1], safe="")


def transfer(urls: list[str], object_bytes: int, clients: int, upload: Path | None = None) -> list[float]:
    """Reads each URL once, or uploads a file to each. Returns the sorted latencies in milliseconds."""
    processes = min(clients, PROCESSES_MAX, len(urls))
    figures = "%{url} %{http_code} %{time_total} " + ("%{size_upload}\n" if upload else "%{size_download}\n")
    command = [*COMMAND, "--http1.1", "--fail-early", "--write-out", figures]
    if clients > processes:
        command += ["--parallel", "--parallel-immediate", "--parallel-max", str(clients // processes)]
    each = [("output", os.devnull), *([("upload-file", str(upload))] if upload else [])]
    lines: list[str] = []
    with contextlib.ExitStack() as stack:
        running = []
        for number in range(processes):
            given = stack.enter_context(tempfile.TemporaryFile("w+"))
            output = stack.enter_context(tempfile.TemporaryFile("w+"))
            given.write(config([option for url in urls[number::processes] for option in [("url", url), *each]]))
            given.seek(0)
            process = stack.enter_context(subprocess.Popen(command, stdin=given, stdout=output))
            stack.callback(process.kill)
            running.append((process, output))
        for process, output in running:
            if process.wait() != 0:
                sys.exit(f"curl failed with exit code {process.returncode}")
            output.seek(0)
            lines += output
    if len(lines) != len(urls):
        sys.exit(f"curl made {len(lines)} of {len(urls)} requests")
    latencies = []
    for url, status, seconds, found in map(str.split, lines):
        if (status, int(found)) != ("200", object_bytes):
            sys.exit(f"{url}: status {status} with {found} bytes, expected 200 with {object_bytes}")
        latencies.append(float(seconds) * 1000)
    return sorted(latencies)
