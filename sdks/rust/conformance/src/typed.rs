//! The types `ConformanceTyped` and `ConformanceMoved`.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Mutex, MutexGuard},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use callboard::{
    ActionResult, ActorType, Code, Codec, Context, Error, Json, Metadata, PayloadExt, RetryPolicy,
    formats,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::to_raw_value};
use tokio::time::{Instant, sleep};

use crate::{
    Raw,
    plain::{Amount, Millis, Total},
};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    count: i64,
    home: Home,
    lines: Vec<Line>,
    usual: Option<Usual>,
    /// Interior mutability is the only way in which the read-only action `meddle` can change the state.
    #[serde(default)]
    any: Mutex<Option<Any>>,
}

impl State {
    fn any(&self) -> MutexGuard<'_, Option<Any>> {
        self.any.lock().expect("each turn has its own state")
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Home {
    city: String,
}

#[derive(Serialize, Deserialize)]
struct Line {
    name: String,
}

/// Rust's untyped JSON values can hold neither NaN nor a timestamp, so `spoil` needs a type that can.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged, from = "Raw")]
enum Any {
    Json(Raw),
    Spoiled { list: (u8, u8, Box<Any>) },
    Float { price: f64 },
    Time { price: SystemTime },
}

impl From<Raw> for Any {
    fn from(json: Raw) -> Self {
        Self::Json(json)
    }
}

/// The standard library has no dates, UUIDs or decimals, so strings stand for those.
#[derive(Clone, Serialize, Deserialize)]
struct Usual {
    whole: i64,
    real: f64,
    #[serde(with = "formats::decimal")]
    price: String,
    #[serde(with = "formats::timestamp")]
    at: SystemTime,
    day: String,
    clock: String,
    #[serde(with = "formats::duration")]
    span: Duration,
    id: String,
    #[serde(with = "formats::bytes")]
    bytes: Vec<u8>,
    colour: Colour,
    marks: HashSet<String>,
    names: HashMap<i32, String>,
    days: HashMap<String, i32>,
    some: Option<i32>,
    none: Option<i32>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Colour {
    Red,
    Blue,
}

fn sample() -> Usual {
    Usual {
        whole: (1 << 53) + 1,
        real: 0.1,
        price: "12345678901234567890.125".into(),
        at: UNIX_EPOCH + Duration::from_millis(1_797_586_200_123),
        day: "2026-12-18".into(),
        clock: "09:30:00".into(),
        span: Duration::from_mins(90),
        id: "0193a0c4-0000-7000-8000-000000000001".into(),
        bytes: vec![0, 255, 254, 62],
        colour: Colour::Red,
        marks: ["a", "b", "c", "d", "e"].map(String::from).into(),
        names: [(7, "seven".into())].into(),
        days: [("2026-12-18".into(), 3)].into(),
        some: Some(7),
        none: None,
    }
}

fn differences(actual: Option<&Usual>) -> Vec<&'static str> {
    let expected = sample();
    macro_rules! compare {
        ($($field:ident)+) => {
            [$(actual.is_none_or(|it| it.$field != expected.$field).then_some(stringify!($field))),+]
        };
    }
    let fields =
        compare!(whole real price at day clock span id bytes colour marks names days some none);
    fields.into_iter().flatten().collect()
}

type Ctx = Context<State>;

pub(crate) fn actor() -> ActorType<State> {
    let reasons = vec!["BUSY".to_owned()];
    ActorType::json("ConformanceTyped")
        .keep_outcomes(Duration::from_hours(24))
        .migrate_json(2, migrate)
        .action("edit", edit)
        .read_only("look", look)
        .read_only("meddle", meddle)
        .action("again", again)
        .retry(
            "again",
            RetryPolicy { attempts_max: 5, pause_ms: 2000, pause_max_ms: 30_000, reasons },
        )
        .action("usual", async |ctx: &mut Ctx, ()| Ok(ctx.state.usual.insert(sample()).clone()))
        .read_only("differ", differ)
        .action("spoil", spoil)
        .action("beat", beat)
        .action_timeout("beat", Duration::from_mins(5))
        .action("leave", leave)
}

pub(crate) fn moved() -> ActorType<i64> {
    ActorType::new("ConformanceMoved", Codec::protobuf("google.protobuf.Int64Value"))
        .migrate(1, |stored, _| Ok(stored.json::<Total>()?.total))
        .action("add", async |ctx: &mut Context<i64>, Amount { amount }| {
            ctx.state += amount;
            Ok(Total { total: ctx.state })
        })
}

fn migrate(state: &mut BTreeMap<String, Json>, version: u32) -> ActionResult {
    let old = if version == 0 { "total" } else { "sum" };
    let count = state.remove(old).ok_or(format!("{old} is missing"))?;
    state.insert("count".into(), count);
    state.entry("home".into()).or_insert(Json::parse(r#"{"city": ""}"#)?);
    state.entry("lines".into()).or_insert(Json::Array(Vec::new()));
    Ok(())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Edit {
    add: i64,
    city: Option<String>,
    drop_line: bool,
    any: Option<Any>,
}

#[derive(Serialize)]
struct View {
    count: i64,
    any: Option<Any>,
}

async fn edit(ctx: &mut Ctx, edit: Edit) -> ActionResult<View> {
    ctx.state.count += edit.add;
    if let Some(city) = edit.city {
        ctx.state.home.city = city;
    }
    if edit.drop_line {
        ctx.state.lines.remove(0);
    }
    if edit.any.is_some() {
        *ctx.state.any() = edit.any;
    }
    look(ctx, ()).await
}

async fn look(ctx: &Ctx, (): ()) -> ActionResult<View> {
    Ok(View { count: ctx.state.count, any: ctx.state.any().clone() })
}

async fn meddle(ctx: &Ctx, (): ()) -> ActionResult<usize> {
    let mut any = ctx.state.any();
    let mut list: Vec<Value> = serde_json::from_value(json!(*any))?;
    list.push(0.into());
    *any = Some(to_raw_value(&list)?.into());
    Ok(list.len())
}

async fn again(ctx: &mut Ctx, argument: Value) -> ActionResult {
    ctx.state.count += 1000;
    let reason = argument["reason"].as_str().unwrap_or_default();
    let error = Error::new(Code::Unavailable, reason, "try again");
    Err(match argument["pause_ms"].as_u64() {
        Some(pause) => error.retryable_after(Duration::from_millis(pause)).into(),
        None => error.retryable().into(),
    })
}

async fn differ(ctx: &Ctx, argument: Usual) -> ActionResult<Value> {
    let state = differences(ctx.state.usual.as_ref());
    Ok(json!({"argument": differences(Some(&argument)), "state": state}))
}

async fn spoil(ctx: &mut Ctx, argument: Metadata) -> ActionResult<Option<Any>> {
    let value = match argument["value"].as_str() {
        "nan" => Any::Float { price: f64::NAN },
        // Serde cannot write a time before 1970.
        _ => Any::Time { price: UNIX_EPOCH - Duration::from_secs(1) },
    };
    let mut spoiled = Some(Any::Spoiled { list: (0, 1, Box::new(value)) });
    if argument["where"] == "state" {
        *ctx.state.any() = spoiled.take();
    }
    Ok(spoiled)
}

async fn beat(ctx: &mut Ctx, Millis { ms }: Millis) -> ActionResult<Value> {
    let start = Instant::now();
    while start.elapsed() < Duration::from_millis(ms) {
        ctx.heartbeat();
        sleep(Duration::from_millis(50)).await;
    }
    Ok(json!({}))
}

async fn leave(ctx: &mut Ctx, (): ()) -> ActionResult<Value> {
    ctx.state.count += 1;
    ctx.delete();
    Ok(json!({"count": ctx.state.count}))
}
