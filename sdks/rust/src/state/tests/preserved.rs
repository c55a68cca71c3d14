//! Stored data that the types do not read stays with its own value, or is dropped with a warning.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use tracing::{Event, Metadata, Subscriber, span};

use super::*;
use crate::formats::Timestamp;

#[derive(Default)]
struct EventCount(AtomicUsize);

impl Subscriber for EventCount {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Like `edit`. Also returns whether the turn has logged a warning.
fn edit_logged<S: JsonState>(
    stored: &Value,
    change: impl FnOnce(&mut S),
) -> (Result<Value, String>, bool) {
    // While only one subscriber exists, a thread without one can disable an event for all threads.
    let _second = tracing::Dispatch::new(EventCount::default());
    let events = Arc::new(EventCount::default());
    let after = tracing::subscriber::with_default(events.clone(), || edit(stored, change));
    (after, events.0.load(Relaxed) > 0)
}

#[test]
fn a_replacement_that_shares_a_text_field_gets_no_unknown_fields() {
    #[derive(Serialize, Deserialize)]
    struct Price {
        product: String,
        currency: String,
    }
    let price =
        |product, currency| json!({"product": product, "currency": currency, "note": product});
    for first in [vec![], vec![price("tea", "EUR")], vec![price("jam", "EUR")]] {
        let stored = json!([first.clone(), vec![price("jam", "GBP")]].concat());
        let (after, warned) = edit_logged(&stored, |prices: &mut Vec<Price>| {
            prices[first.len()].product = "oil".into();
        });
        assert_eq!(after.unwrap()[first.len()], json!({"product": "oil", "currency": "GBP"}));
        assert!(warned);
    }
}

#[test]
fn an_element_keeps_its_unknown_fields_when_its_status_changes() {
    #[derive(Serialize, Deserialize)]
    struct Task {
        title: String,
        status: String,
    }
    let task = |title, status| json!({"title": title, "status": status, "note": title});
    let stored = json!([task("pack", "open"), task("ship", "open")]);
    let after = edit_logged(&stored, |tasks: &mut Vec<Task>| tasks[1].status = "done".into());
    assert_eq!(after, (Ok(json!([task("pack", "open"), task("ship", "done")])), false));
}

#[test]
fn a_new_reading_gets_no_unknown_fields() {
    #[derive(Serialize, Deserialize)]
    struct Reading {
        level: u32,
        time: u32,
    }
    let reading = |level, by| json!({"level": level, "time": 0, "by": by});
    let stored = json!([reading(1, "a"), reading(1, "b"), reading(2, "c")]);
    let capped = edit(&stored, |readings: &mut Vec<Reading>| {
        readings.remove(0);
        readings.push(Reading { level: 1, time: 0 });
    });
    assert_eq!(capped.unwrap(), json!([stored[1], stored[2], {"level": 1, "time": 0}]));
    let replaced = edit(&stored, |all: &mut Vec<Reading>| all[2] = Reading { level: 2, time: 9 });
    assert_eq!(replaced.unwrap(), json!([stored[0], stored[1], {"level": 2, "time": 9}]));
}

#[test]
fn all_elements_may_be_edited_at_once() {
    let stored = json!([line("tea", 1, "green"), line("jam", 2, "plum")]);
    let after =
        edit_logged(&stored, |lines: &mut Vec<Line>| lines.iter_mut().for_each(|it| it.count += 1));
    assert_eq!(after, (Ok(json!([line("tea", 2, "green"), line("jam", 3, "plum")])), false));
}

#[test]
fn an_edited_element_that_could_be_new_loses_its_fields_with_a_warning() {
    let stored = json!([line("tea", 1, "green"), line("jam", 1, "plum")]);
    let after = edit_logged(&stored, |lines: &mut Vec<Line>| {
        lines.rotate_right(1);
        lines[0].count = 2;
    });
    assert_eq!(after, (Ok(json!([{"product": "jam", "count": 2}, stored[0]])), true));
}

#[test]
fn an_equal_value_does_not_get_the_stored_form_of_a_removed_one() {
    let stored = json!(["2026-12-18T10:00:00+01:00", "2026-12-18T04:00:00-05:00"]);
    let after = edit_logged(&stored, |times: &mut Vec<Timestamp>| _ = times.remove(0));
    assert_eq!(after, (Ok(json!(["2026-12-18T09:00:00Z"])), false));
}

#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Tag {
    #[serde(alias = "name")]
    title: String,
}

#[test]
fn only_a_list_aligns_its_elements_by_position() {
    let stored = json!([{"name": "b", "owner": "b"}, {"name": "a", "owner": "a"}]);
    let set = edit_logged(&stored, |tags: &mut BTreeSet<Tag>| _ = tags.pop_last());
    assert_eq!(set, (Ok(json!([{"title": "a"}])), true));
    let expected = (Ok(json!([{"title": "a", "owner": "a"}, {"title": "b", "owner": "b"}])), false);
    assert_eq!(edit_logged(&stored, |tags: &mut Vec<Tag>| tags.reverse()), expected);
    assert_eq!(edit_logged(&stored, |tags: &mut [Tag; 2]| tags.reverse()), expected);
}

#[test]
fn an_alias_in_one_struct_is_an_unknown_field_in_another() {
    #[derive(Default, Serialize, Deserialize)]
    struct Post {
        tag: Tag,
        line: Line,
    }
    let line = |count| json!({"product": "tea", "count": count, "name": "kept"});
    let after = edit(&json!({"tag": {"name": "a"}, "line": line(1)}), |post: &mut Post| {
        post.line.count = 2;
    });
    assert_eq!(after.unwrap(), json!({"tag": {"title": "a"}, "line": line(2)}));
}

#[test]
fn an_aliased_variant_is_rewritten_and_an_unknown_one_is_kept() {
    #[derive(Serialize, Deserialize)]
    enum Status {
        Open,
        #[serde(alias = "Canceled")]
        Cancelled,
        #[serde(other)]
        Unknown,
    }
    let after = edit(&json!(["Canceled", "Paid"]), |all: &mut Vec<Status>| all.push(Status::Open));
    assert_eq!(after.unwrap(), json!(["Cancelled", "Paid", "Open"]));
    let after = edit(&json!(["Paid", "Sent"]), |all: &mut Vec<Status>| _ = all.remove(0));
    assert_eq!(after.unwrap(), json!(["Unknown"]));
}

#[test]
fn map_keys_in_another_spelling_are_not_unknown_fields() {
    let times = |fraction: &str| {
        let entry = |year| (format!("{year}-01-01T00:00:00{fraction}Z"), line("tea", 1, "kept"));
        Value::from_iter((2000..2100).map(entry))
    };
    let after = edit(&times(".000"), |all: &mut BTreeMap<Timestamp, Line>| _ = all.pop_last());
    let mut expected = times("");
    expected.as_object_mut().unwrap().remove("2099-01-01T00:00:00Z");
    assert_eq!(after.unwrap(), expected);
}
