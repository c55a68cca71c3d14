//! `callboard workflows start`, `signal`, `cancel`, `terminate` and `fork`, which each call an action of a run.

use std::io::{self, Write};

use callboard_proto::{
    gateway::v1::{InvokeRequest, InvokeResponse, invoke_request::Argument},
    json::Json,
};
use callboard_types::workflows::{FORK, RESULT, SIGNAL_PREFIX, SIGNAL_WITH_START, START};
use callboard_workflow::{Repeats, Status};
use clap::{Args, builder::NonEmptyStringValueParser};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::parse_run;
use crate::{
    actor_ref::ActorRef,
    args::Global,
    commands::invoke::{self, ReplyDecoder},
    connection::{Connection, RETRY_PAUSE},
    failure::{Exit, Failure},
    output::{Confirmation, Printable},
    payload,
    read_call::parse_reply,
};

/// The arguments of `callboard workflows start`.
#[derive(Args)]
#[command(
    after_help = "Starting a run again with the same id and input changes nothing.\n\nExamples:\n  \
    callboard workflows start Onboard/u1 -d '{\"email\": \"ann@example.com\"}'\n  \
    callboard workflows start Report -d @input.json --wait"
)]
pub(crate) struct StartArgs {
    /// Run to start. Without an id, the run gets a new one
    #[arg(value_name = "WORKFLOW[/ID]")]
    run: ActorRef,

    /// The input as JSON. Use @FILE to read it from a file, or - to read it from stdin
    #[arg(short, long, value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    data: Option<String>,

    /// Wait without a time limit, and print the result. Fails if the run fails or is blocked
    #[arg(long)]
    wait: bool,
}

/// The arguments of `callboard workflows signal`.
#[derive(Args)]
pub(crate) struct SignalArgs {
    /// Run that receives the signal
    #[arg(value_name = "WORKFLOW/ID", value_parser = parse_run)]
    run: ActorRef,

    /// Name of the signal
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,

    /// The signal's value as JSON. Use @FILE to read it from a file, or - to read it from stdin
    #[arg(short, long, value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    data: Option<String>,

    /// Start the run with this input if it does not exist. Use null for no input
    #[arg(long, value_name = "JSON|@FILE", allow_negative_numbers = true)]
    start: Option<String>,

    /// Request id (idempotency key): signals with the same id are delivered once. Default: a new id
    #[arg(long, value_name = "REQUEST_ID")]
    key: Option<String>,
}

/// The arguments of `callboard workflows cancel` and `terminate`.
#[derive(Args)]
pub(crate) struct StopArgs {
    /// Run to end
    #[arg(value_name = "WORKFLOW/ID", value_parser = parse_run)]
    run: ActorRef,

    /// Text for the run's error and timeline
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

/// The arguments of `callboard workflows fork`.
#[derive(Args)]
#[command(after_help = "Example:\n  callboard workflows fork Onboard/u1 u1-again --before credit")]
pub(crate) struct ForkArgs {
    /// Run to copy. It stays unchanged
    #[arg(value_name = "WORKFLOW/ID", value_parser = parse_run)]
    run: ActorRef,

    /// Id of the new run, or WORKFLOW/ID
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    new_id: String,

    /// Name of the first operation that the new run performs itself, with its scopes
    #[arg(long, value_name = "OPERATION")]
    before: String,
}

#[derive(Serialize, Deserialize)]
struct Started {
    #[serde(skip_deserializing)]
    run: String,
    status: Status,
    created: bool,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    result: Option<Json>,
}

impl Printable for Started {
    const KIND: &'static str = "WorkflowStart";
    const COLUMNS: &'static [&'static str] = &["RUN", "STATUS"];

    fn cells(&self) -> Vec<String> {
        vec![self.name(), self.status.name().into()]
    }

    fn name(&self) -> String {
        self.run.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        match &self.result {
            Some(result) => serde_json::to_writer_pretty(&mut *out, result)?,
            None => write!(out, "{}", crate::name::encode(&self.run))?,
        }
        writeln!(out)
    }
}

/// Calls the actions of runs.
pub(super) struct RunClient<'a> {
    global: &'a Global,
    pub(super) connection: Connection,
}

impl<'a> RunClient<'a> {
    /// Connects, and rejects an actor type, which may have its own action named `start` or `cancel`.
    pub(super) async fn connect(global: &'a Global, workflow: &str) -> Result<Self, Failure> {
        let connection = global.connect().await?;
        match super::require(&connection, &global.system, workflow).await {
            // The role `caller` may use runs, but may not read types.
            Err(failure) if failure.exit() != Exit::Denied => Err(failure),
            _ => Ok(Self { global, connection }),
        }
    }

    pub(super) async fn call(
        &self,
        run: &ActorRef,
        action: &str,
        argument: Option<String>,
    ) -> Result<InvokeResponse, Failure> {
        self.call_with_id(run, action, argument, &Uuid::now_v7().to_string()).await
    }

    async fn call_with_id(
        &self,
        run: &ActorRef,
        action: &str,
        argument: Option<String>,
        request_id: &str,
    ) -> Result<InvokeResponse, Failure> {
        let request = InvokeRequest {
            actor: Some(run.in_system(&self.global.system)),
            action: action.into(),
            argument: argument.map(Argument::JsonText),
            request_id: request_id.into(),
            created_at_ms: invoke::created_at_ms(request_id),
            age_ms: invoke::age_ms(request_id),
            timeout_ms: invoke::milliseconds(self.global.timeout),
            ..InvokeRequest::default()
        };
        self.connection.call(self.connection.gateway().invoke(request)).await
    }

    async fn result(&self, run: &ActorRef) -> Result<Json, Failure> {
        let mut was_unavailable = false;
        let response = loop {
            // A JSON argument requests a JSON reply.
            match self.call(run, RESULT, Some("{}".into())).await {
                // A run's own error is never retryable, even if it is a timeout.
                Err(failure) if failure.is_retryable() && failure.reason() != "RUN_BLOCKED" => {
                    let is_unavailable = failure.exit() != Exit::Deadline;
                    if is_unavailable && !was_unavailable {
                        self.global.reporter().warn(&format!("{failure}; still waiting"));
                    }
                    was_unavailable = is_unavailable;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => break outcome?,
            }
        };
        let actor = run.in_system(&self.global.system);
        ReplyDecoder::new(&self.connection, &actor).readable(response.reply).await
    }
}

impl StartArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let input = payload::argument(self.data.as_deref())?;
        let mut run = self.run;
        if run.key.is_empty() {
            run.key = Uuid::now_v7().to_string();
        }
        let client = RunClient::connect(global, &run.actor_type).await?;
        let response = client.call(&run, START, input).await.map_err(|failure| {
            match failure.needs_same_id() {
                true => failure.advice_also(&format!("repeat the command with {run}")),
                false => failure,
            }
        })?;
        let mut started = Started { run: run.to_string(), ..parse_reply(response)? };
        if !started.created {
            let status = started.status.name();
            global.reporter().note(&format!("{run} already exists, with the status {status}"));
        }
        if self.wait {
            global.reporter().note(&format!("waiting for {run}; Ctrl-C does not stop the run"));
            started.result = Some(client.result(&run).await?);
            started.status = Status::Completed;
        }
        Ok(global.printer().one(&started)?)
    }
}

impl SignalArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let value = payload::argument(self.data.as_deref())?;
        let client = RunClient::connect(global, &self.run.actor_type).await?;
        let (action, value) = match self.start {
            None => (format!("{SIGNAL_PREFIX}{}", self.name), value),
            Some(input) => {
                let [value, input] =
                    [value, payload::argument(Some(&input))?].map(|it| it.unwrap_or("null".into()));
                let argument =
                    format!(r#"{{"signal":{},"value":{value},"input":{input}}}"#, json!(self.name));
                (SIGNAL_WITH_START.to_owned(), Some(argument))
            }
        };
        let request_id = self.key.unwrap_or_else(|| Uuid::now_v7().to_string());
        let sent = client.call_with_id(&self.run, &action, value, &request_id).await;
        sent.map_err(|failure| invoke::retry_with_same_id(failure, &request_id))?;
        confirm(global, "signalled", &self.run)
    }
}

impl StopArgs {
    pub(super) async fn run(
        self,
        global: &Global,
        action: &str,
        done: &'static str,
    ) -> Result<(), Failure> {
        let client = RunClient::connect(global, &self.run.actor_type).await?;
        let argument = self.reason.map(|reason| json!({ "reason": reason }).to_string());
        client.call(&self.run, action, argument).await?;
        confirm(global, done, &self.run)
    }
}

impl ForkArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = RunClient::connect(global, &self.run.actor_type).await?;
        let argument = json!({ "from": self.run.key, "before": self.before }).to_string();
        let fork = match parse_run(&self.new_id) {
            Ok(named) if named.actor_type == self.run.actor_type => named,
            _ => ActorRef { key: self.new_id, ..self.run },
        };
        let response = client.call(&fork, FORK, Some(argument)).await?;
        global.confirm(&note_repeats(global, "created", &fork, response))
    }
}

/// Prints the operations that a retry or a fork performs again. A node of release 0.2.0 does not name them.
pub(super) fn note_repeats(
    global: &Global,
    done: &'static str,
    run: &ActorRef,
    response: InvokeResponse,
) -> Confirmation {
    let confirmation = Confirmation::new(done, "run", run);
    let Ok(repeats) = parse_reply::<Repeats>(response) else {
        global.reporter().note(&format!("{done} {run}"));
        return confirmation;
    };
    global.reporter().note(&format!("{done} {run}; it repeats {repeats}"));
    let mut confirmation =
        confirmation.with("repeats", repeats.repeats).with("moreRepeats", repeats.more_repeats);
    for warning in &repeats.warnings {
        global.reporter().note(&format!("{}: {}", warning.reason, warning.message));
    }
    if !repeats.warnings.is_empty() {
        confirmation = confirmation.with("warnings", serde_json::json!(repeats.warnings));
    }
    if repeats.incomplete { confirmation.with("incomplete", true) } else { confirmation }
}

fn confirm(global: &Global, done: &'static str, run: &ActorRef) -> Result<(), Failure> {
    global.reporter().note(&format!("{done} {run}"));
    global.confirm(&Confirmation::new(done, "run", run))
}
