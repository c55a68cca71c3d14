//! Describes leaf certificates: those that the CA issues to a node or a client.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::{Path, PathBuf},
};

use callboard_transport::certificates;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyUsagePurpose, SanType, string::Ia5String,
};
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use super::{SERVER, ca, deduplicate};
use crate::{failure::Failure, security::unusable};

/// The subject of a certificate to issue.
pub(super) struct Leaf {
    /// The file stem of the certificate and its key.
    pub(super) file: String,
    pub(super) is_client: bool,
    common_name: String,
    names: Vec<SanType>,
}

/// Returns the paths of the certificate and key with the file stem `name`.
pub(super) fn files(folder: &Path, name: &str) -> [PathBuf; 2] {
    ["pem", "key"].map(|ending| folder.join(format!("{name}.{ending}")))
}

// === impl Leaf ===

impl Leaf {
    /// Describes a node certificate for `hosts`, the loopback addresses, localhost and this machine's host name.
    pub(super) fn server(hosts: &[String]) -> Result<Self, Failure> {
        let hostname = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
        let names = ["localhost".to_owned()]
            .into_iter()
            .chain(hostname)
            .filter_map(|name| host(&name).ok());
        let loopback = [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)];
        let names = loopback.map(SanType::IpAddress).into_iter().chain(names).collect();
        let common_name = "Callboard node".to_owned();
        let mut leaf = Self { file: SERVER.into(), is_client: false, common_name, names };
        leaf.add_hosts(hosts)?;
        Ok(leaf)
    }

    /// Describes a client certificate. A name such as `spiffe://example.org/web` becomes a URI name.
    pub(super) fn client(name: &str) -> Result<Self, Failure> {
        let letters = name.chars().map(|letter| match letter {
            letter if letter.is_ascii_alphanumeric() || "._".contains(letter) => letter,
            _ => '-',
        });
        let letters: String = letters.collect();
        let words = letters.split('-').filter(|word| !word.is_empty());
        let file = words.collect::<Vec<_>>().join("-").trim_start_matches('.').to_owned();
        let is_taken = [SERVER, ca::NAME].contains(&file.as_str());
        if file.is_empty() || is_taken || name.chars().any(char::is_control) {
            return Err(Failure::usage(format!("--client {name:?} is not a valid client name")));
        }
        let names = match (name.contains("://"), Ia5String::try_from(name)) {
            (false, _) => Vec::new(),
            (true, Ok(uri)) => vec![SanType::URI(uri)],
            (true, Err(_)) => {
                return Err(Failure::usage(format!(
                    "--client {name:?} is a URI and must contain only ASCII characters"
                )));
            }
        };
        let common_name = if names.is_empty() { name.to_owned() } else { file.clone() };
        Ok(Self { file, is_client: true, common_name, names })
    }

    /// Reads every certificate in the directory that has a matching key file, except the CA's.
    pub(super) fn read_all(folder: &Path) -> Result<Vec<Self>, Failure> {
        let entries = fs::read_dir(folder);
        let entries =
            entries.map_err(|error| unusable("the directory", folder, &error.to_string()))?;
        let names = entries.filter_map(|entry| {
            let path = entry.ok()?.path();
            let name = path.file_name()?.to_str()?.strip_suffix(".pem")?.to_owned();
            (name != ca::NAME && path.with_extension("key").exists()).then_some(name)
        });
        let mut names: Vec<_> = names.collect();
        names.sort_unstable();
        names.into_iter().map(|name| Self::read(folder, name)).collect()
    }

    fn read(folder: &Path, file: String) -> Result<Self, Failure> {
        let [path, _] = files(folder, &file);
        let wrong = |reason: &str| unusable("the certificate", &path, reason);
        let bytes = fs::read(&path).map_err(|error| wrong(&error.to_string()))?;
        let chain = certificates::certificates(&bytes).map_err(|reason| wrong(&reason))?;
        let (_, old) = X509Certificate::from_der(&chain[0]).map_err(|_| wrong("is malformed"))?;
        let names = old
            .subject_alternative_name()
            .map_err(|_| wrong("has malformed subject alternative names"))?;
        let names = names.map_or(&[][..], |names| names.value.general_names.as_slice());
        let names = names.iter().map(|name| {
            to_san(name).ok_or_else(|| {
                wrong("has a kind of subject alternative name that cannot be renewed")
            })
        });
        let names = names.collect::<Result<_, _>>()?;
        let usage = old.extended_key_usage().map_err(|_| wrong("is malformed"))?;
        let common_name =
            old.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        let common_name = common_name.unwrap_or_default().to_owned();
        let is_client = usage.is_some_and(|usage| usage.value.client_auth);
        Ok(Self { file, is_client, common_name, names })
    }

    pub(super) fn add_hosts(&mut self, hosts: &[String]) -> Result<(), Failure> {
        for name in hosts {
            let name = host(name)?;
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
        Ok(())
    }

    /// Returns the paths of the certificate and its key.
    pub(super) fn files(&self, folder: &Path) -> [PathBuf; 2] {
        files(folder, &self.file)
    }

    /// Returns the names for which the certificate is valid.
    pub(super) fn hosts(&self) -> Vec<String> {
        deduplicate(self.names.iter().filter_map(|name| match name {
            SanType::DnsName(name) | SanType::URI(name) => Some(name.as_str().to_owned()),
            SanType::IpAddress(address) => Some(address.to_string()),
            _ => None,
        }))
    }

    /// Returns the certificate parameters, without the validity period.
    pub(super) fn params(&self) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, self.common_name.as_str());
        params.subject_alt_names.clone_from(&self.names);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![match self.is_client {
            true => ExtendedKeyUsagePurpose::ClientAuth,
            false => ExtendedKeyUsagePurpose::ServerAuth,
        }];
        // Strict clients, such as Python's, require the identifier of the signing key.
        params.use_authority_key_identifier_extension = true;
        params
    }
}

/// Parses a node's host name or IP address.
fn host(name: &str) -> Result<SanType, Failure> {
    let bare = name.trim().trim_start_matches('[').trim_end_matches(']');
    if let Ok(address) = bare.parse() {
        return Ok(SanType::IpAddress(address));
    }
    let is_name = |name: &str| {
        name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._*".contains(&byte))
    };
    match Ia5String::try_from(bare) {
        Ok(text) if !bare.is_empty() && is_name(bare) => Ok(SanType::DnsName(text)),
        _ => Err(Failure::usage(format!(
            "--host {name:?} is not a host name or an IP address; omit any port and https://"
        ))),
    }
}

/// Converts a name in an existing certificate for use in the renewed one. Returns `None` for unsupported kinds.
fn to_san(name: &GeneralName<'_>) -> Option<SanType> {
    match name {
        GeneralName::DNSName(text) => Ia5String::try_from(*text).ok().map(SanType::DnsName),
        GeneralName::URI(text) => Ia5String::try_from(*text).ok().map(SanType::URI),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(SanType::IpAddress)
        }
        _ => None,
    }
}
