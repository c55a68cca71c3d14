//! The type `ConformanceSecond`, which is the second version of an application's actor.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use callboard::{Action, ActionResult, ActorType, Context};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const REMIND: Action<(), Value> = Action::json("ConformanceSecond", "remind");

#[derive(Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Journal {
    title: String,
    limit: usize,
    counts: HashMap<String, u64>,
    events: VecDeque<Event>,
    reminders: u64,
}

impl Default for Journal {
    fn default() -> Self {
        Self {
            title: String::new(),
            limit: 2,
            counts: HashMap::new(),
            events: VecDeque::new(),
            reminders: 0,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Event {
    name: String,
}

pub(crate) fn actor() -> ActorType<Journal> {
    ActorType::json("ConformanceSecond")
        .migrate_json(1, |fields, _version| {
            let title = fields.remove("name").ok_or("the field name is missing")?;
            fields.insert("title".into(), title);
            Ok(())
        })
        .action("record", record)
        .action(REMIND, remind)
}

async fn record(ctx: &mut Context<Journal>, event: Event) -> ActionResult<usize> {
    let journal = &mut ctx.state;
    *journal.counts.entry(event.name.clone()).or_default() += 1;
    journal.events.push_back(event);
    while journal.events.len() > journal.limit {
        journal.events.pop_front();
    }
    ctx.set_timer("reminder", REMIND.to(ctx.key(), &()).after(Duration::from_hours(1)));
    Ok(ctx.state.events.len())
}

async fn remind(ctx: &mut Context<Journal>, (): ()) -> ActionResult<Value> {
    ctx.state.reminders += 1;
    let Journal { title, limit, counts, events, reminders } = &ctx.state;
    let names = Vec::from_iter(events.iter().map(|event| &event.name));
    Ok(json!({
        "title": title, "limit": limit, "counts": counts, "reminders": reminders, "names": names,
    }))
}
