//! Reads and validates the files in the `listen.tls_*` and `cluster.tls_*` settings. Errors name the setting and the
//! file.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use callboard_transport::{
    certificates::{self, Files, Part, TlsFileError},
    peer::MutualTls,
};
use callboard_types::Millis;
use tokio_rustls::rustls::{ServerConfig, pki_types::ServerName};

use super::{ClusterConfig, Error, ListenConfig, secret::check_private};

/// The maximum size of a certificate or key file, in bytes. A bundle of all public CAs is about 200 KiB.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A setting's name and its file path.
type Setting<'a> = (&'static str, &'a Path);

/// The contents of the certificate, key and CA files at the time they were read.
#[derive(PartialEq, Eq)]
pub(crate) struct TlsFiles {
    certificate: Source,
    key: Source,
    client_ca: Option<Source>,
}

#[derive(PartialEq, Eq)]
struct Source {
    setting: &'static str,
    path: PathBuf,
    bytes: Vec<u8>,
}

// === impl TlsFiles ===

impl TlsFiles {
    /// Reads the gateway's TLS files. Returns `None` if TLS is not configured.
    ///
    /// # Errors
    /// Fails if a key or CA is set without a certificate, a file cannot be read, or the key file is world-readable.
    pub(crate) fn read(listen: &ListenConfig) -> Result<Option<Self>, Error> {
        Self::read_settings(
            ("listen.tls_cert", &listen.tls_cert),
            ("listen.tls_key", &listen.tls_key),
            ("listen.tls_client_ca", &listen.tls_client_ca),
            "create certificates with `callboard certs`",
        )
    }

    /// Reads the TLS files of the peer port. Returns `None` if no node certificate is configured.
    pub(crate) fn of_cluster(cluster: &ClusterConfig) -> Result<Option<Self>, Error> {
        let files = Self::read_settings(
            ("cluster.tls_cert", &cluster.tls_cert),
            ("cluster.tls_key", &cluster.tls_key),
            ("cluster.tls_ca", &cluster.tls_ca),
            "set cluster.tls_cert to this node's certificate",
        )?;
        let text = match &files {
            Some(Self { client_ca: None, .. }) => {
                "cluster.tls_cert requires cluster.tls_ca; set cluster.tls_ca to the CAs that issue the nodes' \
                 certificates"
            }
            None if !cluster.tls_name.is_empty() => {
                "cluster.tls_name has no effect without cluster.tls_cert"
            }
            _ => return Ok(files),
        };
        Err(Error::Invalid(text.to_owned()))
    }

    fn read_settings(
        cert: Setting<'_>,
        key: Setting<'_>,
        ca: Setting<'_>,
        advice: &str,
    ) -> Result<Option<Self>, Error> {
        let is_set = |(_, path): &Setting<'_>| !path.as_os_str().is_empty();
        if !is_set(&cert) {
            return match [key, ca].into_iter().find(is_set) {
                Some((setting, _)) => Err(Error::Invalid(format!(
                    "{setting} has no effect without {}; {advice}",
                    cert.0
                ))),
                None => Ok(None),
            };
        }
        let certificate = Source::read(cert)?;
        let key = Source::read(if is_set(&key) { key } else { cert })?;
        check_private(&key.path, &format!("{}, which contains a private key,", key.setting))?;
        let client_ca = is_set(&ca).then(|| Source::read(ca)).transpose()?;
        Ok(Some(Self { certificate, key, client_ca }))
    }

    /// Builds the TLS configuration of a listener.
    ///
    /// # Errors
    /// Fails if a file is unusable. The error names the setting, the file and the reason.
    pub(crate) fn server_config(&self, now: Millis) -> Result<ServerConfig, Error> {
        certificates::server_config(self.files(), now).map_err(|fault| self.to_error(fault))
    }

    /// Builds the mutual TLS configuration for connections between nodes. `name` is `cluster.tls_name`.
    ///
    /// # Errors
    /// Same as [`server_config`](Self::server_config).
    pub(crate) fn mutual_tls(&self, name: &str, now: Millis) -> Result<MutualTls, Error> {
        let shared = (!name.is_empty()).then(|| ServerName::try_from(name.to_owned())).transpose();
        let shared = shared.map_err(|_| {
            Error::Invalid(format!("cluster.tls_name must be a DNS name, not {name:?}"))
        })?;
        MutualTls::new(self.files(), shared, now).map_err(|fault| self.to_error(fault))
    }

    fn files(&self) -> Files<'_> {
        Files {
            certificate: &self.certificate.bytes,
            key: &self.key.bytes,
            client_ca: self.client_ca.as_ref().map(|source| source.bytes.as_slice()),
        }
    }

    /// Returns the start and end of the certificate's validity period.
    ///
    /// # Errors
    /// Same as [`server_config`](Self::server_config).
    pub(crate) fn validity(&self, now: Millis) -> Result<(Millis, Millis), Error> {
        let validity = certificates::validity(&self.certificate.bytes, &self.key.bytes, now);
        validity.map_err(|fault| self.to_error(fault))
    }

    fn to_error(&self, TlsFileError { part, reason }: TlsFileError) -> Error {
        let source = match part {
            Part::Certificate => &self.certificate,
            Part::Key => &self.key,
            Part::ClientCa => self.client_ca.as_ref().unwrap_or(&self.certificate),
        };
        source.to_error(&reason)
    }
}

// === impl Source ===

impl Source {
    fn read((setting, path): Setting<'_>) -> Result<Self, Error> {
        let mut source = Self { setting, path: path.to_owned(), bytes: Vec::new() };
        let result = File::open(path).and_then(|file| {
            // Reject pipes, which would be empty when the file is reloaded.
            if !file.metadata()?.is_file() {
                return Err(std::io::Error::other("it is not a regular file"));
            }
            file.take(FILE_BYTES_MAX + 1).read_to_end(&mut source.bytes)
        });
        match result {
            Ok(bytes) if bytes as u64 > FILE_BYTES_MAX => {
                Err(source.to_error(&format!("is larger than {FILE_BYTES_MAX} bytes")))
            }
            Ok(_) => Ok(source),
            Err(error) => Err(source.to_error(&format!("cannot be read: {error}"))),
        }
    }

    fn to_error(&self, reason: &str) -> Error {
        Error::Invalid(format!("{} {} {reason}", self.setting, self.path.display()))
    }
}
