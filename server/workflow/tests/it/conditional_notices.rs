//! The notices about fields that the type of an input or a signal does not read.

use callboard_proto::host::v1::{WorkflowNotice, workflow_request::Request};

use crate::fixture::{Fixture, signal};

fn ignore(flow: &mut Fixture, field: &str) {
    let notice =
        WorkflowNotice { reason: "FIELD_IGNORED".into(), message: field.into(), blocks: false };
    flow.request("", Request::Notice(notice));
}

fn warnings(flow: &Fixture) -> Vec<[&str; 2]> {
    flow.run.state().warnings.iter().map(|it| [&*it.reason, &*it.message]).collect()
}

/// Runs a function whose input and signal have these ignored fields.
fn execute(flow: &mut Fixture, of_input: &[&str], of_signal: &[&str]) {
    of_input.iter().for_each(|field| ignore(flow, field));
    if flow.request("approval", signal("approval")).is_empty() {
        flow.send("approval", "x");
    }
    of_signal.iter().for_each(|field| ignore(flow, field));
    flow.request("go", signal("go"));
}

#[test]
fn only_a_field_that_the_first_execution_has_read_gets_a_warning() {
    let cases = [
        ("trace", "sender", None),
        ("discount", "sender", Some(["FIELD_NOT_RESTORED", "discount"])),
        ("trace", "rejected", Some(["FIELD_NOT_RESTORED", "rejected"])),
    ];
    for (of_input, of_signal, expected) in cases {
        let mut flow = Fixture::start();
        execute(&mut flow, &["trace"], &["sender"]);
        let mut flow = flow.after_crash();
        execute(&mut flow, &[of_input], &[of_signal]);
        assert_eq!(warnings(&flow), Vec::from_iter(expected));
    }
}

#[test]
fn a_sender_of_ever_new_fields_does_not_grow_the_state() {
    let mut flow = Fixture::start();
    let fields = Vec::from_iter((0..1_000).map(|it| it.to_string()));
    let fields = Vec::from_iter(fields.iter().map(String::as_str));
    execute(&mut flow, &[], &fields);
    assert!(serde_json::json!(flow.run.state()).to_string().len() < 4_000);
    let mut flow = flow.after_crash();
    execute(&mut flow, &[], &fields);
    assert!(warnings(&flow).is_empty());
}

#[test]
fn a_field_of_the_input_gets_a_warning_if_the_parent_has_another_version_of_the_program() {
    for (build, builds, expected) in [(7, &[7, 8][..], 0), (8, &[7, 8], 1), (8, &[8], 0)] {
        let started = Fixture::start();
        let mut state = serde_json::json!(started.run.state());
        state["parentBuild"] = 7.into();
        let mut flow = Fixture::load(&state.to_string(), started.journal).deployed(build);
        flow.builds = builds;
        ignore(&mut flow, "discount");
        assert_eq!(warnings(&flow).len(), expected);
    }
}
