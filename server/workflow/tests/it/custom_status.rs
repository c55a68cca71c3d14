//! A replay that sets another custom status.

use callboard_proto::host::v1::workflow_request::Request;
use callboard_workflow::Value;

use crate::fixture::{Fixture, signal};

fn execute(flow: &mut Fixture, statuses: &[&str]) {
    for text in statuses {
        let mut value = Value::json(&0).0;
        value.data = text.to_string().into();
        flow.request("", Request::CustomStatus(value));
    }
    flow.request("go", signal("go"));
}

fn replay(first: &[&str], build: u32, second: &[&str]) -> Fixture {
    let mut flow = Fixture::start();
    execute(&mut flow, first);
    let mut flow = flow.deployed(build);
    execute(&mut flow, second);
    flow
}

#[test]
fn another_status_gets_a_warning_unless_the_code_has_changed() {
    let first = ["0", r#"["ups","dhl"]"#];
    let second = ["0", r#"["dhl","ups"]"#];
    assert_eq!(replay(&first, 0, &second).warnings(), ["STATUS_CHANGED"]);
    assert!(replay(&first, 0, &first).warnings().is_empty());
    assert!(replay(&first, 1, &second).warnings().is_empty());
}

#[test]
fn the_order_of_fields_does_not_matter() {
    let flow = replay(&[r#"{"a":1,"b":2}"#], 0, &[r#"{"b":2,"a":1}"#]);
    assert!(flow.warnings().is_empty());
}
