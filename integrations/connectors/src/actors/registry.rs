//! Hosts the two actors of the reserved system: the registry of definitions, and the status.

mod machine;

use std::sync::Arc;

use callboard::raw::{BoxFuture, Handler, Registration, TurnInput, TurnOutput};
use callboard_connect_api::{Applied, Apply, Kind, Named, REGISTRY, Registry, STATUS, SYSTEM};
use callboard_proto::types::v1::{self as pb, ActionDefinition};
use tokio::sync::Notify;

pub(crate) use self::machine::Resolved;
use super::{action, actor_type, json, json_argument, json_state, no_reply, status};
use crate::{definition::validation::validate, policy::Policy};

/// The size up to which the registry may grow. It must fit into a 1 MiB reply.
const REGISTRY_BYTES_MAX: usize = 900 << 10;

pub(crate) fn registration() -> Registration {
    let reads = ["check", "get"].map(|name| ActionDefinition { read_only: true, ..action(name) });
    let writes = ["apply", "pause", "resume", "seek", "delete", "resolve"].map(action);
    let types = vec![
        actor_type(REGISTRY, pb::Kind::Named, reads.into_iter().chain(writes).collect()),
        actor_type(STATUS, pb::Kind::Named, vec![action("report")]),
    ];
    Registration { system: SYSTEM.into(), types, ..Registration::default() }
}

pub(crate) struct Management {
    pub(crate) policy: Arc<Policy>,
    /// Makes this process read the registry before its next regular poll.
    pub(crate) changed: Arc<Notify>,
}

impl Handler for Management {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        Box::pin(async move {
            let is_status = input.handle.actor().r#type == STATUS;
            if is_status { status::turn(&input) } else { self.turn(&input) }
                .unwrap_or_else(TurnOutput::error)
        })
    }
}

impl Management {
    fn turn(&self, input: &TurnInput) -> callboard::Result<TurnOutput> {
        let mut registry: Registry = json_state(input)?;
        let version = registry.version;
        let action = input.handle.turn().action.as_str();
        let name = || json_argument(input).map(|Named { name }| name);
        let reply = match action {
            "get" => {
                json(&(json_argument::<Option<u64>>(input)? != Some(version)).then_some(&registry))
            }
            "apply" | "check" => {
                let now_ms = input.handle.turn().created_at_ms;
                json(&self.apply(&mut registry, json_argument(input)?, now_ms)?)
            }
            "pause" | "resume" => {
                json(&machine::pause(&mut registry, &name()?, action == "pause")?)
            }
            "delete" => json(&machine::delete(&mut registry, &name()?)?),
            "seek" => json(&machine::seek(&mut registry, &json_argument(input)?)?),
            "resolve" => json(&machine::resolve(&mut registry, json_argument(input)?)?),
            _ => return Ok(no_reply()),
        };
        let mut output = TurnOutput::reply(reply);
        if registry.version != version {
            let state = json(&registry);
            // Space remains for the actions that an admin needs to get below the limit again.
            if state.data.len() > REGISTRY_BYTES_MAX
                && matches!(action, "apply" | "check" | "resolve")
            {
                return Err(machine::invalid(format!(
                    "the definitions and start offsets of all connectors would exceed {REGISTRY_BYTES_MAX} bytes"
                )));
            }
            output.state = Some(state);
            self.changed.notify_one();
        }
        Ok(output)
    }

    fn apply(
        &self,
        registry: &mut Registry,
        request: Apply,
        now_ms: i64,
    ) -> callboard::Result<Vec<Applied>> {
        let Apply { sources, sinks, bridges, prune } = request;
        let mut desired = Vec::new();
        for (kind, definitions) in
            [(Kind::Source, sources), (Kind::Sink, sinks), (Kind::Bridge, bridges)]
        {
            for (name, definition) in definitions {
                let valid = validate(&name, kind, definition, &self.policy);
                desired.push(
                    valid.map_err(|error| machine::invalid(format!("{kind} {name:?}: {error}")))?,
                );
            }
        }
        machine::apply::apply(registry, desired, prune, now_ms)
    }
}
