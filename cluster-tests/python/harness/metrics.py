"""A node's metrics, and what the kernel reports about its process."""

import re
import time
import urllib.request
from pathlib import Path


def metric(url, name, label=""):
    """The sum of the series with this name whose labels contain the text `label`."""
    with urllib.request.urlopen(url, timeout=60) as response:
        series = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", response.read().decode(), re.MULTILINE)
    return sum(float(value) for labels, value in series if label in labels)


def server_errors(url):
    """How many S3 requests got a 5xx response."""
    return metric(url, "s3_requests_total", 'status="5')


def memory_mib(process, field):
    """A field of /proc/PID/status: `VmHWM` is the peak with mapped files, `RssAnon` the current use without them."""
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(re.search(rf"^{field}:\s+(\d+) kB$", status, re.MULTILINE)[1]) / 1024


def cpu_seconds(*processes):
    # Linux has a clock for the CPU time of each process; see clock_getcpuclockid(3).
    return sum(time.clock_gettime(~process.pid << 3 | 2) for process in processes)
