//! One database server, which `server.sh` initializes and starts. Queries from this module bypass the switch.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::{Engine, START_TIMEOUT, postgres};
use crate::{
    chaos::{Error, disk::Disk, process::Process},
    net::{self, Namespace, Port},
};

/// The timeout of a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The port of Patroni's REST API.
const PATRONI_PORT: u16 = 8008;

/// The `unshare` arguments that make all of a member's processes die together. Otherwise PostgreSQL would outlive
/// Patroni, and rsync would outlive MariaDB.
const UNSHARE_ARGS: [&str; 6] =
    ["--map-user=65534", "--map-group=65534", "--pid", "--ipc", "--mount-proc", "--kill-child"];

#[derive(Debug)]
pub(super) struct Server {
    pub(super) port: Port,
    pub(super) process: Process,
    engine: Engine,
    namespace: Namespace,
    folder: PathBuf,
    /// An in-memory disk for a member of a replicated database. A restarting member syncs thousands of files, which is
    /// slow on a real disk. The test needs no real disk, because SIGKILL does not lose unsynced writes.
    _disk: Option<Disk>,
}

impl Server {
    /// Creates a server without starting it. Its data goes in `folder`, and its log next to that directory.
    pub(super) fn new(
        engine: Engine,
        port: Port,
        namespace: Namespace,
        folder: &Path,
    ) -> Result<Self, Error> {
        std::fs::create_dir_all(folder).map_err(Error::io("creating a database directory"))?;
        let process = Process::new("the database", &folder.with_extension("log"));
        let disk = engine.is_replicated().then(|| Disk::large_tmpfs(folder)).transpose()?;
        Ok(Self { port, process, engine, namespace, folder: folder.into(), _disk: disk })
    }

    /// Starts the server unless it is already running. `kind` is passed to `server.sh`.
    pub(super) fn launch(&mut self, kind: &str, peers: &[Port]) -> Result<(), Error> {
        let mut command;
        if self.engine.is_replicated() {
            command = Command::new("unshare");
            self.namespace.confine(command.args(UNSHARE_ARGS).arg("bash"));
        } else {
            command = Command::new("bash");
            self.namespace.confine_unprivileged(&mut command);
        }
        let ports = [&self.port].into_iter().chain(peers);
        command
            .args(["-c", include_str!("server.sh"), "server.sh", kind])
            .args(ports.map(|port| net::address(*port).to_string()))
            .current_dir(&self.folder);
        self.process.start(command)
    }

    /// Stops the server without waiting for its sessions.
    pub(super) async fn stop(&mut self) -> Result<bool, Error> {
        let signal = if self.engine.is_postgres() { libc::SIGINT } else { libc::SIGTERM };
        self.process.stop(signal, START_TIMEOUT).await
    }

    /// Runs statements as the administrator. Returns the rows of one column.
    pub(super) async fn query(&self, statements: &str) -> Result<Vec<String>, Error> {
        if self.engine.is_postgres() {
            let statements = statements.to_owned();
            let ask = move |stream| postgres::query(stream, &statements);
            return self.with_connection(self.engine.tcp_port(), ask).await;
        }
        let client = if self.engine == Engine::Mysql { "mysql" } else { "mariadb" };
        let mut command = tokio::process::Command::new(client);
        command
            .args(["--no-defaults", "--protocol=socket", "--socket=data/socket", "--user=root"])
            .args(["--batch", "--skip-column-names", "--execute", statements])
            .current_dir(&self.folder)
            .kill_on_drop(true);
        let output = tokio::time::timeout(QUERY_TIMEOUT, command.output())
            .await
            .map_err(|_| Error::failed("the database query timed out"))?
            .map_err(Error::io(format!("running {client}")))?;
        if !output.status.success() {
            return Err(Error::failed(String::from_utf8_lossy(&output.stderr).trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
    }

    /// Runs statements that return a single number.
    pub(super) async fn count(&self, statements: &str) -> Result<u64, Error> {
        let rows = self.query(statements).await?;
        let count = rows.first().and_then(|count| count.parse().ok());
        count.ok_or_else(|| Error::failed(format!("{statements} returned {rows:?}")))
    }

    /// Returns true if Patroni reports this member as the synchronous standby.
    pub(super) async fn is_synchronous(&self) -> bool {
        let ask = |mut stream: TcpStream| {
            write!(stream, "GET /sync HTTP/1.0\r\n\r\n")?;
            BufReader::new(stream).lines().collect::<io::Result<Vec<_>>>()
        };
        let answer = self.with_connection(PATRONI_PORT, ask).await.unwrap_or_default();
        answer.first().is_some_and(|status| status.contains(" 200 "))
    }

    /// Connects to a TCP port from inside the server's namespace, and passes the connection to `ask`.
    async fn with_connection(
        &self,
        tcp_port: u16,
        ask: impl FnOnce(TcpStream) -> io::Result<Vec<String>> + Send + 'static,
    ) -> Result<Vec<String>, Error> {
        let namespace = self.namespace.clone();
        let address = (net::address(self.port), tcp_port);
        let asking = move || {
            let stream = TcpStream::connect(address)?;
            stream.set_read_timeout(Some(QUERY_TIMEOUT))?;
            ask(stream)
        };
        let (done, answer) = tokio::sync::oneshot::channel();
        // Use a dedicated thread, because it joins another namespace permanently.
        std::thread::spawn(move || {
            let joined = namespace.join_thread();
            let lines = joined.and_then(|()| asking().map_err(Error::io("querying the database")));
            // The receiver may have been dropped.
            let _ = done.send(lines);
        });
        answer.await.map_err(|_| Error::failed("the database query thread panicked"))?
    }
}
