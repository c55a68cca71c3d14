//! The type through which the shared table of values passes.

use std::{collections::HashMap, fmt, time::SystemTime};

use bigdecimal::BigDecimal;
use callboard::{ActionResult, ActorType, Call, Context, formats};
use chrono::TimeDelta;
use indexmap::IndexMap;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, Visitor},
};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    sample: Sample,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Sample {
    #[serde(with = "formats::timestamp")]
    at: Option<SystemTime>,
    #[serde(with = "formats::duration")]
    span: Option<TimeDelta>,
    whole: Option<i64>,
    real: Option<f64>,
    #[serde(with = "formats::decimal")]
    price: Option<BigDecimal>,
    #[serde(with = "formats::bytes")]
    bytes: Option<Vec<u8>>,
    text: Option<String>,
    colour: Option<Colour>,
    list: Option<Vec<i64>>,
    map: Option<HashMap<String, i64>>,
    ranking: Option<Ranking>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Colour {
    Red,
    Blue,
}

#[derive(Deserialize)]
struct Pass {
    to: String,
    sample: Sample,
}

pub(crate) fn actor() -> ActorType<State> {
    ActorType::json("ValuesRust")
        .action("keep", keep)
        .action("pass", pass)
        .read_only("stamp", stamp)
        .action("touch", touch)
}

async fn keep(ctx: &mut Context<State>, sample: Sample) -> ActionResult<Sample> {
    ctx.state.sample = sample.clone();
    Ok(sample)
}

async fn pass(ctx: &mut Context<State>, Pass { to, sample }: Pass) -> ActionResult<Sample> {
    ctx.state.sample = sample;
    Ok(ctx.call(Call::json(&to, ctx.key(), "keep", &ctx.state.sample)).await?)
}

async fn stamp(ctx: &Context<State>, (): ()) -> ActionResult<Sample> {
    Ok(Sample { at: Some(ctx.now()), ..Sample::default() })
}

async fn touch(ctx: &mut Context<State>, (): ()) -> ActionResult {
    ctx.state.sample.text = Some("touched".to_owned());
    Ok(())
}

/// An `IndexMap` with the encoding of its feature `serde`, which the node's build does not need.
#[derive(Clone, Default)]
struct Ranking(IndexMap<String, i64>);

impl Serialize for Ranking {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(&self.0)
    }
}

impl<'de> Deserialize<'de> for Ranking {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Ranking {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some((name, score)) = entries.next_entry()? {
            self.0.insert(name, score);
        }
        Ok(self)
    }
}
