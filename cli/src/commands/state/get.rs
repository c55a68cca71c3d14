//! `callboard state get TYPE/KEY`.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use callboard_proto::{gateway::v1::GetStateRequest, json::Json};
use clap::Args;
use serde::Serialize;

use crate::{
    actor_ref::{ActorRef, name_of},
    args::Global,
    commands::types::state_as_json,
    failure::{Exit, Failure},
    output::Printable,
};

/// The arguments of `callboard state get`.
#[derive(Args)]
pub(crate) struct GetArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct State {
    actor: String,
    revision: u64,
    state: Json,
    tags: BTreeMap<String, String>,
}

impl Printable for State {
    const KIND: &'static str = "State";
    const COLUMNS: &'static [&'static str] = &["ACTOR", "REVISION", "STATE"];

    fn cells(&self) -> Vec<String> {
        vec![self.actor.clone(), self.revision.to_string(), self.state.to_string()]
    }

    fn name(&self) -> String {
        self.actor.clone()
    }

    /// Writes only the state. The actor's name and revision go to stderr.
    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        serde_json::to_writer_pretty(&mut *out, &self.state)?;
        writeln!(out)
    }
}

// === impl GetArgs ===

impl GetArgs {
    /// Prints the state. Fails with exit code 3 if the actor has no committed state.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let actor = self.actor.in_system(&global.system);
        let request =
            GetStateRequest { actor: Some(actor.clone()), as_json: false, as_json_text: true };
        let answer = connection.call(connection.gateway().get_state(request)).await?;
        if !answer.exists {
            let message = format!("{} has no committed state", self.actor);
            return Err(Failure::new(Exit::NotFound, "NO_STATE", message)
                .advice("call the actor once, or check the key: keys are compared byte for byte"));
        }
        global.reporter().detail(&format!("{} is at revision {}", self.actor, answer.revision));
        let revision = answer.revision;
        let tags = answer.tags.into_iter().collect();
        let state = match Json::parse(&answer.json_text) {
            Ok(from_server) => from_server,
            Err(_) => state_as_json(&connection, &actor, answer.state).await?,
        };
        Ok(global.printer().one(&State { actor: name_of(&actor), revision, state, tags })?)
    }
}

#[cfg(test)]
mod tests {
    use crate::output::{Format, Printer};

    use super::*;

    fn printed(format: Format) -> String {
        let state = State {
            actor: "Counter/u1".into(),
            revision: 4,
            state: crate::payload::parse_inline(r#"{"total": "12"}"#).expect("JSON"),
            tags: BTreeMap::from([("tier".into(), "gold".into())]),
        };
        let mut out = Vec::new();
        Printer::new(format, &mut out).one(&state).expect("writing to a Vec cannot fail");
        String::from_utf8(out).expect("output is text")
    }

    #[test]
    fn the_json_contract_of_state_holds() {
        insta::assert_snapshot!(printed(Format::Json), @r#"
        {
          "apiVersion": "callboard.io/cli/v1",
          "kind": "State",
          "actor": "Counter/u1",
          "revision": 4,
          "state": {
            "total": "12"
          },
          "tags": {
            "tier": "gold"
          }
        }
        "#);
    }

    #[test]
    fn text_output_is_only_the_state() {
        insta::assert_snapshot!(printed(Format::Table), @r#"
        {
          "total": "12"
        }
        "#);
    }
}
