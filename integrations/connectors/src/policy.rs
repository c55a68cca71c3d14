//! The secrets, hosts and identities that this process lets connectors use. Everything else is denied.

use std::{io::ErrorKind, path::PathBuf, str::FromStr};

use serde::Deserialize;
use serde_json::Value;
use url::Url;

use crate::error::{Error, Result};

/// The start of the environment variables that hold secrets.
const SECRET_PREFIX: &str = "CALLBOARD_SECRET_";

/// The permissions that the operator of this process gives to all connectors.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Policy {
    /// A broker or endpoint that connectors may use: HOST, HOST:PORT, *.DOMAIN, or * for any; can be repeated
    #[arg(
        long = "allow-host",
        env = "CALLBOARD_CONNECT_ALLOW_HOSTS",
        value_name = "HOST",
        value_delimiter = ','
    )]
    hosts: Vec<HostPattern>,
    /// A directory with one file per secret. Secrets also come from the variables CALLBOARD_SECRET_*
    #[arg(long, env = "CALLBOARD_CONNECT_SECRETS_DIR", value_name = "DIRECTORY")]
    secrets_dir: Option<PathBuf>,
    /// Let connectors use this process's own AWS or Google Cloud identity, which may come from a metadata service
    #[arg(long, env = "CALLBOARD_CONNECT_ALLOW_CLOUD_IDENTITY", value_parser = clap::builder::BoolishValueParser::new())]
    allow_cloud_identity: bool,
}

/// A reference to a secret, written `{secret: NAME}`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct SecretName(String);

impl TryFrom<Value> for SecretName {
    type Error = &'static str;

    // The errors do not quote the value, which may be a password.
    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let object = value.as_object().filter(|fields| fields.len() == 1);
        let name = object.and_then(|fields| fields.get("secret")?.as_str());
        let name =
            name.ok_or("a definition must not contain a secret; refer to it as {secret: NAME}")?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
            return Err(
                "a secret's name consists of letters, digits, '.', '_' and '-', and does not start with '.'",
            );
        }
        Ok(Self(name.to_owned()))
    }
}

/// A value that is not confidential, such as a user name. It is written as text or as `{secret: NAME}`.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "expected text or {{secret: NAME}}")]
pub(crate) enum Text {
    Plain(String),
    Secret(SecretName),
}

impl Policy {
    /// Reads the current value of a secret, without a byte-order mark and the final line break.
    pub(crate) fn secret(&self, SecretName(name): &SecretName) -> Result<String> {
        let variable = format!("{SECRET_PREFIX}{}", name.to_uppercase().replace(['-', '.'], "_"));
        let problem = |text: String| Error::Definition(format!("the secret {name:?} {text}"));
        let file =
            self.secrets_dir.as_ref().map(|folder| std::fs::read_to_string(folder.join(name)));
        let text = match file {
            Some(Ok(text)) => text,
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => {
                return Err(problem(format!("cannot be read: {error}")));
            }
            _ => std::env::var(&variable).map_err(|_| {
                problem(format!(
                    "does not exist; give callboard-connect the variable {variable}, or a file of that name in its \
                     --secrets-dir"
                ))
            })?,
        };
        match text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) {
            "" => Err(problem("is empty".into())),
            text => Ok(text.to_owned()),
        }
    }

    pub(crate) fn text(&self, text: &Text) -> Result<String> {
        match text {
            Text::Plain(text) => Ok(text.clone()),
            Text::Secret(name) => self.secret(name),
        }
    }

    /// Checks that connectors may open a connection to this host and port.
    pub(crate) fn check_host(&self, host: &str, port: u16) -> Result<()> {
        let name = normalized(host);
        if self.hosts.iter().any(|pattern| pattern.matches(&name, port)) {
            return Ok(());
        }
        let host = host.escape_debug();
        Err(Error::Definition(format!(
            "the host {host}:{port} is not allowed; start callboard-connect with --allow-host {host}:{port}"
        )))
    }

    /// Parses a URL, and checks its host. `schemes` lists the valid schemes with their default ports. The first scheme
    /// applies to text without a scheme. [`Url::port_or_known_default`] returns a port for the result.
    pub(crate) fn url(&self, text: &str, schemes: &[(&str, u16)]) -> Result<Url> {
        let invalid = |cause: &str| Error::Definition(format!("the address {cause}"));
        let text = text.trim();
        let url = match schemes.first() {
            Some((scheme, _)) if !text.contains("://") => Url::parse(&format!("{scheme}://{text}")),
            _ => Url::parse(text),
        };
        let mut url = url.map_err(|error| invalid(&format!("is not valid: {error}")))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid(
                "must not contain credentials; use the separate settings, and refer to a password as {secret: NAME}",
            ));
        }
        let Some((_, default_port)) = schemes.iter().find(|(scheme, _)| *scheme == url.scheme())
        else {
            let names: Vec<_> = schemes.iter().map(|(scheme, _)| format!("{scheme}://")).collect();
            return Err(invalid(&format!("must start with {}", names.join(" or "))));
        };
        let port = url.port_or_known_default().unwrap_or(*default_port);
        url.set_port(Some(port)).map_err(|()| invalid("has no host"))?;
        self.check_host(url.host_str().unwrap_or_default(), port)?;
        Ok(url)
    }

    /// Checks that a definition without credentials may use the cloud identity of this process.
    pub(crate) fn check_cloud_identity(&self) -> Result<()> {
        let text = "the definition has no credentials; add them, or start callboard-connect with \
            --allow-cloud-identity to use the identity of its process";
        self.allow_cloud_identity.then_some(()).ok_or_else(|| Error::Definition(text.into()))
    }
}

#[derive(Clone, Debug)]
struct HostPattern {
    host: String,
    port: Option<u16>,
}

fn normalized(host: &str) -> String {
    host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

impl FromStr for HostPattern {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORMS: &str = "write HOST, HOST:PORT, *.DOMAIN or *, without a scheme or path";
        let text = text.trim().trim_matches(['"', '\'']);
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, Some(port.parse().map_err(|_| FORMS)?))
            }
            _ => (text, None),
        };
        if host != "*" && host.trim_start_matches("*.").contains(['*', '/', ' ', '@']) {
            return Err(FORMS);
        }
        Ok(Self { host: normalized(host), port })
    }
}

impl HostPattern {
    fn matches(&self, host: &str, port: u16) -> bool {
        let suffix = self.host.strip_prefix('*');
        !host.is_empty()
            && self.port.is_none_or(|allowed| allowed == port)
            && suffix.map_or(self.host == host, |suffix| host.ends_with(suffix))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_listed_hosts_and_ports_are_allowed() {
        let hosts = [" Broker:5672", "*.shop.example", "[::1]:7", ""].map(|it| it.parse().unwrap());
        let policy = Policy { hosts: hosts.into(), ..Policy::default() };
        let allows = |text| policy.url(text, &[("amqp", 5672)]).is_ok();
        for text in ["broker", "amqp://BROKER:5672/x", "a.b.shop.example:1", "[::1]:7"] {
            assert!(allows(text), "{text}");
        }
        for text in ["broker:1", "myshop.example", "[::1]", "u:p@broker", "http://broker:5672", ""]
        {
            assert!(!allows(text), "{text}");
        }
    }

    #[test]
    fn a_secret_comes_only_from_the_directory() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("pass"), "\u{feff} a b\r\n").unwrap();
        let policy = Policy { secrets_dir: Some(folder.path().into()), ..Policy::default() };
        let name = |text| SecretName::try_from(json!({ "secret": text }));
        assert_eq!(policy.secret(&name("pass").unwrap()).unwrap(), " a b");
        assert!(policy.secret(&name("PATH").unwrap()).is_err());
        assert!(["../pass", "/pass", ".."].into_iter().all(|text| name(text).is_err()));
    }
}
