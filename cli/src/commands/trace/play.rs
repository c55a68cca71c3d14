//! `callboard trace play FILE`: replays recorded turns. Each turn starts from its recorded state, so one difference
//! does not cause others.

use std::{
    collections::{BTreeMap, HashSet, btree_map::Entry},
    io::{self, Write},
    path::PathBuf,
};

use callboard_proto::{
    control::v1::{ActorData, DeleteActorRequest, GetActorTypeRequest, ImportActorsRequest},
    gateway::v1::{
        GetStateRequest, InvokeRequest, invoke_request::Argument, invoke_response::Reply,
    },
    json::Json,
    types::v1::{ActorId, Durability, Kind, Payload},
};
use callboard_types::text;
use clap::Args;
use serde::Serialize;

use crate::{
    actor_ref::name_of,
    args::Global,
    commands::turn::{Turn, Value},
    connection::Connection,
    failure::{Exit, Failure},
    output::{Format, Printable, visible},
    payload,
};

/// Error reasons that the action itself did not cause.
const RUNTIME_ERROR_REASONS: [&str; 3] = ["HOST_LOST", "TURN_TIMED_OUT", "CANCELLED"];
/// The maximum number of differences reported per turn.
const DIFFERENCES_MAX: usize = 20;

/// The arguments of `callboard trace play`.
#[derive(Args)]
#[command(
    after_help = "The actions really run, including their side effects on other actors and outside Callboard.\nThey \
                  run in the system in which they were recorded. To use another system, pass --system with any name \
                  except `default`.\nThe exit code is 1 if any turn \
         differs."
)]
pub(crate) struct PlayArgs {
    /// File written by `callboard trace --record`
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Replay even if the recorded actors already have state on the node. Their stored state is overwritten
    #[arg(long)]
    overwrite: bool,
}

/// The properties of an actor type that a replay needs.
struct Type {
    kind: Kind,
    stores: bool,
    descriptor_set: Vec<u8>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Difference {
    line: usize,
    actor: String,
    action: String,
    /// The location of the difference: `outcome`, `reply` or `state`, followed by the path to the field.
    at: String,
    recorded: Option<Json>,
    played: Option<Json>,
}

// === impl PlayArgs ===

impl PlayArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut turns = self.read()?;
        let connection = global.connect().await?;
        if global.system != "default" {
            turns.iter_mut().for_each(|(_, turn)| turn.system.clone_from(&global.system));
        }
        let total = turns.len();
        let turns: Vec<_> = turns.into_iter().filter(|(_, turn)| can_be_played(turn)).collect();
        if turns.iter().all(|(_, turn)| turn.values().next().is_none()) {
            let text =
                format!("none of the {total} turns of {} can be played", self.file.display());
            let advice =
                "record with `callboard trace --record`; raise --value-bytes if values are large";
            return Err(Failure::usage(text).advice(advice));
        }
        let types = self.prepare(&connection, &turns).await?;
        for ((_, name), _) in types
            .iter()
            .filter(|(_, actor_type)| !actor_type.stores && actor_type.kind != Kind::Pooled)
        {
            global.reporter().warn(&format!(
                "{name} is volatile, so its actors cannot be given their recorded states; turns may differ \
                     as a result"
            ));
        }
        let mut differences = Vec::new();
        let mut differ = 0;
        for (line, turn) in &turns {
            let actor_type = &types[&(turn.system.clone(), turn.r#type.clone())];
            let mismatches = play(&connection, turn, actor_type)
                .await
                .map_err(|it| it.at(&self.place(*line)))?;
            differ += usize::from(!mismatches.is_empty());
            differences.extend(mismatches.into_iter().map(|(at, recorded, played)| Difference {
                line: *line,
                actor: turn.name(),
                action: turn.action.clone(),
                at,
                recorded,
                played,
            }));
        }
        let mut printer = global.printer();
        match global.output {
            Format::Table => differences.iter().try_for_each(|it| printer.one(it))?,
            _ => printer.list(&differences, false)?,
        }
        let mut summary = format!("turns played: {}; that differ: {differ}", turns.len());
        if total > turns.len() {
            summary += &format!(
                "; skipped: {} (init turns, interrupted turns, and turns with a value too large to record)",
                total - turns.len()
            );
        }
        if differ > 0 {
            return Err(Failure::new(Exit::Other, "TURNS_DIFFER", summary));
        }
        global.reporter().note(&summary);
        Ok(())
    }

    fn place(&self, line: usize) -> String {
        format!("{}, line {line}", self.file.display())
    }

    /// Reads the turns with their line numbers. Fails if any line is invalid, so that nothing is replayed.
    fn read(&self) -> Result<Vec<(usize, Turn)>, Failure> {
        let bytes = std::fs::read(&self.file).map_err(|error| error.to_string());
        let text = bytes.and_then(text::decode);
        let text = text.map_err(|why| {
            Failure::usage(format!("{} cannot be read: {why}", self.file.display()))
        })?;
        let turn = |line: &str| {
            let turn: Turn = serde_json::from_str(line).map_err(|error| match error.is_eof() {
                true => "the line is cut off".to_owned(),
                false => format!("the line is not a recorded turn: {error}"),
            })?;
            if turn.r#type.is_empty() || turn.action.is_empty() {
                return Err(
                    "the line is not a recorded turn: it has no type or no action".to_owned()
                );
            }
            turn.values().try_for_each(|(_, value)| value.payload().map(drop))?;
            Ok(turn)
        };
        let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
        let turns = lines.map(|(number, line)| match turn(line) {
            Ok(turn) => Ok((number, turn)),
            Err(why) => Err(Failure::usage(why).at(&self.place(number))),
        });
        turns.collect()
    }

    /// Fetches the actor types. Unless `--overwrite` is set, fails if a recorded actor already has state, which
    /// suggests that the user is connected to the cluster where the turns were recorded.
    async fn prepare(
        &self,
        connection: &Connection,
        turns: &[(usize, Turn)],
    ) -> Result<BTreeMap<(String, String), Type>, Failure> {
        let mut types = BTreeMap::new();
        let mut seen = HashSet::new();
        for (_, turn) in turns {
            let actor_type = match types.entry((turn.system.clone(), turn.r#type.clone())) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(type_of(connection, turn).await?),
            };
            let id = id_of(turn, actor_type);
            if !self.overwrite
                && seen.insert(id.clone())
                && state_of(connection, &id, actor_type).await?.is_some()
            {
                let text = format!(
                    "{} already has a state on the node at {}; nothing was played",
                    visible(&name_of(&id)),
                    connection.address()
                );
                return Err(Failure::new(Exit::Conflict, "ACTOR_EXISTS", text)
                    .advice("play against `callboard dev --ephemeral`, or pass --overwrite to discard the state"));
            }
        }
        Ok(types)
    }
}

fn can_be_played(turn: &Turn) -> bool {
    let is_init = turn.request_id.starts_with("init-")
        && ["init", "setup"].contains(&&*turn.action.to_lowercase());
    let ended =
        turn.error.as_ref().is_none_or(|error| !RUNTIME_ERROR_REASONS.contains(&&*error.reason));
    !is_init && ended && turn.values().all(|(_, value)| value.data.is_some())
}

async fn type_of(connection: &Connection, turn: &Turn) -> Result<Type, Failure> {
    let request = GetActorTypeRequest {
        system: turn.system.clone(),
        r#type: turn.r#type.clone(),
        ..Default::default()
    };
    let answer = connection.call(connection.types().get_actor_type(request)).await?;
    let actor_type = answer.r#type.unwrap_or_default();
    if actor_type.hosts == 0 {
        let text = format!(
            "no host of {} is connected to {}; nothing was played",
            turn.r#type,
            connection.address()
        );
        return Err(
            Failure::new(Exit::Unavailable, "NO_HOST", text).advice("connect a host to that node")
        );
    }
    let definition = actor_type.definition.unwrap_or_default();
    let stores = definition.durability() != Durability::Volatile;
    Ok(Type { kind: definition.kind(), stores, descriptor_set: answer.descriptor_set.into() })
}

fn id_of(turn: &Turn, actor_type: &Type) -> ActorId {
    let key = if actor_type.kind == Kind::Pooled { String::new() } else { turn.key.clone() };
    ActorId { system: turn.system.clone(), r#type: turn.r#type.clone(), key }
}

async fn state_of(
    connection: &Connection,
    id: &ActorId,
    actor_type: &Type,
) -> Result<Option<Payload>, Failure> {
    if actor_type.kind == Kind::Pooled {
        return Ok(None);
    }
    let request = GetStateRequest { actor: Some(id.clone()), ..GetStateRequest::default() };
    Ok(connection.call(connection.gateway().get_state(request)).await?.state)
}

type Found = Vec<(String, Option<Json>, Option<Json>)>;

/// Restores the recorded state, repeats the call, and returns the differences as (place, recorded, played).
async fn play(connection: &Connection, turn: &Turn, actor_type: &Type) -> Result<Found, Failure> {
    let id = id_of(turn, actor_type);
    let payload_of = |value: &Option<Value>| value.as_ref().and_then(|value| value.payload().ok());
    // The state of a volatile actor cannot be imported; only its own turns can set it.
    match payload_of(&turn.state_before) {
        _ if !actor_type.stores => {}
        None => {
            let request = DeleteActorRequest { actor: Some(id.clone()) };
            connection.call(connection.actors().delete_actor(request)).await?;
        }
        state => {
            let actors = vec![ActorData { actor: Some(id.clone()), state, ..ActorData::default() }];
            let request = ImportActorsRequest { actors, replace: true, validate_only: false };
            connection.call(connection.data().import_actors(request)).await?;
        }
    }
    let request = InvokeRequest {
        actor: Some(id.clone()),
        action: turn.action.clone(),
        argument: payload_of(&turn.argument).map(Argument::Payload),
        ..InvokeRequest::default()
    };
    let (outcome, reply) = match connection.call(connection.gateway().invoke(request)).await {
        Ok(answer) => ("ok".to_owned(), answer.reply),
        Err(failure)
            if matches!(failure.exit(), Exit::Unavailable | Exit::Deadline | Exit::Denied) =>
        {
            return Err(failure);
        }
        Err(failure) => (failure.reason().to_owned(), None),
    };
    let json = |it: Option<Payload>| {
        Some(payload::to_display_json(&it.unwrap_or_default(), &actor_type.descriptor_set))
    };
    let mut differences = Found::new();
    let recorded = turn.error.as_ref().map_or("ok", |error| &error.reason);
    if outcome != recorded {
        differences.push((
            "outcome".into(),
            Some(Json::String(recorded.into())),
            Some(Json::String(outcome)),
        ));
    } else {
        let reply = reply
            .and_then(|it| if let Reply::Payload(payload) = it { Some(payload) } else { None });
        compare("reply", json(payload_of(&turn.reply)), json(reply), &mut differences);
    }
    let state = state_of(connection, &id, actor_type).await?;
    compare("state", json(payload_of(&turn.state_after)), json(state), &mut differences);
    Ok(differences)
}

/// Collects the paths of fields that differ, ignoring field order and number formatting.
fn compare(at: &str, recorded: Option<Json>, played: Option<Json>, found: &mut Found) {
    match (recorded, played) {
        _ if found.len() >= DIFFERENCES_MAX => {}
        (Some(Json::Object(recorded)), Some(Json::Object(mut played))) => {
            for (name, value) in recorded {
                compare(&format!("{at}.{name}"), Some(value), played.remove(&name), found);
            }
            for (name, value) in played {
                compare(&format!("{at}.{name}"), None, Some(value), found);
            }
        }
        (Some(Json::Array(recorded)), Some(Json::Array(played))) => {
            let count = recorded.len().max(played.len());
            let mut recorded = recorded.into_iter();
            let mut played = played.into_iter();
            (0..count).for_each(|index| {
                compare(&format!("{at}[{index}]"), recorded.next(), played.next(), found);
            });
        }
        (Some(recorded), Some(played)) if is_same(&recorded.to_string(), &played.to_string()) => {}
        (recorded, played) => found.push((at.to_owned(), recorded, played)),
    }
}

fn is_same(a: &str, b: &str) -> bool {
    // Compare integers as text, because large ones lose precision as floats.
    let has_fraction = a.contains(['.', 'e', 'E']) || b.contains(['.', 'e', 'E']);
    a == b || (has_fraction && a.parse::<f64>().is_ok_and(|a| b.parse() == Ok(a)))
}

impl Printable for Difference {
    const KIND: &'static str = "Difference";
    const COLUMNS: &'static [&'static str] = &["ACTOR", "ACTION", "AT"];

    fn cells(&self) -> Vec<String> {
        vec![self.actor.clone(), self.action.clone(), self.at.clone()]
    }

    fn name(&self) -> String {
        self.actor.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let text =
            |value: &Option<Json>| value.as_ref().map_or_else(|| "nothing".into(), Json::to_string);
        let Self { line, actor, action, at, recorded, played } = self;
        let text_line = format!(
            "line {line}, {actor} {action}: {at} was {}, is {}",
            text(recorded),
            text(played)
        );
        writeln!(out, "{}", visible(&text_line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_are_reported_by_path_and_formatting_is_ignored() {
        let ways = |recorded: &str, played: &str| {
            let mut found = Found::new();
            compare("state", Json::parse(recorded).ok(), Json::parse(played).ok(), &mut found);
            found.into_iter().map(|(at, ..)| at).collect::<Vec<_>>()
        };
        assert_eq!(ways(r#"{"a": 2.0, "b": [1e2]}"#, r#"{"b": [100], "a": 2}"#), [""; 0]);
        assert_eq!(ways("9007199254740993", "9007199254740992"), ["state"]);
        let found = ways(r#"{"a": {"b": [1, 2]}, "c": null}"#, r#"{"a": {"b": [1]}, "d": "2"}"#);
        assert_eq!(found, ["state.a.b[1]", "state.c", "state.d"]);
    }
}
