//! Reads and calls the actors through which `callboard-connect` is managed.

use std::time::{Duration, UNIX_EPOCH};

use callboard_connect_api::{Applied, Change, REGISTRY, Registry, STATUS, SYSTEM, State, Status};
use callboard_proto::{
    gateway::v1::{
        GetStateRequest, InvokeRequest, invoke_request::Argument, invoke_response::Reply,
    },
    types::v1::ActorId,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;

use crate::{
    args::Global,
    connection::Connection,
    failure::{Exit, Failure, Retry},
};

pub(super) const NOT_RUNNING: &str =
    "no callboard-connect process is running, so no events are moved";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Service<'a> {
    global: &'a Global,
    connection: Connection,
}

fn actor(name: &str) -> Option<ActorId> {
    Some(ActorId { system: SYSTEM.into(), r#type: name.into(), key: String::new() })
}

fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(json).map_err(|error| {
        Failure::new(
            Exit::Other,
            "INTERNAL",
            format!("cannot read the data of callboard-connect: {error}"),
        )
        .advice("use the same version of callboard and callboard-connect")
    })
}

impl<'a> Service<'a> {
    pub(super) async fn connect(global: &'a Global) -> Result<Self, Failure> {
        Ok(Self { global, connection: global.connect().await? })
    }

    pub(super) async fn registry(&self) -> Result<Registry, Failure> {
        self.state(REGISTRY).await
    }

    /// Returns the status, or `None` if no process has reported recently.
    pub(super) async fn status(&self) -> Result<Option<Status>, Failure> {
        let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis());
        let status: Status = self.state(STATUS).await?;
        Ok(Some(status).filter(|status| !status.is_stale(now.unwrap_or_default())))
    }

    async fn state<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, Failure> {
        let request = GetStateRequest { actor: actor(name), ..GetStateRequest::default() };
        let get_state = async || self.connection.gateway().get_state(request.clone()).await;
        match self.connection.call_with_retry(get_state).await.map(|response| response.state) {
            Ok(Some(state)) => decode(&state.data),
            Err(failure) if failure.exit() != Exit::NotFound => Err(failure),
            Ok(None) | Err(_) => Ok(T::default()),
        }
    }

    /// Calls an action of the registry.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        action: &str,
        argument: &impl Serialize,
    ) -> Result<T, Failure> {
        let request = InvokeRequest {
            actor: actor(REGISTRY),
            action: action.into(),
            argument: serde_json::to_string(argument).ok().map(Argument::JsonText),
            request_id: callboard::raw::request_id(),
            age_ms: Some(0),
            timeout_ms: u32::try_from(self.global.timeout.as_millis()).unwrap_or(u32::MAX),
            ..InvokeRequest::default()
        };
        let response = self.connection.call(self.connection.gateway().invoke(request)).await;
        match response.map_err(explain)?.reply {
            Some(Reply::JsonText(text)) => decode(text.as_bytes()),
            _ => decode(b"null"),
        }
    }

    /// Waits until all processes have applied the changes. Fails if a connector cannot work.
    pub(super) async fn wait_for(&self, changes: &[Applied], action: &str) -> Result<(), Failure> {
        let started = Instant::now();
        let mut problems = Vec::new();
        for change in changes {
            loop {
                let registry = self.registry().await?;
                let status = self.state(STATUS).await?;
                let name = &change.name;
                match Progress::of(change, &registry, &status) {
                    Progress::Pending if started.elapsed() < self.global.timeout => {
                        tokio::time::sleep(POLL_INTERVAL).await;
                        continue;
                    }
                    Progress::Pending if problems.is_empty() => {
                        let text = format!(
                            "the change is stored, but {name} has not applied it within the timeout"
                        );
                        return Err(Failure::new(Exit::Deadline, "DEADLINE_EXCEEDED", text)
                            .advice("check its state with `callboard connectors list`"));
                    }
                    Progress::Pending => problems
                        .push(format!("{name} has not applied the change within the timeout")),
                    Progress::SeekRejected(cause) => {
                        return Err(Failure::usage(format!("{name} was not moved: {cause}")));
                    }
                    Progress::Failing(cause) if action != "pause" => {
                        problems.push(format!("{name} is failing: {cause}"));
                    }
                    Progress::Waiting(cause) => {
                        self.global.reporter().warn(&format!("{name} is waiting: {cause}"));
                    }
                    Progress::Noted(note) => {
                        self.global.reporter().note(&format!("{name}: {note}"));
                    }
                    Progress::Failing(_) | Progress::Done => {}
                }
                break;
            }
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(Failure::new(Exit::Conflict, "CONNECTOR_FAILING", problems.join("\n")).advice(
            "fix the cause, and check `callboard connectors list`. The change is stored, and the connector keeps retrying",
        ))
    }
}

fn explain(failure: Failure) -> Failure {
    match failure.reason() {
        "UNKNOWN_SYSTEM" | "UNKNOWN_TYPE" | "NO_HOST" => {
            let text = "no callboard-connect process is running; nothing was changed";
            Failure::new(Exit::Unavailable, "NO_HOST", text)
                .retry(Retry::Safe)
                .advice("start callboard-connect, which checks and runs the definitions")
        }
        reason @ "INVALID_CONNECTOR" => Failure::new(Exit::Usage, reason, failure.to_string()),
        reason @ "UNKNOWN_CONNECTOR" => Failure::new(Exit::NotFound, reason, failure.to_string()),
        _ => failure,
    }
}

/// How far the processes have got with a change.
enum Progress {
    Pending,
    Done,
    /// The connector runs, with a remark.
    Noted(String),
    Waiting(String),
    Failing(String),
    SeekRejected(String),
}

impl Progress {
    fn of(change: &Applied, registry: &Registry, status: &Status) -> Self {
        let status = status.connectors.get(&change.name);
        let Some(connector) = registry.connectors.get(&change.name) else {
            return if status.is_some() { Self::Pending } else { Self::Done };
        };
        if let Some(cause) =
            connector.seek_error.clone().filter(|_| change.change != Change::Unchanged)
        {
            return Self::SeekRejected(cause);
        }
        let Some(status) = status.filter(|status| status.generation >= connector.generation) else {
            return Self::Pending;
        };
        let cause = status.cause.clone().unwrap_or_default();
        match status.state {
            State::Failing => Self::Failing(cause),
            State::Standby | State::Starting => Self::Pending,
            _ if connector.seek.is_some() => Self::Pending,
            State::Waiting => Self::Waiting(cause),
            State::Running if !cause.is_empty() => Self::Noted(cause),
            State::Running | State::Paused => Self::Done,
        }
    }
}
