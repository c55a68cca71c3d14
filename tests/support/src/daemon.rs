//! A database server that a script in `tests/scripts/` runs. All failures panic.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
};

/// A running server. It stops when this value is dropped or this process exits, because the script runs until its input
/// closes.
#[derive(Debug)]
pub struct Daemon {
    script: &'static [&'static str],
    url: String,
    folder: String,
    databases: AtomicUsize,
    child: Child,
}

impl Daemon {
    pub(crate) fn run(words: &'static [&'static str], how: &[&str]) -> Self {
        let mut command = script(words);
        command.arg("run").args(how).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("start the script");
        let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let mut line =
            || lines.next().expect("the server did not start; the reason is above").expect("text");
        Self { script: words, url: line(), folder: line(), databases: AtomicUsize::new(0), child }
    }

    /// Returns the URL of the server's initial database.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the server's host and port.
    #[must_use]
    pub fn host(&self) -> &str {
        self.url.rsplit(['@', '/']).nth(1).expect("the URL includes a database")
    }

    /// Returns the path of a file in the server's directory. With TLS, the directory contains `ca.pem`, `other-ca.pem`,
    /// and `client.pem` and `client.key` for the user `certified`. The server's certificate is valid only for
    /// 127.0.0.1.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    /// Kills the server and its child processes with SIGKILL.
    pub fn crash(&self) {
        self.run_command("crash", &[]);
    }

    /// Stops the server and keeps its data.
    pub fn halt(&self) {
        self.run_command("halt", &[]);
    }

    /// Restarts the server with the same port and data.
    pub fn restart(&self) {
        self.run_command("again", &[]);
    }

    /// Returns the name and URL for a new database, without creating it.
    pub(crate) fn next_database(&self) -> (String, String) {
        let name = format!("test_{}", self.databases.fetch_add(1, Ordering::Relaxed));
        let (server, _) = self.url.rsplit_once('/').expect("the URL includes a database");
        let url = format!("{server}/{name}");
        (name, url)
    }

    pub(crate) fn run_command(&self, what: &str, more: &[&str]) -> String {
        output(script(self.script).args([what, &self.folder]).args(more))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // `wait` first closes the script's input, which stops the server.
        let _ended = self.child.wait();
    }
}

/// Runs a command and returns its standard output. Panics if the command fails.
pub fn output(command: &mut Command) -> String {
    let done = command.output().expect("start a program");
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).trim_end().to_owned()
}

/// Builds a command from the name of a script in `tests/scripts/` and its first arguments.
pub(crate) fn script(words: &[&str]) -> Command {
    let folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut places = folders.map(|folder| folder.join("tests/scripts").join(words[0]));
    let mut command =
        Command::new(places.find(|place| place.exists()).expect("a script of this repository"));
    command.args(&words[1..]);
    command
}
