"""The pure parts: the manifest's rules, the order of suites, and Rust test filters."""

import pytest
from runner import cargo_tests, manifest
from runner.passes import Pass
from runner.results import Status
from runner.scheduler import Budget, Scheduler
from runner.selection import REPEAT_AFTER_SECONDS, Candidate, select

SUITE = """
calibration_seconds = 1
[suites.a]
group = "core"
description = "a"
command = "cargo_tests unit"
inputs = ["a"]
expected_seconds = 1
timeout_seconds = 2
"""
FILTERS = {"databases": ["*::postgres::*"], "unit": ["*"]}
TESTS = ["it/store::postgres::commits", "it/store::sqlite::commits"]
LIBTEST_OUTPUT = """
running 3 tests
test a ... a child process wrote this
ok
test b ... ignored, takes minutes
test c ... FAILED

failures:

---- c stdout ----
thread 'c' (7) panicked at src/lib.rs:1:1:
a is not b

failures:
    c

test result: FAILED. 1 passed; 1 failed; 1 ignored; 0 measured; 0 filtered out
"""


def job(name, group="heavy", **keys):
    return manifest.Job(name, group, ("true",), 1, 2, **keys)


def startable(scheduler, now=0):
    return list(iter(lambda: scheduler.next(now), None))


@pytest.mark.parametrize(
    ("addition", "message"),
    [
        ("timeout = 3", "unknown keys: timeout"),
        ('needs = ["root"]', "must be heavy"),
        ('packages = ["postgresql"]', "must be heavy"),
        ('needs = ["gpu"]', 'needs "gpu"'),
        ('setup = ["go"]', 'setup step "go"'),
        ('[rust_filters]\nunit = ["a"]\nforgotten = ["*"]', 'Rust filter "forgotten"'),
    ],
)
def test_a_mistake_in_the_manifest_is_named(addition, message):
    with pytest.raises(manifest.ManifestError, match=message):
        manifest.parse(SUITE + addition)


def test_overdue_suites_come_first_then_due_ones_and_then_the_oldest_passes():
    now = 10 * REPEAT_AFTER_SECONDS

    def candidate(name, commits, passed_hash, days_ago):
        passes = [Pass(passed_hash, now - days_ago * REPEAT_AFTER_SECONDS, 1)]
        return Candidate(job(name), "current", commits, passes)

    candidates = [
        candidate("old", 0, "current", 1.5),
        candidate("fresh", 0, "current", 0.5),
        candidate("changed_earlier", 5, "other", 2.9),
        candidate("changed", 1, "other", 1),
        candidate("changed_and_deferred_before", 1, "other", 2),
        candidate("oldest", 0, "current", 2.5),
        candidate("always_deferred", 0, "other", 3),
        candidate("never_repeated", 9, "current", 4),
        Candidate(job("never_passed"), "current", 20, []),
    ]
    selection = select(candidates, now)
    overdue = ["never_passed", "never_repeated", "always_deferred"]
    assert [suite.name for suite in selection.overdue] == overdue
    due = ["changed_and_deferred_before", "changed", "changed_earlier"]
    assert [suite.name for suite in selection.due] == due
    assert [suite.name for suite in selection.repeated] == ["oldest", "old"]
    assert [suite.name for suite in selection.unchanged] == ["fresh"]


def test_locks_and_exclusive_use_keep_suites_apart():
    a, b = job("a", locks=("java",)), job("b", locks=("java",))
    c, alone, last = job("c"), job("alone", needs=("exclusive",)), job("last")
    scheduler = Scheduler([a, b, c, alone, last], {}, 4, None)
    for starts in ([a, c], [b], [alone], [last]):
        assert startable(scheduler) == starts
        for suite in starts:
            scheduler.finished(suite, Status.PASSED)
    assert scheduler.is_done


def test_a_setup_step_runs_once_and_its_failure_fails_the_suites_that_need_it():
    node, tests = job("node", "setup"), job("tests", "setup", setup=("node",))
    a, b = job("a", setup=("tests",)), job("b", setup=("node",))
    scheduler = Scheduler([a, b], {"node": node, "tests": tests}, 4, None)
    assert startable(scheduler) == [node]
    scheduler.finished(node, Status.PASSED)
    assert startable(scheduler) == [tests, b]
    scheduler.finished(tests, Status.FAILED)
    [result] = startable(scheduler)
    assert (result.name, result.status) == ("a", Status.FAILED)


def test_the_budget_counts_the_time_of_waiting_and_of_setup():
    build = job("build", "setup")
    a, b, c = job("a"), job("b"), job("c", setup=("build",))
    estimates = {"a": 50, "b": 50, "c": 10, "build": 60}
    scheduler = Scheduler([a, b, c], {"build": build}, 1, Budget(100, estimates))
    assert startable(scheduler) == [a]
    scheduler.finished(a, Status.PASSED)
    assert [result.status for result in startable(scheduler, now=51)] == [Status.DEFERRED] * 2


def test_every_rust_test_belongs_to_exactly_one_filter():
    assert cargo_tests.choose(FILTERS, "databases", [], TESTS) == TESTS[:1]
    assert cargo_tests.choose(FILTERS, "unit", [], TESTS) == TESTS[1:]


def test_a_pattern_or_word_that_matches_no_rust_test_is_an_error():
    with pytest.raises(cargo_tests.FilterError, match="postgres"):
        cargo_tests.choose(FILTERS, "databases", [], TESTS[1:])
    with pytest.raises(cargo_tests.FilterError, match='"mysql" matches no test'):
        cargo_tests.choose(FILTERS, "databases", ["commits", "mysql"], TESTS)


def test_libtest_output_becomes_one_case_per_test():
    cases = cargo_tests.interpret("lib", ["a", "b", "c"], LIBTEST_OUTPUT, 101)
    assert [(case.name, case.status, case.message) for case in cases] == [
        ("lib/a", Status.PASSED, ""),
        ("lib/b", Status.SKIPPED, "takes minutes"),
        ("lib/c", Status.FAILED, "src/lib.rs:1:1: a is not b"),
    ]


@pytest.mark.parametrize(
    ("tests", "output"),
    [(["a", "b", "c", "never_ran"], LIBTEST_OUTPUT), (["a"], "running 1 test\ntest a ... ")],
)
def test_no_rust_test_passes_unless_libtest_counted_it(tests, output):
    cases = cargo_tests.interpret("lib", tests, output, 101)
    assert [case.status for case in cases] == [Status.FAILED]
