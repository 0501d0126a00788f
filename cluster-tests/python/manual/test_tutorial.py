"""Runs the tutorial as written, in an empty home directory and with a network of its own, where port 9000 is free."""

import os
import re

import pytest
from harness import ROOT
from harness.processes import run, watch_log
from harness.tools import tool

# A block of commands, and the text up to the next one.
STEP = re.compile(r"```sh\n(.*?)```(.*?)(?=```sh\n|\Z)", re.DOTALL)
SECONDS_MAX = 300

# `set -m` gives each store a process group, as a terminal does.
BEGINNING = """\
set -em -o pipefail
ctrl_c() { kill -INT -- "-$store"; wait "$store"; }
"""
FIRST_TERMINAL = """\
[ -z "$store" ] || ctrl_c
: >{output}
(cd; [ -z "$store" ] || cd ashlar-tutorial; {commands}) >{output} 2>&1 &
store=$!
until grep -q 'Ashlar is up' {output}; do kill -0 "$store"; sleep 0.1; done
"""
SECOND_TERMINAL = "{{ {commands}}} >{output} 2>&1\n"


@pytest.mark.release(part="clients")
def test_the_tutorial_works_as_written(ashlar, folder):
    tool("aws")
    (folder / "bin").mkdir()
    (folder / "bin/ashlar").symlink_to(ashlar)
    steps = STEP.findall((ROOT / "docs/operations/tutorial.md").read_text())
    script, expected = BEGINNING, {}
    for number, (commands, text) in enumerate(steps):
        output = folder / f"step-{number}.log"
        watch_log(output)
        terminal = FIRST_TERMINAL if "\nashlar dev" in commands else SECOND_TERMINAL
        script += terminal.format(commands=commands, output=output)
        expected[output] = "".join(re.findall(r"```text\n(.*?)```", text, re.DOTALL)).splitlines()
    assert any(expected.values())

    isolated = [tool("bwrap"), "--dev-bind", "/", "/", "--unshare-net", "--unshare-pid", "--die-with-parent"]
    variables = {"HOME": str(folder), "PATH": f"{folder}/bin:{os.environ['PATH']}", "AWS_EC2_METADATA_DISABLED": "true"}
    run(*isolated, "bash", "-c", script + "ctrl_c\n", cwd=folder, env=variables, timeout=SECONDS_MAX)
    for output, lines in expected.items():
        assert [line for line in lines if line not in output.read_text()] == [], output.name
