"""Chooses the drives of a host from `ashlar_drives` and `ashlar_drive_filter`."""

import fnmatch
import json
import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

Table = Mapping[str, Any]

CRITERIA = {"min_size", "max_size", "model"}
# lsblk calls these disks, but they are memory or on another machine.
VIRTUAL = re.compile(r"/dev/(zram|ram|zd|nbd|rbd|drbd)\d")


def parse_size(size: object) -> float:
    """With the units of node.toml: TB is decimal, TiB and T are binary."""
    found = re.fullmatch(r"(\d+(?:\.\d+)?) *([KMGTP])(IB|B|)", str(size).strip().upper())
    if not found:
        raise ValueError(f"in `ashlar_drive_filter`, {size!r} is not a size such as 3.84 TB")
    number, prefix, suffix = found.groups()
    return float(number) * float((1000 if suffix == "B" else 1024) ** ("KMGTP".index(prefix) + 1))


def parse_disks(output: str) -> list[Table]:
    """Reads the output of disks.sh. Gives each disk the `fstype`, `label` and `uuid` of its first signature."""
    lsblk, *lines = output.splitlines()
    probed = {name: json.loads(rest.strip() or "{}") for name, _, rest in (line.partition(" ") for line in lines)}
    disks: list[Table] = []
    for disk in json.loads(lsblk)["blockdevices"]:
        first = (probed.get(disk["name"], {}).get("signatures") or [{}])[0]
        content = {"fstype": first.get("type"), "label": first.get("label"), "uuid": first.get("uuid")}
        if disk["type"] == "disk":
            disks.append({**disk, **content, "readable": disk["name"] in probed})
    return disks


def obstacle(disk: Table, wanted: Table) -> str:
    """The reason why the disk must not be formatted, or an empty string."""
    model = (disk["model"] or "").strip().lower()
    reasons = [
        (not disk["readable"], "cannot be read"),
        (disk.get("children"), "has partitions or volumes"),
        (disk["label"] == "ashlar", "is an Ashlar drive that /etc/fstab does not list, perhaps of another cluster"),
        (disk["fstype"] or disk["mountpoint"], f"holds {disk['fstype'] or 'a mounted file system'}"),
        (disk["ro"] or disk["rm"] or disk["tran"] == "usb", "is read-only or removable"),
        (VIRTUAL.match(disk["name"]) or disk["tran"] in ("iscsi", "fc"), "is not a local disk"),
        (disk["size"] < parse_size(wanted.get("min_size", "1 MB")), "is too small"),
        ("max_size" in wanted and disk["size"] > parse_size(wanted["max_size"]), "is too large"),
        (not fnmatch.fnmatchcase(model, " ".join(str(wanted.get("model", "*")).lower().split())), "is another model"),
    ]
    return next((reason for applies, reason in reasons if applies), "")


def new_mount(disk: Table, mounts_dir: str, taken: set[str]) -> str:
    """Named after the serial number, which the namespaces of an NVMe drive share."""
    name = re.sub(r"[^A-Za-z0-9_-]", "_", (disk["serial"] or "").strip() or posixpath.basename(disk["name"]))
    mount, number = f"{mounts_dir}/{name}", 1
    while mount in taken:
        number += 1
        mount = f"{mounts_dir}/{name}-{number}"
    return mount


def listed_drives(drives: Sequence[Table], mounts_dir: str) -> list[Table]:
    """Gives each device its mount point and its drive directory."""

    def complete(drive: Table) -> Table:
        mount = f"{mounts_dir}/{posixpath.basename(drive['device'])}"
        return {**drive, "mount": mount, "path": f"{mount}/ashlar"}

    return [complete(drive) if "device" in drive else drive for drive in drives]


def filtered_drives(
    wanted: Table, disks: str, fstab: str, listed: Sequence[str], mounts_dir: str, take_blank: bool
) -> Table:
    """Returns `drives`, a `preview` line for each disk, and the mount points whose disk is `missing`.

    The filter leaves the `listed` devices and mount points alone. A drive in use stays, whatever the filter says.
    """
    if not isinstance(wanted, Mapping) or set(wanted) - CRITERIA - {"capacity"} or not CRITERIA & set(wanted):
        raise ValueError(f"`ashlar_drive_filter` needs min_size, max_size or model, and may have capacity: {wanted}")
    own = dict(re.findall(rf"(?m)^UUID=(\S+)\s+({re.escape(mounts_dir)}/\S+)\s.*before=ashlar\.service", fstab))
    devices: dict[str, str] = {mount: "" for mount in own.values() if mount not in listed}
    preview = []
    for disk in parse_disks(disks):
        if disk["name"] in listed:
            verdict = "listed in the inventory"
        elif disk["uuid"] in own:
            devices[own[disk["uuid"]]] = disk["name"]
            verdict = f"in use at {own[disk['uuid']]}"
        elif reason := obstacle(disk, wanted):
            verdict = f"skipped: it {reason}"
        elif take_blank:
            mount = new_mount(disk, mounts_dir, {*devices, *listed})
            devices[mount] = disk["name"]
            verdict = f"blank, will be FORMATTED and mounted at {mount}"
        else:
            verdict = "blank; use it with add-drive.yml or replace-drive.yml"
        preview.append(
            f"{disk['name']} ({(disk['model'] or 'no model').strip()}, {disk['size'] / 1e9:.0f} GB): {verdict}"
        )
    limit = {"capacity": wanted["capacity"]} if "capacity" in wanted else {}
    drives = [{"device": name, "mount": at, "path": f"{at}/ashlar", **limit} for at, name in devices.items() if name]
    return {"drives": drives, "preview": preview, "missing": [mount for mount, name in devices.items() if not name]}


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"ashlar_listed_drives": listed_drives, "ashlar_filtered_drives": filtered_drives}
