"""Waiting for a condition."""

import time

import pytest

_UNSET = object()


def until(what, look, seconds=30, *, equals=_UNSET, accept=bool, interval=0.05):
    """Calls `look` until its value is true, or `equals` the given one, or passes `accept`. Returns that value.

    A failure shows the last value, so let `look` return the value itself, and not the result of a comparison.
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + seconds
    while True:
        value = look()
        if accept(value) if equals is _UNSET else value == equals:
            return value
        if time.monotonic() > deadline:
            expected = "" if equals is _UNSET else f"\nexpected: {equals!r}"
            pytest.fail(f"not within {seconds:.0f} s: {what}{expected}\nlast value: {value!r}")
        time.sleep(interval)
