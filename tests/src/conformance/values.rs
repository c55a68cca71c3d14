//! Scenarios for JSON values: the documented encoding of common types, exact numbers, and values that must be rejected.

use callboard_proto::{
    host::v1::{TurnCallResult, TurnResult, node_frame, turn_call_result, turn_result},
    types::v1::Payload,
};
use serde_json::{Value, json};

use super::{
    Scenario,
    check::{Check, Failure, ensure, same},
    fixture::Fixture,
    session::{error, reply, run, turn},
    typed::{run_typed_turn, stored, typed, typed_state, without_nulls},
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["values", Host, TypedState:
    "the usual types of the language are written in the documented form" => written,
    "the usual types of the language are read from the documented form" => read,
    "large integers and long decimals keep their precision" => digits,
    "numbers keep their precision in nested calls and their replies" [Core] => digits_of_calls,
    "a value that JSON cannot represent is rejected with its path" => refused,
];

/// A decimal that a double cannot represent.
const PRICE: &str = "12345678901234567890.125";
/// Numbers that a double cannot represent.
const NUMBERS: [&str; 4] =
    ["9007199254740993", "-123456789012345678901234567890", "0.1234567890123456789012", PRICE];

/// Returns sample values of the common types, except the decimal, which has two valid encodings.
fn usual() -> Value {
    json!({
        "whole": 9_007_199_254_740_993_i64,
        "real": 0.1,
        "at": "2026-12-18T09:30:00.123Z",
        "day": "2026-12-18",
        "clock": "09:30:00",
        "span": "PT1H30M",
        "id": "0193a0c4-0000-7000-8000-000000000001",
        "bytes": "AP/+Pg==",
        "colour": "RED",
        "marks": ["a", "b", "c", "d", "e"],
        "names": {"7": "seven"},
        "days": {"2026-12-18": 3},
        "some": 7,
    })
}

/// Returns the sample values as JSON text, with `price` as the decimal.
fn usual_text(price: &str) -> String {
    let rest = usual().to_string();
    format!("{{\"price\":{price},{}", &rest[1..])
}

fn text(payload: Option<&Payload>) -> String {
    payload.map(|payload| String::from_utf8_lossy(&payload.data).into_owned()).unwrap_or_default()
}

fn reply_text(result: &TurnResult) -> Result<String, Failure> {
    match &result.outcome {
        Some(turn_result::Outcome::Reply(payload)) => Ok(text(Some(payload))),
        other => Err(Failure(format!("turn {} should have replied: {other:?}", result.turn_id))),
    }
}

/// Checks the sample values that a program wrote. `whole` is the raw JSON text that contained them.
fn same_usual(what: &str, written: Value, whole: &str) -> Check {
    let mut written = without_nulls(written);
    if let Some(marks) = written["marks"].as_array_mut() {
        marks.sort_by_key(ToString::to_string);
    }
    // Check the number in the raw text, because the suite's JSON parser may round it to a double.
    let price = written.as_object_mut().and_then(|fields| fields.remove("price"));
    let exact = price == Some(json!(PRICE))
        || (price.is_some_and(|p| p.is_number()) && whole.contains(PRICE));
    ensure(exact, format!("{what}: the price is not {PRICE} in {whole}"))?;
    let expected = usual();
    for (name, expected) in expected.as_object().into_iter().flatten() {
        same(&format!("{what}: {name}"), &written[name], expected)?;
    }
    same(what, written, expected)
}

async fn written(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let result = run_typed_turn(&mut host.session, None, turn(1, "usual", &json!({}))).await?;
    same_usual("the reply", reply(&result)?, &reply_text(&result)?)?;
    let state = typed_state(&result)?.unwrap_or_default();
    same_usual("the state", state["usual"].clone(), &text(result.state.as_ref()))
}

async fn read(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    for (id, price) in [(1, format!("\"{PRICE}\"")), (2, PRICE.to_owned())] {
        let usual = usual_text(&price);
        let state = format!(r#"{{"count":1,"home":{{"city":""}},"lines":[],"usual":{usual}}}"#);
        let mut differ = turn(id, "differ", &json!({}));
        differ.payload = Some(stored(0, &usual));
        let result = run_typed_turn(session, Some(stored(2, &state)), differ).await?;
        let expected = json!({"argument": [], "state": []});
        same(
            &format!("the differing fields, with the decimal {price}"),
            reply(&result)?,
            expected,
        )?;
    }
    Ok(())
}

/// Fails unless the text contains all of `NUMBERS`.
fn has_digits(what: &str, text: &str) -> Check {
    for number in NUMBERS {
        ensure(text.contains(number), format!("{what}: {number} is not in {text}"))?;
    }
    Ok(())
}

async fn digits(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let numbers = NUMBERS.join(",");
    let mut edit = turn(1, "edit", &json!({}));
    edit.payload = Some(stored(0, &format!(r#"{{"any":{{"numbers":[{numbers}]}}}}"#)));
    let result = run_typed_turn(session, None, edit).await?;
    has_digits("the reply", &reply_text(&result)?)?;
    has_digits("the state", &text(result.state.as_ref()))?;
    let known = format!(r#"{{"count":1,"home":{{"city":""}},"lines":[],"any":[{numbers}]}}"#);
    let unknown = known.replace("any", "new");
    let turns = [turn(2, "look", &json!({})), turn(3, "edit", &json!({"add": 1}))];
    session.run(typed("k", Some(stored(2, &known)), turns)).await;
    has_digits("the reply of a read-only turn", &reply_text(&session.result(2).await?)?)?;
    has_digits("the preserved state", &text(session.result(3).await?.state.as_ref()))?;
    let edit = turn(4, "edit", &json!({"add": 1}));
    let result = run_typed_turn(session, Some(stored(2, &unknown)), edit).await?;
    has_digits("an unknown field", &text(result.state.as_ref()))
}

async fn digits_of_calls(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let numbers = format!("[{}]", NUMBERS.join(","));
    let mut call = turn(1, "call", &json!({}));
    let target = r#""type":"Other","key":"o","action":"read""#;
    call.payload = Some(stored(0, &format!(r#"{{{target},"argument":{numbers}}}"#)));
    session.run(run("k", None, [call])).await;
    let asked = session.call().await?;
    has_digits("the argument", &text(asked.payload.as_ref()))?;
    let outcome = Some(turn_call_result::Outcome::Reply(stored(0, &numbers)));
    let answer = TurnCallResult { turn_id: 1, call_index: asked.call_index, outcome };
    session.send([node_frame::Frame::CallResult(answer)]).await;
    has_digits("the reply", &reply_text(&session.result(1).await?)?)
}

async fn refused(fixture: Fixture) -> Check {
    let mut host = fixture.ready().await?;
    let session = &mut host.session;
    let spoils = [
        ("state", "nan", "state.any.list[2].price"),
        ("state", "time", "state.any.list[2].price"),
        ("reply", "nan", "list[2].price"),
        ("reply", "time", "list[2].price"),
    ];
    for (id, (place, value, path)) in (1..).zip(spoils) {
        let spoil = turn(id, "spoil", &json!({"where": place, "value": value}));
        let result = run_typed_turn(session, None, spoil).await?;
        let failure = error(&result)?;
        let named = failure.message.contains(path);
        ensure(named, format!("{value} in the {place}: no {path} in {failure:?}"))?;
    }
    let result = run_typed_turn(session, None, turn(9, "edit", &json!({"add": 1}))).await?;
    same("the next turn", without_nulls(reply(&result)?), json!({"count": 1}))
}
