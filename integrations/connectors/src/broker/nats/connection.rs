//! A NATS connection that reports the failures which the client library would hide.

use std::{fmt::Display, time::Duration};

use async_nats::{Client, ConnectErrorKind, ConnectOptions, Event, ServerError};
use serde::Deserialize;
use tokio::sync::{broadcast, watch};

use super::subject::check_subject;
use crate::{
    broker::Context,
    error::{Error, Result, with_causes},
    policy::{Policy, SecretName, Text},
    settings::Addresses,
    tls::Tls,
};

/// The client disconnects after two unanswered pings.
const PING_INTERVAL: Duration = Duration::from_secs(5);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of denied publishes after which a connection is replaced. The client never forgets an unanswered request.
const DENIALS_MAX: usize = 1024;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    servers: Addresses,
    username: Option<Text>,
    password: Option<SecretName>,
    token: Option<SecretName>,
    nkey: Option<SecretName>,
    credentials: Option<SecretName>,
    tls: Option<Tls>,
    #[serde(default)]
    tls_first: bool,
    inbox_prefix: Option<String>,
}

impl Settings {
    fn authentication(&self, policy: &Policy) -> Result<ConnectOptions> {
        let invalid = |text: &str| Error::Definition(text.into());
        match (&self.username, &self.password, &self.token, &self.nkey, &self.credentials) {
            (None, None, None, None, None) => Ok(ConnectOptions::new()),
            (Some(user), Some(password), None, None, None) => {
                Ok(ConnectOptions::with_user_and_password(
                    policy.text(user)?,
                    policy.secret(password)?,
                ))
            }
            (None, None, Some(token), None, None) => {
                Ok(ConnectOptions::with_token(policy.secret(token)?))
            }
            (None, None, None, Some(seed), None) => {
                Ok(ConnectOptions::with_nkey(policy.secret(seed)?.trim().into()))
            }
            (None, None, None, None, Some(file)) => {
                ConnectOptions::with_credentials(&(policy.secret(file)? + "\n")).map_err(|_| {
                    invalid("credentials: the secret is not a .creds file with a JWT and a seed")
                })
            }
            _ => Err(invalid(
                "specify only one of `username` with `password`, `token`, `nkey` and `credentials`",
            )),
        }
    }
}

/// The allowed servers, and the options to connect to them.
#[derive(Clone)]
pub(super) struct Endpoint {
    servers: Vec<String>,
    options: ConnectOptions,
}

impl Endpoint {
    pub(super) fn new(settings: &Settings, cx: Context<'_>) -> Result<Self> {
        let url = |text: &String| Ok(cx.policy.url(text, &[("nats", 4222), ("tls", 4222)])?.into());
        let servers = settings.servers.0.iter().map(url).collect::<Result<_>>()?;
        let mut options = settings
            .authentication(cx.policy)?
            .name(format!("callboard-{}", cx.name))
            // The policy has not allowed the servers that a cluster advertises.
            .ignore_discovered_servers()
            // Reconnecting cannot be turned off. The first disconnect is reported even if this attempt succeeds.
            .max_reconnects(1)
            .ping_interval(PING_INTERVAL)
            .request_timeout(Some(REQUEST_TIMEOUT));
        if let Some(tls) = &settings.tls {
            options = options.require_tls(true).tls_client_config(tls.client_config(cx.policy)?);
        }
        if settings.tls_first {
            options = options.tls_first();
        }
        if let Some(prefix) = &settings.inbox_prefix {
            check_subject("inbox_prefix", prefix, &['*', '>'])?;
            options = options.custom_inbox_prefix(prefix);
        }
        Ok(Self { servers, options })
    }

    pub(super) fn with_subscription_capacity(self, messages: usize) -> Self {
        Self { options: self.options.subscription_capacity(messages), ..self }
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        let (sender, state) = watch::channel(State::default());
        let denials = broadcast::Sender::new(DENIALS_MAX);
        let denied = denials.clone();
        let options = self.options.clone().event_callback(move |event| {
            sender.send_modify(|state| state.record(event, &denied));
            std::future::ready(())
        });
        let servers = self.servers.join(", ");
        let client = Box::pin(options.connect(&self.servers)).await.map_err(|error| {
            Error::Broker(match error.kind() {
                ConnectErrorKind::AuthorizationViolation => {
                    format!(
                        "NATS at {servers} rejected the credentials; check the user and its secret"
                    )
                }
                ConnectErrorKind::Authentication => {
                    "the NATS credentials contain no valid NKey seed".into()
                }
                _ => format!("cannot connect to NATS at {servers}: {}", with_causes(&error)),
            })
        })?;
        Ok(Connection { client, state, denials })
    }
}

/// The summary of the client's notifications.
#[derive(Default)]
pub(super) struct State {
    failure: Option<Error>,
    denied: usize,
    /// The number of messages that arrived for a full subscription.
    pub(super) dropped: u64,
}

impl State {
    fn record(&mut self, event: Event, denials: &broadcast::Sender<String>) {
        let failure = match event {
            Event::SlowConsumer(_) => return self.dropped += 1,
            Event::ServerError(ServerError::Other(text))
                if text.starts_with("Permissions Violation for Publish")
                    && self.denied < DENIALS_MAX =>
            {
                self.denied += 1;
                return drop(denials.send(text));
            }
            Event::ServerError(ServerError::AuthorizationViolation) => {
                Error::Broker("NATS no longer accepts the credentials".into())
            }
            Event::ServerError(error) => failed(error),
            Event::Disconnected | Event::Closed => lost(),
            _ => return,
        };
        self.failure.get_or_insert(failure);
    }
}

pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) state: watch::Receiver<State>,
    denials: broadcast::Sender<String>,
}

impl Connection {
    pub(super) fn check(&self) -> Result<()> {
        self.state.borrow().failure.clone().map_or(Ok(()), Err)
    }

    /// Waits until the connection has failed.
    pub(super) async fn failure(&self) -> Error {
        let _ = self.state.clone().wait_for(|state| state.failure.is_some()).await;
        self.check().err().unwrap_or_else(lost)
    }

    /// Runs an operation that publishes to `subject`. Fails if the server denies that, or the connection fails.
    pub(super) async fn publishing<T>(
        &self,
        subject: &str,
        operation: impl Future<Output = T>,
    ) -> Result<T> {
        let mut denials = self.denials.subscribe();
        let denial = |text: String| {
            // The server escapes unusual characters, so a text with an escape may be about any subject.
            let applies = text.contains(&format!("\"{subject}\"")) || text.contains('\\');
            applies.then(|| failed(format!("{text}; give the user this permission")))
        };
        tokio::pin!(operation);
        loop {
            tokio::select! {
                biased;
                error = self.failure() => return Err(error),
                Ok(text) = denials.recv() => denial(text).map_or(Ok(()), Err)?,
                output = &mut operation => {
                    let late = std::iter::from_fn(|| denials.try_recv().ok()).find_map(denial);
                    return late.map_or(Ok(output), Err);
                }
            }
        }
    }
}

pub(super) fn failed(cause: impl Display) -> Error {
    Error::Broker(format!("a request to NATS failed: {cause}"))
}

pub(super) fn lost() -> Error {
    Error::Broker("the connection to NATS was lost".into())
}
