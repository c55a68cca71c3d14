//! Tests of the changes to the registry.

use serde_json::json;

use super::{apply::apply, *};
use crate::definition::validation::Wanted;

/// A registry in format 1, which must stay readable.
const STORED: &str = r#"{"version": 4, "connectors": {"in": {"kind": "source", "uid": "u", "broker": "kafka",
    "system": "shop", "definition": {}, "generation": 4, "paused": true, "log": "orders", "seek_error": null,
    "seek": {"serial": 4, "to": "latest", "partition": 0}, "starts": {"0": {"serial": 0, "log_id": "t", "offset": 7}}}}}"#;

fn stored() -> Registry {
    serde_json::from_str(STORED).unwrap()
}

fn source(name: &str, topics: &[&str], renamed_from: Option<&str>) -> Wanted {
    let mut connector = Connector {
        uid: callboard::raw::request_id(),
        definition: json!({"kafka": topics}),
        paused: false,
        seek: Some(Seek::default()),
        starts: BTreeMap::new(),
        ..find(&stored(), "in").unwrap()
    };
    connector.set_logs(Logs((0..).zip(topics.iter().map(ToString::to_string)).collect()));
    Wanted { name: name.into(), connector, renamed_from: renamed_from.map(Into::into) }
}

/// Applies one definition, and returns its change or the error.
fn change(registry: &mut Registry, wanted: Wanted, prune: bool) -> Result<Change, String> {
    change_all(registry, vec![wanted], prune)
}

fn change_all(registry: &mut Registry, wanted: Vec<Wanted>, prune: bool) -> Result<Change, String> {
    let mut changed = registry.clone();
    let changes = apply(&mut changed, wanted, prune, 1_000).map_err(|it| it.to_string())?;
    *registry = changed;
    Ok(changes.last().unwrap().change)
}

fn start_at(registry: &mut Registry, name: &str, id: u32, start: Start) {
    let generation = registry.connectors[name].generation;
    resolve(registry, Resolved { name: name.into(), generation, starts: Ok([(id, start)].into()) })
        .unwrap();
}

#[test]
fn a_registry_without_the_newer_settings_is_still_written_in_format_1() {
    let registry = &mut stored();
    let mut expected: serde_json::Value = serde_json::from_str(STORED).unwrap();
    assert_eq!(json!(registry), expected);
    change(registry, source("in", &["orders"], None), false).unwrap();
    expected["connectors"]["in"]["definition"] = json!({"kafka": ["orders"]});
    expected["connectors"]["in"]["generation"] = 5.into();
    assert_eq!(json!(registry)["connectors"], expected["connectors"]);
}

#[test]
fn a_seek_survives_an_update_and_is_resolved_once() {
    let registry = &mut stored();
    let mut foreign = source("in", &["orders"], None);
    foreign.connector.system = "other".into();
    assert!(change(registry, foreign, false).is_err());
    assert!(
        change(registry, source("in", &["orders", "b"], None), false)
            .unwrap_err()
            .contains("pending")
    );
    assert_eq!(change(registry, source("in", &["orders"], None), false), Ok(Change::Updated));

    for (generation, offset) in [(4, 10), (5, 11), (5, 12)] {
        let starts = Ok([(0, Start { serial: 4, offset, ..Start::default() })].into());
        resolve(registry, Resolved { name: "in".into(), generation, starts }).unwrap();
    }
    assert_eq!(registry.connectors["in"].starts[&0].offset, 11);
}

#[test]
fn a_topic_keeps_its_position_when_others_are_added_and_removed() {
    let registry = &mut Registry::default();
    change(registry, source("in", &["b"], None), false).unwrap();
    start_at(registry, "in", 0, Start::default());
    change(registry, source("in", &["a", "b"], None), false).unwrap();
    assert_eq!(registry.connectors["in"].seek, Some(Seek::default()));
    start_at(registry, "in", Logs::id(1, 0), Start { offset: 9, ..Start::default() });
    assert_eq!(change(registry, source("in", &["a", "b"], None), false), Ok(Change::Unchanged));

    change(registry, source("in", &["a"], None), false).unwrap();
    let kept = &registry.connectors["in"];
    assert_eq!((kept.logs().number("a"), kept.starts.len(), &kept.seek), (Some(1), 1, &None));
    assert_eq!(kept.starts_of(1).next().unwrap().offset, 9);
}

#[test]
fn cursors_follow_a_source_through_renames_and_deletions() {
    let registry = &mut Registry::default();
    let key =
        |registry: &Registry, name: &str| registry.connectors[name].stored_as.clone().unwrap();
    change(registry, source("a", &["t"], None), false).unwrap();
    assert!(
        change(registry, source("b", &["t"], None), true).unwrap_err().contains("renamed_from: a")
    );
    assert!(
        change(registry, source("b", &["t"], Some("typo")), false)
            .unwrap_err()
            .contains("no source")
    );
    for (name, from, expected) in
        [("b", "a", Change::Renamed), ("b", "a", Change::Unchanged), ("c", "b", Change::Renamed)]
    {
        assert_eq!(change(registry, source(name, &["t"], Some(from)), false), Ok(expected));
        assert_eq!((key(registry, name), registry.connectors.len()), ("a".into(), 1));
    }
    delete(registry, "c").unwrap();
    for name in ["a", "c"] {
        change(registry, source(name, &["t"], None), false).unwrap();
    }
    assert!(key(registry, "c") == "a" && key(registry, "a") != "a");
    assert!(change(registry, source("a", &["t"], Some("c")), false).unwrap_err().contains("both"));
}

#[test]
fn a_file_from_before_a_rename_is_refused() {
    let registry = &mut Registry::default();
    change(registry, source("a", &["t"], None), false).unwrap();
    change(registry, source("b", &["t"], Some("a")), false).unwrap();
    let error = change(registry, source("a", &["t"], None), false).unwrap_err();
    assert!(error.contains("renamed_from: b"), "{error}");
    assert_eq!(change(registry, source("a", &["t"], Some("b")), false), Ok(Change::Renamed));
}

#[test]
fn a_topic_does_not_pass_to_another_source_without_its_position() {
    let registry = &mut Registry::default();
    change(registry, source("a", &["t", "u"], None), false).unwrap();
    change(registry, source("b", &["v"], None), false).unwrap();
    let b = || source("b", &["v"], None);
    for (wanted, prune, advice) in [
        (vec![b(), source("c", &["t", "u", "w"], None)], true, "renamed_from: a"),
        (vec![b(), source("c", &["t", "u", "w"], Some("typo"))], false, "no source"),
        (vec![source("a", &["t", "u", "v"], None)], true, "pause b"),
        (vec![source("a", &["t"], None), source("b", &["u", "v"], None)], false, "pause a"),
        (vec![source("c", &["t"], Some("a")), source("d", &["u"], Some("a"))], false, "pause a"),
    ] {
        let error = change_all(registry, wanted, prune).unwrap_err();
        assert!(error.contains(advice), "{error}");
    }

    let merged = || {
        let mut merged = source("a", &["t", "u", "v"], None);
        merged.connector.seek = Some(Seek { to: Position::Group("g".into()), ..Seek::default() });
        merged
    };
    assert!(change(registry, merged(), true).is_err());
    pause(registry, "b", true).unwrap();
    assert_eq!(change(registry, merged(), true), Ok(Change::Updated));
}

#[test]
fn a_start_time_can_be_changed_until_it_has_come() {
    for (serial, not_before_ms, is_moved) in
        [(0, Some(1_001), true), (0, Some(1_000), false), (0, None, false), (1, Some(1_001), false)]
    {
        let registry = &mut Registry::default();
        change(registry, source("in", &["running", "t"], None), false).unwrap();
        start_at(registry, "in", 0, Start::default());
        start_at(
            registry,
            "in",
            Logs::id(1, 0),
            Start { serial, not_before_ms, ..Start::default() },
        );
        let mut later = source("in", &["running", "t"], None);
        later.connector.definition["start"] = "2200-01-01".into();
        change(registry, later, false).unwrap();
        let stored = &registry.connectors["in"];
        assert_eq!(stored.seek, is_moved.then(Seek::default));
        assert_eq!([0, 1].map(|log| stored.starts_of(log).count()), [1, usize::from(!is_moved)]);
    }
}

#[test]
fn a_seek_also_applies_to_partitions_that_a_recreated_topic_gets_back_later() {
    let registry = &mut stored();
    start_at(registry, "in", 1, Start { log_id: "t".into(), offset: 3, ..Start::default() });
    let request =
        SeekRequest { name: "in".into(), to: Position::Latest, partition: None, topic: None };
    let serial = seek(registry, &request).unwrap().generation;
    let new = |offset| Start { serial, log_id: "new".into(), offset, ..Start::default() };
    start_at(registry, "in", 0, new(9));
    assert_eq!(registry.connectors["in"].starts, [(0, new(9)), (1, new(0))].into());
}
