//! The limiter, with messages in their stored form.

use callboard_workflow::{Limiter, Message};
use serde_json::json;

use crate::fixture::context;

fn acquire(ticket: u64, concurrency: u32, rate: u32) -> Message {
    let waiter =
        json!({"actor": {"system": "s", "type": "Flow", "key": "r"}, "ticket": ticket.to_string()});
    let request =
        json!({"waiter": waiter, "concurrency": concurrency, "rate": rate, "periodMs": 1_000});
    serde_json::from_value(json!({"acquire": request})).expect("a message")
}

/// Returns the tickets that are granted.
fn send(limiter: &mut Limiter, at_ms: u64, message: Message) -> Vec<String> {
    let mut cx = context(at_ms);
    limiter.on_message(&mut cx, message).expect("accepted");
    let ticket = |data: &[u8]| match serde_json::from_slice(data) {
        Ok(Message::Grant(permit)) => permit.ticket,
        other => panic!("not a grant: {other:?}"),
    };
    cx.changes.calls.iter().map(|call| ticket(&call.argument.0.data)).collect()
}

#[test]
fn no_period_has_more_grants_than_the_rate() {
    let mut limiter = Limiter::default();
    let mut times = Vec::new();
    for at in 0..11_000 {
        let message = if at % 3 == 0 && at < 300 { acquire(at, 0, 10) } else { Message::Wake };
        times.extend(send(&mut limiter, at, message).iter().map(|_| at));
    }
    assert_eq!(times.len(), 100);
    assert!(times.windows(11).all(|it| (1_000..=1_010).contains(&(it[10] - it[0]))), "{times:?}");
}

#[test]
fn a_declined_permit_does_not_count_towards_the_rate() {
    let mut limiter = Limiter::default();
    (1..=3).for_each(|ticket| drop(send(&mut limiter, 0, acquire(ticket, 0, 1))));
    assert_eq!(send(&mut limiter, 1, Message::Decline("1".into())), ["2"]);
    assert!(send(&mut limiter, 2, Message::Release("2".into())).is_empty());
}

#[test]
fn the_permit_of_a_run_that_has_disappeared_is_taken_back() {
    let mut limiter = Limiter::default();
    (1..=2).for_each(|ticket| drop(send(&mut limiter, 0, acquire(ticket, 1, 0))));
    assert_eq!(limiter.next_due(0), Some(context(60_000).now.wall));
    assert_eq!(send(&mut limiter, 60_000, Message::Wake), ["1"]);
    assert_eq!(send(&mut limiter, 60_001, Message::Decline("1".into())), ["2"]);
}
