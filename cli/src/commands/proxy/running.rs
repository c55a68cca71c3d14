//! Runs the user's command and the proxy in front of it as one host.

use std::{ffi::OsString, net::SocketAddr, process::ExitCode};

use callboard_proxy::{Dialect, Error, Proxy, Settings};

use crate::{
    commands::node::child::{CHECK_VARIABLE, Child, StartChild, Variables},
    failure::{Exit, Failure},
};

/// A child command and a proxy, each of which is optional.
pub(in crate::commands) struct LocalHost {
    proxy: Option<Proxy>,
    child: Child,
}

// === impl LocalHost ===

impl LocalHost {
    /// Starts the proxy, and then the command. The command receives `variables`, and those that its dialect needs.
    pub(in crate::commands) async fn start(
        settings: Option<Settings>,
        command: &[OsString],
        mut variables: Variables,
        start_child: StartChild,
    ) -> Result<Self, Failure> {
        let mut proxy = None;
        if let Some(settings) = settings {
            if !command.is_empty() && std::env::var_os(CHECK_VARIABLE).is_some() {
                check_port_is_free(&settings.endpoint.address()).await?;
            }
            let started = Proxy::start(&settings).await?;
            let Settings { endpoint, secret, dialect, .. } = settings;
            variables.extend(match dialect {
                Dialect::Json { .. } => [
                    ("CALLBOARD_ENDPOINT_ADDRESS", Some(endpoint.address())),
                    ("CALLBOARD_ENDPOINT_SECRET", secret.map(|secret| secret.expose().to_owned())),
                ],
                Dialect::Spawn(_) => [
                    ("USER_FUNCTION_PORT", Some(endpoint.port().to_string())),
                    ("PROXY_HTTP_PORT", Some(started.address().port().to_string())),
                ],
            });
            proxy = Some(started);
        }
        Ok(Self { proxy, child: start_child(command, variables)? })
    }

    pub(in crate::commands) fn proxy_address(&self) -> Option<SocketAddr> {
        self.proxy.as_ref().map(Proxy::address)
    }

    /// Waits until the command exits or the proxy ends.
    pub(in crate::commands) async fn ended(&mut self) -> Result<ExitCode, Failure> {
        let Some(proxy) = &mut self.proxy else { return self.child.ended().await };
        let ended = tokio::select! {
            code = self.child.ended() => code,
            ended = proxy.ended() => ended.map(|()| ExitCode::SUCCESS).map_err(Failure::from),
        };
        // The running turns cannot finish. Without the proxy's sessions, the nodes send them to another host.
        self.proxy = None;
        ended
    }

    /// Finishes the running turns, and then stops the command.
    pub(in crate::commands) async fn stop(&mut self) {
        if let Some(proxy) = &mut self.proxy {
            // The proxy's server stays up, because a Spawn application may make calls while it shuts down.
            proxy.drain().await;
        }
        self.child.stop().await;
    }
}

/// Keeps `types check` from testing the deployed endpoint instead of the command's. Elsewhere, a web server may already
/// listen in front of the command.
async fn check_port_is_free(address: &str) -> Result<(), Failure> {
    if tokio::net::TcpStream::connect(address).await.is_err() {
        return Ok(());
    }
    let text =
        format!("another process already listens on {address}, so the check would test its code");
    Err(Failure::new(Exit::Other, "LISTEN", text).advice("give the checked endpoint another port"))
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match &error {
            Error::Settings(message) => Self::usage(message),
            Error::Listen { .. } => Self::new(Exit::Other, "LISTEN", error.to_string())
                .advice("choose another port, or stop the process that uses this port"),
            Error::Stopping => Self::new(Exit::Interrupted, "INTERRUPTED", error.to_string()),
            Error::Node(rejection) => {
                tonic::Status::new(rejection.code(), error.to_string()).into()
            }
        }
    }
}
