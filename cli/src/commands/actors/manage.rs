//! `callboard actors checkpoint|deactivate|cancel|delete|restore TYPE/KEY`: operations on a single actor.

use callboard_proto::control::v1::{
    ActorCondition, CancelCallRequest, CheckpointActorRequest, DeactivateActorRequest,
    DeleteActorRequest, GetActorRequest, RestoreActorRequest, restore_actor_request::At,
};
use clap::{Args, builder::NonEmptyStringValueParser};

use crate::{
    actor_ref::ActorRef,
    args::Global,
    connection::Connection,
    failure::{Exit, Failure},
    output::Confirmation,
    shell::word,
};

/// The arguments of `callboard actors checkpoint`, `deactivate` and `delete`.
#[derive(Args)]
pub(crate) struct ActorArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,
}

/// The arguments of `callboard actors cancel`.
#[derive(Args)]
pub(crate) struct CancelArgs {
    /// Actor that receives the call, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type. To cancel a timer or a
    /// delayed one-way call, give the actor that created the timer or call instead
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,
    /// Request id of the call to cancel. Default: the running call
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    request_id: String,
    /// Name of the timer to cancel
    #[arg(long, value_name = "NAME", conflicts_with = "request_id", value_parser = NonEmptyStringValueParser::new())]
    timer: Option<String>,
}

/// The arguments of `callboard actors restore`.
#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,
    /// The revision or time to restore
    #[command(flatten)]
    at: AtArgs,
}

/// Selects a past state by revision or by time.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct AtArgs {
    /// Select the state at this revision
    #[arg(long, value_name = "N")]
    pub(super) revision: Option<u64>,
    /// Timestamp in Unix milliseconds. Selects the state that the actor had at that moment
    #[arg(long, value_name = "MS")]
    pub(super) time: Option<i64>,
}

// === impl ActorArgs ===

impl ActorArgs {
    /// Saves the actor.
    pub(super) async fn checkpoint(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = CheckpointActorRequest { actor: Some(self.actor.in_system(&global.system)) };
        let saved = connection.call(connection.actors().checkpoint_actor(request)).await;
        let saved = self.explain_timeout(global, &connection, saved).await?;
        self.check_existed(saved.revision)?;
        global.reporter().note(&format!("saved {} at revision {}", self.actor, saved.revision));
        global.confirm(
            &Confirmation::new("saved", "actor", &self.actor).with("revision", saved.revision),
        )
    }

    /// Removes the actor from memory.
    pub(super) async fn deactivate(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = DeactivateActorRequest { actor: Some(self.actor.in_system(&global.system)) };
        connection.check_actor(self.actor.in_system(&global.system)).await?;
        let answer = connection.call(connection.actors().deactivate_actor(request)).await;
        self.explain_timeout(global, &connection, answer).await?;
        global.reporter().note(&format!("deactivated {}", self.actor));
        global.confirm(&Confirmation::new("deactivated", "actor", &self.actor))
    }

    /// Deletes the actor.
    pub(super) async fn delete(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = DeleteActorRequest { actor: Some(self.actor.in_system(&global.system)) };
        let response = connection.call(connection.actors().delete_actor(request)).await;
        let response = self.explain_timeout(global, &connection, response).await?;
        self.check_existed(response.revision)?;
        global
            .reporter()
            .note(&format!("deleted {} at revision {}", self.actor, response.revision));
        global.confirm(
            &Confirmation::new("deleted", "actor", &self.actor).with("revision", response.revision),
        )
    }

    /// Fails if the actor has never had a turn. A deleted actor keeps its revision, so a deletion can be repeated.
    fn check_existed(&self, revision: u64) -> Result<(), Failure> {
        if revision > 0 {
            return Ok(());
        }
        let text = format!("actor {} has no state; nothing was changed", self.actor);
        Err(Failure::new(Exit::NotFound, "UNKNOWN_ACTOR", text)
            .advice("check the key with `callboard actors list`"))
    }

    /// Names the cause if an operation has timed out behind a call that waits for a host.
    async fn explain_timeout<T>(
        &self,
        global: &Global,
        connection: &Connection,
        answer: Result<T, Failure>,
    ) -> Result<T, Failure> {
        let failure = match answer {
            Err(failure) if failure.exit() == Exit::Deadline || failure.reason() == "NO_HOST" => {
                failure
            }
            answer => return answer,
        };
        let id = self.actor.in_system(&global.system);
        let request = GetActorRequest { actor: Some(id.clone()), ..GetActorRequest::default() };
        let actor = connection.call(connection.actors().get_actor(request)).await.ok();
        let actor =
            actor.and_then(|it| it.actor).filter(|it| it.condition() == ActorCondition::NoHost);
        let Some(call) = actor.and_then(|it| it.waiting.into_iter().next()) else {
            return Err(failure);
        };
        let name = word(&self.actor.to_string());
        let system = word(&id.system);
        Err(failure.advice(format!(
            "an earlier call to {name} waits for a host. Start a host of {}, or cancel that call with `callboard actors \
             cancel {name} --request-id {} --system {system}`. `callboard purge` cancels all calls and deletes the actor",
            id.r#type,
            word(&call.request_id),
        )))
    }
}

// === impl CancelArgs ===

impl CancelArgs {
    /// Cancels the call. Fails with exit code 3 if the call is not found.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let actor = Some(self.actor.in_system(&global.system));
        let request_id = match &self.timer {
            Some(name) => self.id_of_timer(global, &connection, name).await?,
            None => self.request_id,
        };
        let is_named = !request_id.is_empty();
        let request = CancelCallRequest { actor, request_id: request_id.clone() };
        let answer = connection.call(connection.actors().cancel_call(request)).await?;
        if !answer.cancelled && !is_named {
            let advice = "select a queued call with --request-id; `callboard actors get` lists the queued calls";
            let text = format!("{} has no running call", self.actor);
            return Err(Failure::new(Exit::NotFound, "UNKNOWN_CALL", text).advice(advice));
        }
        if !answer.cancelled {
            let text = format!(
                "{} has no queued or running call with this request id; the call may have completed",
                self.actor
            );
            return Err(Failure::new(Exit::NotFound, "UNKNOWN_CALL", text));
        }
        global.reporter().note("cancelled the call; it will not be retried");
        global.confirm(
            &Confirmation::new("cancelled", "call", &request_id)
                .with("actor", self.actor.to_string()),
        )
    }

    async fn id_of_timer(
        &self,
        global: &Global,
        connection: &Connection,
        name: &str,
    ) -> Result<String, Failure> {
        let request = GetActorRequest {
            actor: Some(self.actor.in_system(&global.system)),
            timer: name.to_owned(),
        };
        let answer = connection.call(connection.actors().get_actor(request)).await?;
        let actor = answer.actor.unwrap_or_default();
        let timer = actor.pending.into_iter().find(|call| call.timer == name);
        timer.map(|call| call.request_id).ok_or_else(|| {
            let among = if actor.more_pending { " among its earliest pending calls" } else { "" };
            let text = format!("{} has no timer {name:?}{among}", self.actor);
            Failure::new(Exit::NotFound, "UNKNOWN_CALL", text)
                .advice("`callboard actors get` lists the timers")
        })
    }
}

// === impl RestoreArgs ===

impl RestoreArgs {
    /// Restores a past state of the actor as a new revision.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let at = self.at.revision.map(At::Revision).or(self.at.time.map(At::TimeMs));
        let actor = Some(self.actor.in_system(&global.system));
        let request = RestoreActorRequest { actor, at };
        let answer = connection.call(connection.actors().restore_actor(request)).await?;
        global.reporter().note(&format!(
            "restored {} to the state of revision {}; its new revision is {}",
            self.actor, answer.restored, answer.revision
        ));
        let confirmation = Confirmation::new("restored", "actor", &self.actor);
        global.confirm(
            &confirmation
                .with("revision", answer.revision)
                .with("restoredRevision", answer.restored),
        )
    }
}
