use std::time::{Duration, UNIX_EPOCH};

use chrono::TimeDelta;
use serde::de::DeserializeOwned;

use super::*;
use crate::codec::{Decoder, Encoder};

/// Reads JSON text and writes it again. Returns the text or the error's message.
fn rewrite<T: Serialize + DeserializeOwned>(text: &str) -> String {
    let value = (Decoder::<T>::JSON.read)("value", text.as_bytes());
    match value.and_then(|value| (Encoder::JSON.write)("value", &value)) {
        Ok(written) => String::from_utf8(written).unwrap(),
        Err(error) => error.message().to_owned(),
    }
}

fn check<T: Serialize + DeserializeOwned>(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let actual = rewrite::<T>(text);
        assert!(actual.contains(expected), "{text} gave {actual}");
    }
}

#[test]
fn timestamps_keep_their_instant() {
    check::<Timestamp>(&[
        (r#""2026-12-18T15:00:00.754421987+05:30""#, r#""2026-12-18T09:30:00.754421987Z""#),
        (r#""1969-12-31T23:59:59.999Z""#, r#""1969-12-31T23:59:59.999Z""#),
        (r#"{"secs_since_epoch": 1, "nanos_since_epoch": 0}"#, r#""1970-01-01T00:00:01Z""#),
        (r#""2026-12-18T09:30:00.0000000001Z""#, "expected a timestamp"),
        (r#""2026-12-18T09:30:00""#, "expected a timestamp"),
    ]);
    let never = Timestamp(UNIX_EPOCH + Duration::from_secs(1 << 62));
    assert!(serde_json::to_string(&never).unwrap_err().to_string().contains("years 0 to 9999"));
}

#[test]
fn the_durations_of_other_languages_are_read() {
    check::<IsoDuration<TimeDelta>>(&[
        (r#""P1W1DT1M0.50S""#, r#""PT192H1M0.5S""#),
        (r#""PT-1H-30M-0.5S""#, r#""-PT1H30M0.5S""#),
        (r#""-PT0.000000001S""#, r#""-PT0.000000001S""#),
        (r#""P0Y0M0DT10S""#, r#""PT10S""#),
        (r#""P0D""#, r#""PT0S""#),
        (r#""P99999999999999999999D""#, "too long"),
    ]);
    for text in ["P1M", "P1Y", "P", "PT", "PTS", "PT1S1M", "PT0.0000000001S", "PT--1S", "1S"] {
        check::<IsoDuration>(&[(&format!("{text:?}"), "expected an ISO 8601 duration")]);
    }
    check::<IsoDuration>(&[(r#""-PT1S""#, "negative"), (r#"{"secs":60,"nanos":0}"#, r#""PT1M""#)]);
}

#[test]
fn a_decimal_keeps_all_digits_or_is_rejected() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Payment {
        Card { amount: Decimal },
    }
    check::<Decimal>(&[
        ("-12345678901234567890.1250", r#""-12345678901234567890.1250""#),
        (r#""1E-8""#, r#""1E-8""#),
        (r#""NaN""#, "expected a decimal"),
        ("[1]", "expected a decimal"),
    ]);
    check::<Decimal<f64>>(&[("19.90", r#""19.9""#), ("0.10000000000000000001", "all digits")]);
    check::<Decimal<i64>>(&[("-1.5e3", r#""-1500""#), ("15e-1", "all digits")]);
    check::<Payment>(&[
        (r#"{"kind": "Card", "amount": "19.90"}"#, r#""amount":"19.90""#),
        (r#"{"kind": "Card", "amount": 19.90}"#, "send the decimal as a string"),
    ]);
}

#[test]
fn the_modules_work_for_options_and_lists() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Fields {
        #[serde(with = "bytes")]
        data: Vec<u8>,
        #[serde(with = "bytes")]
        hash: Option<[u8; 2]>,
        #[serde(with = "duration")]
        laps: Vec<Duration>,
    }
    check::<Fields>(&[
        ("{}", r#"{"data":"","hash":null,"laps":[]}"#),
        (
            r#"{"data": [0, 255, 254, 62], "hash": "AP8=", "laps": ["P1D"]}"#,
            r#"{"data":"AP/+Pg==","hash":"AP8=","laps":["PT24H"]}"#,
        ),
        (r#"{"hash": "AA=="}"#, "value.hash: the type cannot hold 1 bytes"),
        (r#"{"laps": ["PT1S", "P1M"]}"#, "value.laps[1]: expected an ISO 8601 duration"),
    ]);
}

#[test]
fn the_form_that_chrono_writes_for_a_time_delta_is_read() {
    check::<IsoDuration<TimeDelta>>(&[
        ("[90,0]", r#""PT1M30S""#),
        ("[-1,500000000]", r#""-PT0.5S""#),
    ]);
}

#[test]
fn the_default_decimal_is_zero() {
    assert_eq!(serde_json::to_string(&<Decimal>::default()).unwrap(), r#""0""#);
}
