use callboard_statestore::LogEntry;
use callboard_types::{Millis, limits};
use serde_json::{Value, json};

use super::*;
use crate::activation::log::encode_json;

fn stream() -> StreamActor {
    let mut stream = StreamActor::default();
    stream.load(None, false, 1..1);
    stream
}

fn write(
    stream: &mut StreamActor,
    (part, writer, sequence): (&str, &str, u64),
    values: &[&str],
) -> Result<Change, ErrorKind> {
    let argument = json!({"part": part, "writer": writer, "sequence": sequence, "values": values});
    stream.change(streams::WRITE, argument.to_string().as_bytes(), None).map_err(|error| error.kind)
}

fn page(stream: &StreamActor, after: u64) -> Value {
    match stream.read(json!({"after": after}).to_string().as_bytes()) {
        Ok(Reading::Page(page)) => serde_json::from_slice(&page).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_new_attempt_replaces_only_its_part_and_fences_the_old_attempt() {
    let mut stream = stream();
    write(&mut stream, ("a", "1", 0), &["kept"]).unwrap();
    write(&mut stream, ("b", "2", 0), &["lost"]).unwrap();
    write(&mut stream, ("b", "3", 0), &["new"]).unwrap();
    assert_eq!(
        write(&mut stream, ("b", "2", 1), &["late"]).unwrap_err(),
        ErrorKind::StreamInterrupted
    );
    assert!(!write(&mut stream, ("b", "3", 0), &["new"]).unwrap().is_changed);
    assert_eq!(
        write(&mut stream, ("b", "3", 2), &["gap"]).unwrap_err(),
        ErrorKind::InvalidArgument
    );

    let kept = json!({"position": 1, "part": "a", "values": ["kept"]});
    let reset = json!({"position": 3, "part": "b", "reset": true});
    let new = json!({"position": 4, "part": "b", "values": ["new"]});
    assert_eq!(page(&stream, 0)["events"], json!([kept, new]));
    assert_eq!(page(&stream, 2)["events"], json!([reset, new]));
}

#[test]
fn two_actors_that_use_the_same_name_have_their_own_parts() {
    let mut stream = stream();
    for (key, value) in [("1", "a"), ("2", "lost"), ("2", "b")] {
        let run = ActorId { system: "s".into(), actor_type: "Run".into(), key: key.into() };
        let write = json!({"part": "model", "writer": value, "sequence": 0, "values": [value]});
        stream.change(streams::WRITE, write.to_string().as_bytes(), Some(&run)).unwrap();
    }
    let first = json!({"position": 1, "part": "model", "values": ["a"]});
    let second = json!({"position": 4, "part": "model@596798823c2f9bd5", "values": ["b"]});
    assert_eq!(page(&stream, 0)["events"], json!([first, second]));
    assert_eq!(serde_json::to_value(&stream.state).unwrap()["firstAuthor"], "9c479269d1f18292");
}

#[test]
fn a_reader_that_is_behind_gets_every_value_once_from_the_store_and_from_memory() {
    let mut stream = stream();
    let mut log = Vec::new();
    let values = Vec::from_iter((0..2_500).map(|number| format!("{number:0200}")));
    for (sequence, value) in (0..).zip(&values) {
        let data = write(&mut stream, ("a", "1", sequence), &[value]).unwrap().entries.remove(0);
        log.push(LogEntry { position: sequence + 1, at: Millis(0), data: encode_json(data) });
        stream.shrink();
    }
    assert!(stream.cached_bytes() <= RECENT_BYTES);
    let mut received = Vec::new();
    let mut after = 0;
    loop {
        if let Ok(Reading::Wait(Some(range))) =
            stream.read(json!({"after": after}).to_string().as_bytes())
        {
            let number = stream.begin_read("k", range.clone()).unwrap().number;
            let entries = log.iter().filter(|it| range.contains(&it.position)).cloned().collect();
            stream.on_log(LogResult {
                number,
                entries: Ok(entries),
                state: None,
                memory: Vec::new(),
            });
        }
        let page = page(&stream, after);
        received
            .extend(page["events"].as_array().unwrap().iter().map(|it| it["values"][0].clone()));
        after = page["position"].as_u64().unwrap();
        if page["more"] == false {
            break;
        }
    }
    assert_eq!(received, values);
}

#[test]
fn a_key_that_is_used_again_tells_only_the_old_readers_that_their_stream_has_expired() {
    let mut stream = stream();
    stream.load(None, true, 6..6);
    assert_eq!(page(&stream, 0)["status"], "expired");
    write(&mut stream, ("a", "1", 0), &[]).unwrap();
    assert_eq!(
        page(&stream, 0),
        json!({"events": [], "position": 0, "more": false, "status": "open"})
    );
    write(&mut stream, ("a", "1", 1), &["x"]).unwrap();
    assert_eq!(page(&stream, 0)["position"], 6);
    assert_eq!(page(&stream, 5)["status"], "expired");
}

#[test]
fn only_a_failed_stream_opens_again() {
    for (action, argument, expected) in [
        (streams::END, &br#"{"error":"no"}"#[..], Ok("open")),
        (streams::END, b"", Err(ErrorKind::StreamEnded)),
        (streams::STOP, b"", Ok("stopped")),
    ] {
        let mut stream = stream();
        stream.change(action, argument, None).unwrap();
        let status =
            write(&mut stream, ("a", "1", 0), &["x"]).map(|_| page(&stream, 0)["status"].clone());
        assert_eq!(status, expected.map(Value::from));
    }
}

#[test]
fn the_stored_format_is_frozen() {
    let state = r#"{"status":"open","bytes":27,"retentionMs":60000,"expiresAt":2592000005,"parts":{"a":{"writer":"w","next":1,"from":1,"first":1}}}"#;
    let mut stream = stream();
    assert_eq!(
        write(&mut stream, ("a", "w", 0), &["x"]).unwrap().entries,
        [r#"{"part":"a","values":["x"]}"#]
    );
    stream.state.renew(Millis(5), limits::STREAM_RETENTION_MIN_MS);
    assert_eq!(serde_json::to_string(&stream.state).unwrap(), state);
    stream.load(Some(state.as_bytes()), false, 1..2);
    assert_eq!(write(&mut stream, ("a", "w", 1), &["y"]).unwrap().entries.len(), 1);
}
