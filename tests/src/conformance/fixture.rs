//! The fixture of a scenario, which starts fake servers and programs and captures their log.

use std::{
    net::{Ipv4Addr, SocketAddr},
    pin::Pin,
    time::Duration,
};

use super::{
    check::{Check, Failure},
    program::{Log, Mode, Program, Role},
    server::FakeServer,
    session::Session,
};

/// The future of a running scenario.
pub type ScenarioFuture = Pin<Box<dyn Future<Output = Check> + Send>>;

/// The timeout of the first start, when the command may have to build the program.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of any later start or reconnect.
pub const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The fixture of one scenario: the command under test and its log.
#[derive(Debug)]
pub struct Fixture {
    command: Vec<String>,
    log: Log,
}

impl Fixture {
    /// Creates a fixture for `command`.
    ///
    /// # Errors
    /// Fails if the command is empty.
    pub fn new(command: &[String]) -> Result<Self, Failure> {
        if command.is_empty() {
            return Err(Failure("no command was given".to_owned()));
        }
        Ok(Fixture { command: command.to_vec(), log: Log::default() })
    }

    /// Returns a fixture whose programs also get these variables, each given as `NAME=VALUE`.
    #[must_use]
    pub fn with_env(&self, variables: &[&str]) -> Self {
        let prefix = ["env"].iter().chain(variables).map(|&word| word.to_owned());
        Fixture { command: prefix.chain(self.command.clone()).collect(), log: self.log() }
    }

    /// Returns the log that captures the program's standard error.
    pub fn log(&self) -> Log {
        self.log.clone()
    }

    /// Starts a fake server on a free port.
    ///
    /// # Errors
    /// Fails if the port cannot be bound.
    pub async fn server(&self) -> Result<FakeServer, Failure> {
        // Use a reserved port, so that no other test takes it while the server is down.
        FakeServer::start(SocketAddr::from((Ipv4Addr::LOCALHOST, crate::ports::free()))).await
    }

    /// Starts the program against a server.
    ///
    /// # Errors
    /// Fails if the program cannot be started.
    pub fn program(&self, role: Role, server: &FakeServer) -> Result<Program, Failure> {
        self.program_at(role, Mode::Default, &server.address().to_string())
    }

    /// Starts the program against the servers at `addresses`, separated by commas.
    ///
    /// # Errors
    /// Fails if the program cannot be started.
    pub fn program_at(&self, role: Role, mode: Mode, addresses: &str) -> Result<Program, Failure> {
        Program::start(&self.command, role, mode, addresses, &self.log)
    }

    /// Starts a server and a host program, and waits for the host's session. Does not perform the handshake.
    ///
    /// # Errors
    /// Fails if the host does not connect.
    pub async fn host(&self) -> Result<Host, Failure> {
        let mut server = self.server().await?;
        let program = self.program(Role::Host, &server)?;
        let session = server.session(START_TIMEOUT).await?;
        Ok(Host { server, program, session })
    }

    /// Starts a server and a host program, and completes the handshake, so that the host accepts turns.
    ///
    /// # Errors
    /// Fails if the host does not connect or the handshake fails.
    pub async fn ready(&self) -> Result<Host, Failure> {
        let mut host = self.host().await?;
        host.session.handshake().await?;
        Ok(host)
    }
}

/// A host program with its server and session.
#[derive(Debug)]
pub struct Host {
    /// The server.
    pub server: FakeServer,
    /// The program.
    pub program: Program,
    /// The current session.
    pub session: Session,
}

impl Host {
    /// Waits for the host to reconnect, completes the handshake, and replaces `session`. Returns the host's instance
    /// id.
    ///
    /// # Errors
    /// Fails if the host does not reconnect.
    pub async fn reconnected(&mut self) -> Result<String, Failure> {
        self.session = self.server.session(START_TIMEOUT).await?;
        let (hello, _) = self.session.handshake().await?;
        Ok(hello.instance_id)
    }
}

/// Runs the client program once without commands, allowing time for a build.
///
/// # Errors
/// Fails unless the program exits with code 0. The error includes the command's output.
pub async fn warm_up_client(command: &[String]) -> Check {
    let fixture = Fixture::new(command)?;
    let server = fixture.server().await?;
    let mut program = fixture.program(Role::Client, &server)?;
    program.no_more_commands();
    let failure = match program.wait_for_exit(FIRST_START_TIMEOUT).await {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => {
            Failure(format!("the client program failed before its first command: {status}"))
        }
        Err(failure) => failure,
    };
    Err(Failure(format!("{failure}{}", fixture.log.tail())))
}

/// Starts the command once and waits for its Hello, allowing time for a build.
///
/// # Errors
/// Fails if no Hello arrives. The error includes the command's output.
pub async fn warm_up_host(command: &[String]) -> Check {
    let fixture = Fixture::new(command)?;
    let mut server = fixture.server().await?;
    let mut program = fixture.program(Role::Host, &server)?;
    let ended = program.wait_for_exit(FIRST_START_TIMEOUT);
    let failure = tokio::select! {
        session = server.session(FIRST_START_TIMEOUT) => match session?.hello().await {
            Ok(_) => return Ok(()),
            Err(failure) => failure,
        },
        status = ended => Failure(format!("the command ended before its Hello: {status:?}")),
    };
    Err(Failure(format!("{failure}{}", fixture.log.tail())))
}
