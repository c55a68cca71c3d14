//! `callboard certs DIR`: creates a private CA and issues certificates from it.

mod ca;
mod leaf;

use std::{
    collections::BTreeSet,
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

use clap::Args;
use serde::Serialize;

use crate::{args::Global, failure::Failure, output::Printable};
use ca::Ca;
use leaf::Leaf;

/// The file stem of the node's certificate and key.
const SERVER: &str = "server";

/// The arguments of `callboard certs`.
#[derive(Args)]
#[command(
    after_help = "The first run creates a CA (ca.pem, ca.key) and a node certificate (server.pem, server.key). If the \
         directory already\nhas ca.pem and ca.key, that CA is used. The CA is valid for 10 years, other \
         certificates for one year.\n\nExamples:\n  callboard certs certs --host node1.example --host 10.0.0.1\n  \
         callboard certs certs --client web\n  callboard certs certs --renew"
)]
pub(crate) struct CertsArgs {
    /// Directory for the files; created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,

    /// Host name or IP address of the node, repeatable. localhost and this machine's name are always included
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    host: Vec<String>,

    /// Also create a client certificate with this name, repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    client: Vec<String>,

    /// Reissue every certificate in the directory, with the same names and the same CA
    #[arg(long)]
    renew: bool,
}

/// The files that the command wrote.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Certificates {
    written: Vec<PathBuf>,
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
    /// The host names in the node's certificate. Empty if this run did not create that certificate.
    hosts: Vec<String>,
    clients: Vec<PathBuf>,
}

impl Printable for Certificates {
    const KIND: &'static str = "Certificates";
    const COLUMNS: &'static [&'static str] = &["WRITTEN"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        self.names().join(" ")
    }

    fn names(&self) -> Vec<String> {
        self.written.iter().map(|path| path.display().to_string()).collect()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        for path in &self.written {
            writeln!(out, "wrote {}", path.display())?;
        }
        let ca = self.ca.display();
        let cert = self.cert.display();
        let key = self.key.display();
        if let Some(host) = self.hosts.last() {
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            writeln!(out, "\nThe node's certificate is valid for {}.", self.hosts.join(", "))?;
            writeln!(out, "Start the node with this certificate:")?;
            writeln!(out, "  callboard serve --tls-cert {cert} --tls-key {key}")?;
            writeln!(out, "Configure callers, hosts and this CLI with:")?;
            writeln!(out, "  CALLBOARD_SERVER=https://{host}:7070 CALLBOARD_CA={ca}")?;
        }
        for client in &self.clients {
            writeln!(out, "\nIn addition to the CA, configure the client with:")?;
            let cert = client.display();
            let key = client.with_extension("key");
            writeln!(out, "  CALLBOARD_CERT={cert} CALLBOARD_CERT_KEY={}", key.display())?;
        }
        if !self.clients.is_empty() {
            writeln!(out, "To verify client certificates, start the node with the same CA:")?;
            writeln!(
                out,
                "  callboard serve --tls-cert {cert} --tls-key {key} --tls-client-ca {ca}"
            )?;
        }
        Ok(())
    }
}

// === impl CertsArgs ===

impl CertsArgs {
    /// Creates the files. Without `--renew`, writes nothing if any certificate file already exists.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let folder = &self.folder;
        let leaves = self.leaves()?;
        if !self.renew {
            let files = leaves.iter().flat_map(|leaf| leaf.files(folder));
            if let Some(taken) = files.into_iter().find(|path| path.exists()) {
                return Err(Failure::usage(format!("{} already exists", taken.display()))
                    .advice("reissue the certificates with --renew, or use another directory"));
            }
        }
        fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
        let (ca, mut written) = Ca::load_or_create(folder)?;
        for leaf in &leaves {
            written.extend(ca.issue(leaf, folder)?);
        }
        let [cert, key] = leaf::files(folder, SERVER);
        let server = leaves.iter().find(|leaf| leaf.file == SERVER);
        let clients = leaves.iter().filter(|leaf| leaf.is_client);
        let clients = clients.map(|leaf| leaf.files(folder)[0].clone()).collect();
        let hosts = server.map(Leaf::hosts).unwrap_or_default();
        let certificates =
            Certificates { written, ca: folder.join(ca::CERTIFICATE), cert, key, hosts, clients };
        global.printer().one(&certificates)?;
        if certificates.written.iter().any(|path| path.ends_with(ca::KEY)) {
            global.reporter().paragraph(
                "\nKeep ca.key secret: it can sign certificates, and nodes do not need it.",
            );
        }
        Ok(())
    }

    fn leaves(&self) -> Result<Vec<Leaf>, Failure> {
        let mut leaves = Vec::new();
        if self.renew {
            leaves = Leaf::read_all(&self.folder)?;
        }
        for name in &self.client {
            let leaf = Leaf::client(name)?;
            if leaves.iter().all(|known| known.file != leaf.file) {
                leaves.push(leaf);
            }
        }
        if let Some(server) = leaves.iter_mut().find(|leaf| leaf.file == SERVER) {
            server.add_hosts(&self.host)?;
        } else if !self.host.is_empty()
            || !leaf::files(&self.folder, SERVER)[0].exists()
            || leaves.is_empty()
        {
            leaves.push(Leaf::server(&self.host)?);
        }
        Ok(leaves)
    }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::usage(format!("cannot write {}: {error}", path.display()))
        .advice("choose a writable directory")
}

/// Removes duplicates and preserves the order.
fn deduplicate(texts: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    texts.into_iter().filter(|text| seen.insert(text.clone())).collect()
}

#[cfg(test)]
mod tests;
