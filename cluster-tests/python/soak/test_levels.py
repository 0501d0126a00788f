"""The soak's judgement of a series of samples."""

import random

import pytest

from soak.levels import levels_off

TIMES = range(120)
LEVEL = {
    "constant": [200 for _ in TIMES],
    "a cache that fills early": [min(100 + 10 * time, 500) for time in TIMES],
    "a log that is purged": [200 + 20 * (time % 10) for time in TIMES],
    "a peak at the end": [900 if time > 110 else 200 for time in TIMES],
    "noise": [random.Random(time).uniform(150, 250) for time in TIMES],
    "one more step": [10 if time < 80 else 26 for time in TIMES],
    "falling": [500 - time for time in TIMES],
}
RISING = {
    "a steady leak": [200 + 2 * time for time in TIMES],
    "a leak that begins late": [200 + 5 * max(0, time - 80) for time in TIMES],
    "a leak under a log that is purged": [200 + 20 * (time % 10) + 3 * time for time in TIMES],
    "a leak after a peak in the warm-up": [2000 if time < 30 else 200 + 2 * time for time in TIMES],
    "two files for each fault": [50 + 2 * (time // 3) for time in TIMES],
}


@pytest.mark.parametrize("name", LEVEL)
def test_a_level_series_passes(name):
    assert levels_off("series", LEVEL[name], 16).holds()


@pytest.mark.parametrize("name", RISING)
def test_a_rising_series_fails(name):
    assert not levels_off("series", RISING[name], 16).holds()


def test_a_short_series_is_not_judged():
    with pytest.raises(AssertionError, match="too few samples"):
        levels_off("series", [200] * 11, 16)
