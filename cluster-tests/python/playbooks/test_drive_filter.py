"""The drive filter, on disks.txt.

That is lsblk and wipefs output recorded from disk images, with names and hardware columns edited to resemble a server.
nvme5n1 has no wipefs line, like a disk that cannot be read.
"""

import re
import runpy
from pathlib import Path

import pytest

from harness import ROOT

HERE = Path(__file__).parent
PLUGIN = runpy.run_path(str(ROOT / "ansible/roles/ashlar/filter_plugins/ashlar_drives.py"))
OPTIONS = "xfs noatime,nofail,x-systemd.before=ashlar.service 0 0"
FSTAB = f"UUID=11111111-1111-1111-1111-111111111111 /srv/ashlar/old-name {OPTIONS}\n"


def choose(wanted, fstab=FSTAB, listed=(), take_blank=True):
    return PLUGIN["filtered_drives"](wanted, (HERE / "disks.txt").read_text(), fstab, listed, "/srv/ashlar", take_blank)


def devices(*arguments, **options):
    return [drive["device"].removeprefix("/dev/") for drive in choose(*arguments, **options)["drives"]]


def test_the_widest_filter_takes_only_blank_and_own_disks():
    assert devices({"model": "*"}) == ["nvme2n1", "nvme0n1", "nvme1n1", "nvme1n2"]


def test_size_and_model_narrow_it_but_never_drop_a_drive_in_use():
    assert devices({"min_size": "3.84 TB"}) == ["nvme2n1", "nvme1n1", "nvme1n2"]
    assert devices({"min_size": "3.84TiB"}) == ["nvme2n1"]
    assert devices({"max_size": "1t"}) == ["nvme2n1", "nvme0n1"]
    assert devices({"model": "micron*"}) == ["nvme2n1", "nvme0n1"]


def test_listed_devices_and_spares_of_a_joined_node_are_left_alone():
    assert devices({"max_size": "1 TB"}, listed=["/dev/nvme0n1"]) == ["nvme2n1"]
    assert devices({"model": "*"}, take_blank=False) == ["nvme2n1"]


def test_mount_points_are_kept_and_never_shared():
    chosen = choose({"min_size": "1 TB"}, FSTAB + f"UUID=dead /srv/ashlar/S1 {OPTIONS}\n")
    assert [Path(drive["mount"]).name for drive in chosen["drives"]] == ["old-name", "S1-2", "S1-3"]
    assert chosen["missing"] == ["/srv/ashlar/S1"]


def test_the_preview_names_a_drive_of_another_cluster():
    preview = "\n".join(choose({"model": "*"})["preview"])
    assert re.search(r"nvme3n1 \(.*, 3841 GB\): skipped.*another cluster", preview)


@pytest.mark.parametrize(
    "wanted",
    [{"model": "*", "minsize": "1 TB"}, {"capacity": "1 TB"}, {"min_size": 3}, {"max_size": "3,8 TB"}, "*"],
    ids=str,
)
def test_a_mistyped_filter_takes_nothing(wanted):
    with pytest.raises(ValueError, match="ashlar_drive_filter"):
        choose(wanted)
