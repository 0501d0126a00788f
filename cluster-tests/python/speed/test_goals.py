"""A missed goal is only reported; a broken bound fails."""

import math
import os
import sys

import pytest
from bench.goals import Figure
from harness import ROOT
from harness.processes import run


@pytest.mark.parametrize(
    ("figure", "line"),
    [
        (Figure("a", 0.8, ">=", 0.8, bound=0.59), "ratio a 0.800 goal >=0.8 met bound >=0.59 held"),
        (Figure("a", 0.59, ">=", 0.8, bound=0.59), "ratio a 0.590 goal >=0.8 missed bound >=0.59 held"),
        (Figure("a", 0.58, ">=", 0.8, bound=0.59), "ratio a 0.580 goal >=0.8 missed bound >=0.59 broken"),
        (Figure("a", 1.5, "<=", 1.5), "ratio a 1.500 goal <=1.5 met bound <=1.5 held"),
        (Figure("a", 1.6, "<=", 1.5), "ratio a 1.600 goal <=1.5 missed bound <=1.5 broken"),
        (Figure("a", 1, "<=", 2, bound=0), "ratio a 1.000 goal <=2 met bound <=0 broken"),
        (Figure("a", 100, "<", 100, bound=384), "ratio a 100.000 goal <100 missed bound <384 held"),
        (Figure("a", math.nan, ">=", 1), "ratio a nan goal >=1 missed bound >=1 broken"),
    ],
)
def test_a_line_has_both_verdicts(figure, line):
    assert figure.line() == line
    assert figure.holds() == line.endswith("held")


MEASURING_TESTS = """
from bench.goals import Figure

def test_broken(check_figures):
    check_figures(Figure("broken", 4, "<=", 1, bound=3), Figure("later", 1, "<=", 1))

def test_missed(check_figures):
    check_figures(Figure("missed", 2, "<=", 1, bound=3))
"""


def test_every_figure_is_printed_once_and_only_a_broken_bound_fails(folder):
    (folder / "test_measuring.py").write_text(MEASURING_TESTS)
    environment = os.environ | {"PYTHONPATH": f"{ROOT}:{ROOT}/cluster-tests/python"}
    output = run(sys.executable, "-m", "pytest", "-p", "conftest", check=False, cwd=folder, env=environment).stdout
    lines = output.splitlines()
    assert [line for line in lines if line.startswith("ratio ")] == [
        "ratio broken 4.000 goal <=1 missed bound <=3 broken",
        "ratio later 1.000 goal <=1 met bound <=1 held",
        "ratio missed 2.000 goal <=1 missed bound <=3 held",
    ], output
    assert [line.split()[1] for line in lines if line.startswith("FAILED ")] == ["test_measuring.py::test_broken"]
