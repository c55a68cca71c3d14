//! Branches that still wait when their function returns.

use callboard_proto::host::v1::{workflow_request::Request, workflow_response::Response};
use callboard_workflow::Value;

use crate::fixture::{Fixture, signal, step};

fn returned_beside_a_wait() -> Fixture {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.request("never", signal("never"));
    let responses = flow.request("end", Request::Finish(Default::default()));
    assert!(matches!(&responses[..], [(name, Some(Response::Error(_)))] if name == "never"));
    flow
}

#[test]
fn a_clean_up_is_refused_with_a_warning_and_changes_nothing() {
    let mut flow = returned_beside_a_wait();
    let entries = flow.entries();
    flow.request("", Request::CustomStatus(Value::json(&"failed").0));
    let responses = flow.request("unlock", step());
    assert!(matches!(&responses[..], [(_, Some(Response::Error(_)))]));
    assert_eq!(flow.answer_idle_check(), [("end".to_owned(), None)]);
    assert_eq!(flow.warnings(), ["STEP_NOT_AWAITED"]);
    assert_eq!(flow.entries(), entries);
    assert_eq!(flow.run.state().custom_status, None);
}

#[test]
fn a_listener_that_ignores_its_errors_does_not_keep_the_run() {
    let mut flow = returned_beside_a_wait();
    let has_ended = (0..100).any(|round| {
        flow.request(&round.to_string(), signal("never")).iter().any(|it| it.0 == "end")
    });
    assert!(has_ended);
    assert_eq!(flow.warnings(), [""; 0]);
}
