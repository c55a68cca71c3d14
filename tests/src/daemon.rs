//! A database server that one of `tests/scripts/` runs. This file, `postgres.rs` and `mysql.rs` need nothing but the
//! standard library and each other, so that other crates can include them. Whatever goes wrong is a panic.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
};

/// A running server. Ends when it is dropped, or when this process does: the script runs until its input is closed.
#[derive(Debug)]
pub struct Daemon {
    script: &'static [&'static str],
    url: String,
    folder: String,
    databases: AtomicUsize,
    child: Child,
}

impl Daemon {
    pub(super) fn run(words: &'static [&'static str], how: &[&str]) -> Self {
        let mut command = script(words);
        command.arg("run").args(how).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("start the script");
        let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let mut line =
            || lines.next().expect("the server did not start; the reason is above").expect("text");
        Self { script: words, url: line(), folder: line(), databases: AtomicUsize::new(0), child }
    }

    /// The address of the server's first database.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Its host and port.
    #[must_use]
    pub fn host(&self) -> &str {
        self.url.rsplit(['@', '/']).nth(1).expect("an address names a database")
    }

    /// A file in its folder. With TLS there are `ca.pem`, `other-ca.pem`, and `client.pem` and `client.key` for the user
    /// `certified`; the server's own certificate names 127.0.0.1 only.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    /// Kills the server and everything that belongs to it, as a loss of power would.
    pub fn crash(&self) {
        self.order("crash", &[]);
    }

    /// Stops the server and keeps its data.
    pub fn halt(&self) {
        self.order("halt", &[]);
    }

    /// Starts the server again on the same port and the same data.
    pub fn again(&self) {
        self.order("again", &[]);
    }

    /// Name and address of a database that is not there yet.
    pub(super) fn next_database(&self) -> (String, String) {
        let name = format!("test_{}", self.databases.fetch_add(1, Ordering::Relaxed));
        let (server, _) = self.url.rsplit_once('/').expect("an address names a database");
        let url = format!("{server}/{name}");
        (name, url)
    }

    pub(super) fn order(&self, what: &str, more: &[&str]) -> String {
        output(script(self.script).args([what, &self.folder]).args(more))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // Waiting closes the input first.
        let _ended = self.child.wait();
    }
}

/// What a program prints, if it succeeds.
pub(super) fn output(command: &mut Command) -> String {
    let done = command.output().expect("start a program");
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).trim_end().to_owned()
}

/// A script of `tests/scripts/` and its first arguments.
pub(super) fn script(words: &[&str]) -> Command {
    let folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let mut places = folders.map(|folder| folder.join("tests/scripts").join(words[0]));
    let mut command =
        Command::new(places.find(|place| place.exists()).expect("a script of this repository"));
    command.args(&words[1..]);
    command
}
