"""The runner reports what really happened: passed, failed, skipped or deferred."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest


def core(command, **keys):
    return {"group": "core", "command": command, **keys}


def is_alive(pid):
    stat = Path(f"/proc/{pid}/stat")
    return stat.exists() and stat.read_text().rpartition(")")[2].split()[0] != "Z"


def test_each_way_to_fail_fails_and_later_commands_still_run(project):
    project.manifest(
        silent=core("true"),
        all_skipped=core("echo '<testcase name=\"a\"><skipped/></testcase>' >$(report_file)"),
        half_silent=core(["check a true", "true"]),
        exit_code=core("check a true; exit 3"),
        hidden=core("check 'a <b> & \"c\"' false || true"),
        garbled=core('check a true; echo "<testsuite" >"$(report_file)"'),
        continues=core(["check a false", "check b true"]),
    )
    output = project.runner("core", code=1)
    assert "failed: silent: true: it ran no test" in output
    assert "failed: half_silent: true: it ran no test" in output
    assert "failed: exit_code: check a true; exit 3: exit code 3" in output
    assert 'failed: hidden: a <b> & "c": exit code 1' in output
    assert "the report is not valid XML" in output
    assert output.endswith("failed 7, skipped 0, deferred 0\n4 passed, 7 failed, 1 skipped\n")


def test_the_summary_quotes_the_error_of_the_command_that_failed(project):
    commands = ["check a echo error: expected", "echo error: a call is lost; check b false"]
    project.manifest(chaos=core(commands))
    assert "failed: chaos: b: exit code 1; error: a call is lost" in project.runner("core", code=1)


def test_a_skipped_suite_gives_its_reason_and_stays_due(project):
    project.manifest(engine={"command": "check a bash -c 'echo no engine starts; exit 77'"})
    project.commit()
    for _ in range(2):
        output = project.runner("due")
        assert "no engine starts" in output.partition("skipped: engine")[2]
        assert output.endswith("\n0 passed, 0 failed, 1 skipped\n")


def test_a_suite_whose_need_is_not_met_is_skipped_without_running(project, tmp_path):
    project.manifest(mysql={"needs": ["micromamba"], "command": "check a touch ran"})
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/python3").symlink_to(os.path.realpath(sys.executable))
    output = project.runner("core", "mysql", PATH=str(tmp_path / "bin"))
    assert "skipped: mysql: it needs micromamba" in output
    assert not (project.root / "ran").exists()


def test_tests_of_node_are_counted_one_by_one(project):
    project.write(
        "a.test.mjs",
        """import test from "node:test";
        test("passes", () => {});
        test("is skipped", { skip: "no browser" }, () => {});
        test("fails", () => { throw new Error("\\x1b[31m<red> \\"quoted\\""); });""",
    )
    project.manifest(node=core("node_tests node --test a.test.mjs"))
    output = project.runner("core", code=1)
    assert "skipped: node: is skipped: no browser" in output
    assert "failed: node: fails: " in output
    assert output.endswith("\n1 passed, 1 failed, 1 skipped\n")


def test_a_timeout_fails_the_suite_and_ends_its_processes(project):
    command = "set -m; sleep 600 & echo $! >pid; wait"
    project.manifest(hangs=core(command, timeout_seconds=3))
    assert "timed out after 3 s" in project.runner("core", code=1)
    assert not is_alive((project.root / "pid").read_text().strip())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupt_ends_the_running_suites(project, number):
    os.mkfifo(project.root / "pid")
    project.manifest(waits=core("sleep 600 & echo $! >pid; wait"))
    with subprocess.Popen(
        ["tests/run.py", "core"], cwd=project.root, env=project.environment
    ) as run:
        pid = (project.root / "pid").read_text().strip()
        run.send_signal(number)
        assert run.wait() == 130
    assert not is_alive(pid)


def test_a_core_suite_cannot_install_a_system_package(project):
    project.manifest(sneaks=core("check a tests/scripts/tools.sh debian bash"))
    assert "a core suite may not use the Debian packages bash" in project.runner("core", code=1)


def test_the_start_of_a_name_selects_a_family_of_suites(project):
    project.manifest(web_a={}, web_b={}, webby={"command": "check c false"})
    assert project.run("make", "test", "TIER=web").endswith("\n2 passed, 0 failed, 0 skipped\n")


def test_make_selects_suites_by_name_and_lists_them_after_a_typo(project):
    project.manifest(a=core("check a true"), b={}, c={"command": "check c false"})
    assert project.run("make", "test").endswith("\n1 passed, 0 failed, 0 skipped\n")
    assert project.run("make", "test", "TIER=a, b").endswith("\n2 passed, 0 failed, 0 skipped\n")
    assert "\n2 passed, 1 failed, 0 skipped\n" in project.run("make", "test-all", code=2)
    assert 'no suite "d". The suites are: a, b, c' in project.run("make", "test", "TIER=d", code=2)


def test_a_file_without_a_suite_and_a_stale_input_path_are_errors(project):
    inputs = [".ci", ".gitignore", "Makefile", "tests"]
    project.manifest(a={"inputs": inputs})
    project.runner("check-inputs")
    project.write("operator/main.rs", "")
    project.manifest(a={"inputs": [*inputs, "renamed"]})
    output = project.runner("check-inputs", code=1)
    assert "operator/main.rs belongs to no suite" in output
    assert "the input path renamed matches no file" in output
