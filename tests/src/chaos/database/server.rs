//! One server of a database. How it is made and started is in `server.sh`. It is asked past the switch.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::{Engine, START_MAX, postgres};
use crate::{
    chaos::{Error, disk::Disk, process::Process},
    net::{self, Namespace, Port},
};

/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Where Patroni says what a member is.
const PATRONI_PORT: u16 = 8008;

/// Makes a member a machine of its own, which ends as a whole: PostgreSQL would outlive Patroni, and rsync MariaDB.
const MACHINE: [&str; 6] =
    ["--map-user=65534", "--map-group=65534", "--pid", "--ipc", "--mount-proc", "--kill-child"];

#[derive(Debug)]
pub(super) struct Server {
    pub(super) port: Port,
    pub(super) process: Process,
    engine: Engine,
    namespace: Namespace,
    folder: PathBuf,
    /// A member that comes back syncs thousands of files, which is slow on a real disk and means nothing to SIGKILL.
    _disk: Option<Disk>,
}

impl Server {
    /// A server that is not yet started, with its data in a folder and its log beside that.
    pub(super) fn new(
        engine: Engine,
        port: Port,
        namespace: Namespace,
        folder: &Path,
    ) -> Result<Self, Error> {
        std::fs::create_dir_all(folder).map_err(Error::io("making a database's folder"))?;
        let process = Process::new("the database", &folder.with_extension("log"));
        let disk = engine.is_replicated().then(|| Disk::roomy(folder)).transpose()?;
        Ok(Self { port, process, engine, namespace, folder: folder.into(), _disk: disk })
    }

    /// Starts it as one of the kinds of `server.sh`, unless it runs.
    pub(super) fn launch(&mut self, kind: &str, peers: &[Port]) -> Result<(), Error> {
        let mut command;
        if self.engine.is_replicated() {
            command = Command::new("unshare");
            self.namespace.confine(command.args(MACHINE).arg("bash"));
        } else {
            command = Command::new("bash");
            self.namespace.confine_plain(&mut command);
        }
        let ports = [&self.port].into_iter().chain(peers);
        command
            .args(["-c", include_str!("server.sh"), "server.sh", kind])
            .args(ports.map(|port| net::address(*port).to_string()))
            .current_dir(&self.folder);
        self.process.start(command)
    }

    /// Stops it without waiting for its sessions.
    pub(super) async fn stop(&mut self) -> Result<bool, Error> {
        let signal = if self.engine.is_postgres() { libc::SIGINT } else { libc::SIGTERM };
        self.process.stop(signal, START_MAX).await
    }

    /// Runs statements as the administrator. Returns the rows of one column.
    pub(super) async fn query(&self, statements: &str) -> Result<Vec<String>, Error> {
        if self.engine.is_postgres() {
            let statements = statements.to_owned();
            let ask = move |stream| postgres::query(stream, &statements);
            return self.talk(self.engine.tcp_port(), ask).await;
        }
        let client = if self.engine == Engine::Mysql { "mysql" } else { "mariadb" };
        let mut command = tokio::process::Command::new(client);
        command
            .args(["--no-defaults", "--protocol=socket", "--socket=data/socket", "--user=root"])
            .args(["--batch", "--skip-column-names", "--execute", statements])
            .current_dir(&self.folder)
            .kill_on_drop(true);
        let output = tokio::time::timeout(ANSWER_MAX, command.output())
            .await
            .map_err(|_| Error::failed("the database does not answer"))?
            .map_err(Error::io(format!("running {client}")))?;
        if !output.status.success() {
            return Err(Error::failed(String::from_utf8_lossy(&output.stderr).trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect())
    }

    /// Runs statements whose answer is one number.
    pub(super) async fn count(&self, statements: &str) -> Result<u64, Error> {
        let rows = self.query(statements).await?;
        let count = rows.first().and_then(|count| count.parse().ok());
        count.ok_or_else(|| Error::failed(format!("{statements} was answered with {rows:?}")))
    }

    /// True if Patroni says that this member is the synchronous standby.
    pub(super) async fn is_synchronous(&self) -> bool {
        let ask = |mut stream: TcpStream| {
            write!(stream, "GET /sync HTTP/1.0\r\n\r\n")?;
            BufReader::new(stream).lines().collect::<io::Result<Vec<_>>>()
        };
        let answer = self.talk(PATRONI_PORT, ask).await.unwrap_or_default();
        answer.first().is_some_and(|status| status.contains(" 200 "))
    }

    /// Uses a connection that is made from the server's own namespace.
    async fn talk(
        &self,
        tcp_port: u16,
        ask: impl FnOnce(TcpStream) -> io::Result<Vec<String>> + Send + 'static,
    ) -> Result<Vec<String>, Error> {
        let namespace = self.namespace.clone();
        let address = (net::address(self.port), tcp_port);
        let asking = move || {
            let stream = TcpStream::connect(address)?;
            stream.set_read_timeout(Some(ANSWER_MAX))?;
            ask(stream)
        };
        let (done, answer) = tokio::sync::oneshot::channel();
        // A thread of its own, because it moves to another namespace for good.
        std::thread::spawn(move || {
            let joined = namespace.join_thread();
            let lines = joined.and_then(|()| asking().map_err(Error::io("asking the database")));
            // The asker may have been dropped meanwhile.
            let _ = done.send(lines);
        });
        answer.await.map_err(|_| Error::failed("the thread that asks the database panicked"))?
    }
}
