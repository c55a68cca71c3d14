"""What a fork, a retry or a blocked child means for the other operations of a run."""

from programs import THROW, catch, child, fail, op, race, signal, step, version


def fork(app, run, before):
    """Returns the warnings that the command prints, which the fork must have too."""
    copy = app.run()
    created = app.cli("workflows", "fork", run.actor, copy.id, "--before", before)
    assert created.get("warnings") == copy.state().get("warnings")
    return " ".join(f"{it['reason']}: {it['message']}" for it in created.get("warnings", []))


def test_a_fork_names_the_signals_that_it_lacks(app):
    run = app.start(signal("order"), step("price"), signal("item"), step("ship"))
    run.signal("order")
    run.signal("item")
    run.result()
    assert 'such as "item"' in fork(app, run, "price")
    assert fork(app, run, "ship") == ""


def test_a_fork_names_a_handler_that_may_have_reversed_a_copied_step(app):
    run = app.start(step("book"), catch(step("pay", fail="NO")), step("unbook"), fail("NO"))
    run.reaches("failed")
    assert 'has run "unbook" after an error' in fork(app, run, "pay")
    assert fork(app, run, "book") == ""


def test_a_fork_warns_while_its_source_can_compensate(app):
    run = app.start(step("book", undo={}), step("pack"), signal("go")).waits("go")
    assert 'compensates the copied operation "book"' in fork(app, run, "pack")
    run.call("terminate")
    assert fork(app, run, "pack") == ""


def test_a_fork_warns_that_it_can_compensate_for_a_completed_source(app):
    run = app.start(step("pay", undo={}), step("mail"))
    run.result()
    assert fork(app, run, "mail").startswith("FORK_MAY_COMPENSATE: if this fork fails")
    assert fork(app, run, "pay") == ""


def test_a_retry_starts_no_step_whose_deadline_has_passed(app):
    deadline = op("sleep", "deadline", until_ms=app.node.advance(0) + 600_000)
    pay = version(v1=[step("pay", fail="DOWN")], v2=[step("pay")])
    run = app.start(race("r", paid=[pay], late=[deadline]))
    run.reaches("failed")
    app.node.advance(700_000)
    app.deploy("v2")
    run.call("retry")
    assert (run.result()[0]["winner"], run.names()) == ("late", ["r/paid/pay"])


def test_a_parent_names_its_blocked_child(app, key):
    run = app.start(child("c", THROW, id=key))
    [warning] = run.until(lambda state: state.get("warnings"))["warnings"]
    assert warning["reason"] == "CHILD_BLOCKED"
    assert f"Script/{key} has been blocked with EXCEPTION" in warning["message"]
    app.run(key).call("terminate")
    assert not run.reaches("failed").get("warnings")
