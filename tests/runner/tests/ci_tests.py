"""Tests which heavy suites CI runs, and that its cache affects only how long CI takes."""

import re
import shutil

import pytest


def started(output):
    return re.findall(r"^started +(\w+)$", output, re.MULTILINE)


@pytest.fixture
def project(project):
    for path in ("store/a", "sdk/a"):
        project.write(path, "1")
    project.manifest(
        lint={"group": "verify"},
        unit={"group": "core"},
        store={"inputs": ["store"], "command": 'check it test ! -e "${BROKEN:-none}"'},
        sdk={"inputs": ["sdk"], "expected_seconds": 300},
    )
    project.commit()
    return project


def test_a_suite_is_due_until_it_passes_with_the_same_inputs(project):
    assert started(project.runner("due")) == ["store", "sdk"]
    assert started(project.runner("due")) == []
    project.write("sdk/a", "2")
    assert started(project.runner("due")) == ["sdk"]
    project.write("sdk/a", "1")
    assert started(project.runner("due")) == [], "the earlier pass still counts"
    project.write("store/new", "")
    project.commit()
    assert started(project.runner("due")) == ["store"]


def test_moving_rust_tests_into_a_suite_makes_it_due(project):
    project.manifest(scale={"command": "check it true # cargo_tests scale"})
    manifest = (project.root / "tests/suites.toml").read_text()
    for pattern in ("a::*", "b::*"):
        project.write("tests/suites.toml", f'{manifest}\n[rust_filters]\nscale = ["{pattern}"]')
        assert started(project.runner("due")) == ["scale"]


def test_a_failure_revokes_the_pass(project):
    project.runner("due")
    project.runner("core", "store", BROKEN="Makefile", code=1)
    assert started(project.runner("due")) == ["store"]


def test_a_shortened_run_does_not_count_for_the_full_one(project):
    project.runner("due", CALLBOARD_CHAOS_MINUTES="0.1")
    # The order depends on which suite finished first in the shortened run.
    assert sorted(started(project.runner("due"))) == ["sdk", "store"]


def test_a_suite_with_a_damaged_record_is_listed_as_overdue_and_runs_first(project):
    project.runner("due")
    project.write("sdk/a", "2")
    project.commit()
    (project.cache / "passes/store.json").write_text('[{"input_hash"')
    output = project.runner("due")
    assert "Overdue, not passed for three days: store" in output
    assert started(output) == ["store", "sdk"]


def test_a_suite_that_would_end_after_minute_70_is_deferred_and_stays_due(project):
    output = project.runner("due", "--elapsed", str(67 * 60))
    assert started(output) == ["store"]
    assert "deferred: sdk: it takes about 300 s" in output
    assert output.endswith("deferred 1\n1 passed, 0 failed, 0 skipped\n")
    assert started(project.runner("due")) == ["sdk"]


def test_a_fresh_clone_reuses_the_cache_and_rewrites_only_changed_files(project):
    output = project.run("bash", ".ci/run")
    assert started(output) == ["lint", "unit", "store", "sdk"]
    assert output.endswith("\n4 passed, 0 failed, 0 skipped\n")
    checkout = project.cache / "checkout"
    written = (checkout / "store/a").stat().st_mtime_ns
    (checkout / "target/compiled").touch()
    (checkout / "sdk/left-over").touch()

    project.run("git", "clone", "--quiet", ".", "../other clone")
    project.root = project.root.with_name("other clone")
    project.write("sdk/uncommitted", "")
    (project.root / "sdk/a").unlink()
    assert started(project.run("bash", ".ci/run")) == ["lint", "unit", "sdk"]
    assert (checkout / "store/a").stat().st_mtime_ns == written
    assert (checkout / "target/compiled").exists()
    assert [path.name for path in (checkout / "sdk").iterdir()] == ["uncommitted"]

    shutil.rmtree(checkout / ".git/objects")
    assert started(project.run("bash", ".ci/run")) == ["lint", "unit"]
    assert (checkout / "target/compiled").exists()


def test_ci_fails_if_any_part_fails_or_writes_no_results(project):
    output = project.run("bash", ".ci/run", BROKEN="Makefile", code=1)
    assert output.endswith("\n3 passed, 1 failed, 0 skipped\n")
    project.write("Makefile", "verify:\n\ttests/run.py verify\ntest:\n\ttrue\n")
    assert "failed: core: the run ended without" in project.run("bash", ".ci/run", code=1)


def test_ci_does_not_delete_a_folder_that_it_did_not_create(project):
    (project.cache / "checkout").mkdir(parents=True)
    (project.cache / "checkout/mine").touch()
    assert "was not created by CI" in project.run("bash", ".ci/run", code=2)
    assert (project.cache / "checkout/mine").exists()
