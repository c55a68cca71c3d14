//! A test kit that runs actors on a real, ephemeral node whose clock the test can advance.

use std::{env, fmt::Display, io, process::Stdio, time::Duration};

use serde::Deserialize;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::{Child, Command},
    time::timeout,
};

use crate::{Client, Code, Connection, Error, Host, HostBuilder, Result, connection, time};

const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Longer than the node's own limit, whose error says which work is unfinished.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(300);
/// The node runs `cat` on a pipe from this process. It stops when the pipe closes, even if this process is killed.
const ARGUMENTS: &str = "dev --ephemeral --port 0 --admin-port 0 --output json -q -- cat";

/// A node, a host and a client for one test. Dropping it stops the node, which deletes its data.
#[derive(Debug)]
pub struct TestNode {
    client: Client,
    host: Host,
    addresses: Addresses,
    _process: Child,
}

/// The settings of a [`TestNode`].
#[derive(Clone, Debug, Default)]
#[must_use = "pass the options to `TestNode::start_with`"]
pub struct TestOptions {
    program: Option<String>,
    always_replay: bool,
}

impl TestOptions {
    /// Sets the path of the `callboard` program.
    pub fn program(self, program: &str) -> Self {
        Self { program: Some(program.to_owned()), ..self }
    }

    /// Replays each workflow after every operation, which reveals code that behaves differently in a replay.
    pub fn always_replay(self) -> Self {
        Self { always_replay: true, ..self }
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Addresses {
    address: String,
    admin_address: String,
}

impl TestNode {
    /// Starts a node and the host, and waits until the host has registered its types.
    ///
    /// The node's program is `$CALLBOARD`, or else `callboard` on the `PATH`. All `CALLBOARD_*` settings are ignored.
    pub async fn start(host: HostBuilder) -> Result<Self> {
        Self::start_with(TestOptions::default(), host).await
    }

    /// Like [`start`](Self::start), with the path of the `callboard` program.
    pub async fn start_program(program: &str, host: HostBuilder) -> Result<Self> {
        Self::start_with(TestOptions::default().program(program), host).await
    }

    /// Like [`start`](Self::start), with options.
    pub async fn start_with(options: TestOptions, host: HostBuilder) -> Result<Self> {
        let program = options.program.or_else(|| connection::variable("CALLBOARD"));
        let program = program.as_deref().unwrap_or("callboard");
        let description =
            format!("starting {program:?} (set CALLBOARD to the path of the program)");
        let (_process, addresses) =
            step(&description, START_TIMEOUT, spawn(program, options.always_replay)).await?;
        let connection = Connection::new(&addresses.address);
        let client = Client::new(connection.clone())?.in_system(&host.registration.system);
        Ok(Self { client, host: register(host, connection).await?, addresses, _process })
    }

    /// A client for the host's system.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The node's `host:port`, for other clients and hosts.
    pub fn address(&self) -> &str {
        &self.addresses.address
    }

    /// Drains the host and starts another one, as a deployment does. The states remain.
    pub async fn deploy(&mut self, host: HostBuilder) -> Result<()> {
        self.host.drain().await;
        self.host = register(host, Connection::new(self.address())).await?;
        Ok(())
    }

    /// Moves the clock forward, and waits for the timers, delayed calls, schedules and retries that become due.
    ///
    /// The clock also keeps running in real time. To assert that something is not due yet, stop well before its time.
    pub async fn advance(&self, duration: Duration) -> Result<()> {
        let request = post_advance(&self.addresses.admin_address, time::millis(duration));
        step("advancing the clock", ADVANCE_TIMEOUT, request).await
    }

    /// Waits until all pending one-way calls and side effects are done.
    pub async fn settle(&self) -> Result<()> {
        self.advance(Duration::ZERO).await
    }
}

async fn step<T>(
    what: &str,
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T> {
    let result = timeout(limit, work).await.map_err(|elapsed| failed(what, elapsed))?;
    result.map_err(|error| failed(what, error))
}

fn failed(what: &str, cause: impl Display) -> Error {
    Error::platform(Code::Internal, "TEST_NODE", format!("{what} failed: {cause}"))
}

async fn register(host: HostBuilder, connection: Connection) -> Result<Host> {
    let host = host.connection(connection).start()?;
    let registered = timeout(START_TIMEOUT, host.registered()).await;
    registered.map_err(|_| failed("registering", host.health().reason.unwrap_or_default()))??;
    Ok(host)
}

async fn spawn(program: &str, always_replay: bool) -> io::Result<(Child, Addresses)> {
    let is_setting = |name: &str| name.starts_with("CALLBOARD_") || name.starts_with("OTEL_");
    let mut process = Command::new(program)
        .args(ARGUMENTS.split(' '))
        .env_clear()
        .envs(env::vars_os().filter(|(name, _)| !is_setting(&name.to_string_lossy())))
        .envs(always_replay.then_some(("CALLBOARD__WORKFLOWS__ALWAYS_REPLAY", "true")))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut output = Vec::new();
    while let Some(stdout) = &mut process.stdout
        && stdout.read_buf(&mut output).await? > 0
    {
        match serde_json::from_slice(&output) {
            Err(error) if error.is_eof() => {}
            addresses => return Ok((process, addresses?)),
        }
    }
    Err(io::Error::other(format!("the node ended with {}", process.wait().await?)))
}

/// With HTTP/1.0, the response is not chunked and ends with the connection, so no HTTP client is needed.
async fn post_advance(address: &str, millis: u64) -> io::Result<()> {
    let body = format!(r#"{{"ms":{millis}}}"#);
    let request = format!(
        "POST /clock/advance HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(address).await?;
    let mut response = String::new();
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    match head.split(' ').nth(1).unwrap_or("missing") {
        "200" => Ok(()),
        status => Err(io::Error::other(format!("status {status}: {body}"))),
    }
}
