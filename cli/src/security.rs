//! Derives the TLS settings and credentials for a connection from `--server`, `--ca`, `--cert` and `--token`.

use std::{
    convert::Infallible,
    ffi::OsString,
    fmt, fs,
    net::IpAddr,
    path::{Path, PathBuf},
};

use callboard_server::config::ENV_PREFIX;
use clap::Args;
use serde::{Deserialize, Serialize};
use tonic::metadata::{Ascii, MetadataValue};

use crate::failure::Failure;

/// TLS and authentication flags. An empty value counts as unset, because many tools clear a variable by emptying it.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Security {
    /// PEM file of CA certificates to trust instead of the system CAs. Enables TLS
    #[arg(long, global = true, env = "CALLBOARD_CA", value_name = "FILE")]
    ca: Option<OsString>,

    /// API key or JWT to authenticate with. Prefer the environment variable to the flag
    #[arg(
        long,
        global = true,
        env = "CALLBOARD_TOKEN",
        hide_env_values = true,
        value_name = "TEXT",
        value_parser = Token::read
    )]
    token: Option<Token>,

    /// PEM file of the client certificate to authenticate with
    #[arg(long, global = true, env = "CALLBOARD_CERT", value_name = "FILE")]
    cert: Option<OsString>,

    /// PEM file of the private key for --cert. Omit it if the certificate's file also contains the key
    #[arg(long, global = true, env = "CALLBOARD_CERT_KEY", value_name = "FILE")]
    cert_key: Option<OsString>,
}

/// The TLS and authentication settings stored in a context.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedSecurity {
    /// The absolute path of the CA file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ca: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<Token>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cert: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cert_key: Option<String>,
}

/// An API key or JWT. Its `Debug` output is redacted.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Token(String);

/// How the node's certificate is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// The certificate must be signed by a system CA.
    System,
    /// The certificate must be signed by a CA in this file.
    Ca(PathBuf),
    /// The certificate must be in this file. Used for the node on this machine, whose certificate may not list the
    /// loopback address.
    Own(PathBuf),
}

/// The address, TLS settings and credentials for connecting to a node.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    /// `host:port`.
    pub(crate) address: String,
    /// How to verify the node's certificate. `None` means plaintext.
    pub(crate) tls: Option<Trust>,
    /// The client's certificate and its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    /// The `authorization` header sent with every call.
    pub(crate) bearer: Option<MetadataValue<Ascii>>,
}

// === impl Token ===

impl Token {
    /// Parses `--token`. It never fails, because clap would print the token in its error message.
    fn read(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.to_owned()))
    }

    /// Returns the `authorization` header, if there is a token. Tolerates surrounding whitespace and a `Bearer` prefix,
    /// which are often pasted with the token.
    fn bearer(&self) -> Result<Option<MetadataValue<Ascii>>, Failure> {
        let text = self.0.trim();
        let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let token = if word.eq_ignore_ascii_case("bearer") { rest.trim_start() } else { text };
        if token.is_empty() {
            return Ok(None);
        }
        let is_sound = token.bytes().all(|byte| byte.is_ascii_graphic());
        let header = format!("Bearer {token}").parse::<MetadataValue<Ascii>>();
        let Some(mut header) = header.ok().filter(|_| is_sound) else {
            return Err(Failure::usage(
                "--token (CALLBOARD_TOKEN) is not a valid token: it contains whitespace, control characters \
                     or non-ASCII characters",
            ));
        };
        header.set_sensitive(true);
        Ok(Some(header))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("redacted")
    }
}

// === impl SavedSecurity ===

impl SavedSecurity {
    /// Returns the kinds of credentials stored: "token", "certificate", both or neither.
    pub(crate) fn credential_kinds(&self) -> Vec<&'static str> {
        let kinds = [("token", self.token.is_some()), ("certificate", self.cert.is_some())];
        kinds.into_iter().filter(|(_, is_there)| *is_there).map(|(kind, _)| kind).collect()
    }
}

// === impl Security ===

impl Security {
    /// Returns the settings to store in a context, with absolute paths.
    pub(crate) fn saved(&self) -> Result<SavedSecurity, Failure> {
        let path = |given: &Option<OsString>| {
            let Some(path) = given.as_ref().filter(|path| !path.is_empty()) else {
                return Ok(None);
            };
            let path = std::path::absolute(path)?.into_os_string().into_string();
            path.map(Some).map_err(|path| {
                Failure::usage(format!(
                    "cannot save the path {}: it is not valid UTF-8",
                    path.display()
                ))
            })
        };
        let token = self.token.clone().filter(|token| !token.0.trim().is_empty());
        let ca = path(&self.ca)?;
        let cert = path(&self.cert)?;
        Ok(SavedSecurity { ca, token, cert, cert_key: path(&self.cert_key)? })
    }

    /// Copies a context's settings into these flags. A flag keeps its current value if `stays` returns true for its
    /// name.
    ///
    /// The token, the certificate and its private key are treated as a unit: if the user set any of the three, none is
    /// copied.
    pub(crate) fn fill(&mut self, saved: &SavedSecurity, stays: impl Fn(&str) -> bool) {
        let path = |saved: &Option<String>| saved.as_ref().map(OsString::from);
        if saved.ca.is_some() && !stays("ca") {
            self.ca = path(&saved.ca);
        }
        if !saved.credential_kinds().is_empty()
            && !["token", "cert", "cert_key"].into_iter().any(stays)
        {
            self.token.clone_from(&saved.token);
            (self.cert, self.cert_key) = (path(&saved.cert), path(&saved.cert_key));
        }
    }

    /// Returns true if a token is set.
    pub(crate) fn has_token(&self) -> bool {
        self.token.as_ref().is_some_and(|token| !token.0.trim().is_empty())
    }

    /// Removes the token.
    pub(crate) fn drop_token(&mut self) {
        self.token = None;
    }

    /// Returns the Rust SDK's connection settings for a comma-separated list of servers.
    pub(crate) fn connection(&self, servers: &str) -> Result<callboard::Connection, Failure> {
        let SavedSecurity { ca, token, cert, cert_key } = self.saved()?;
        let routing =
            callboard::raw::routing_from_env().map_err(|error| Failure::usage(error.message()))?;
        let mut connection = callboard::Connection::new(servers).routing(routing);
        if let Some(ca) = ca {
            connection = connection.ca(ca);
        }
        if let Some(Token(token)) = token {
            connection = connection.token(token);
        }
        if let Some(cert) = cert {
            connection = connection.client_certificate(&cert, cert_key.as_ref().unwrap_or(&cert));
        }
        Ok(connection)
    }

    /// Returns the connection settings for `server`, which is `host:port`, `https://host:port` or `http://host:port`.
    pub(crate) fn route(&self, server: &str) -> Result<Route, Failure> {
        let local_cert = std::env::var_os(format!("{ENV_PREFIX}LISTEN__TLS_CERT"));
        self.route_with_local_cert(server, local_cert.as_ref())
    }

    /// Like [`route`](Self::route), with `own` as the certificate file of the node on this machine.
    fn route_with_local_cert(
        &self,
        server: &str,
        own: Option<&OsString>,
    ) -> Result<Route, Failure> {
        let (scheme, address) = match server.trim().split_once("://") {
            Some((scheme, address)) => (Some(scheme.to_ascii_lowercase()), address),
            None => (None, server.trim()),
        };
        let address = address.trim_end_matches('/').to_owned();
        if address.contains('@') {
            return Err(Failure::usage(
                "--server must not contain a user name or password before an @",
            )
            .advice("put the API key in CALLBOARD_TOKEN, and give the address as host:port"));
        }
        let path =
            |given: Option<&OsString>| given.filter(|path| !path.is_empty()).map(PathBuf::from);
        let ca = path(self.ca.as_ref());
        let identity = match (path(self.cert.as_ref()), path(self.cert_key.as_ref())) {
            (Some(cert), key) => Some((cert.clone(), key.unwrap_or(cert))),
            (None, None) => None,
            (None, Some(_)) => {
                return Err(Failure::usage(
                    "--cert-key (CALLBOARD_CERT_KEY) also requires a certificate: set --cert or CALLBOARD_CERT",
                ));
            }
        };
        let trust = ca.map_or(Trust::System, Trust::Ca);
        let tls = match scheme.as_deref() {
            Some("https") => Some(trust),
            Some("http") => None,
            Some(_) => {
                return Err(Failure::usage(format!(
                    "--server must be host:port, https://host:port or http://host:port, not {server:?}"
                )));
            }
            None if trust != Trust::System || identity.is_some() => Some(trust),
            None => path(own).filter(|_| is_loopback(&address)).map(Trust::Own),
        };
        let bearer = self.token.as_ref().map(Token::bearer).transpose()?.flatten();
        if bearer.is_some() && tls.is_none() && scheme.is_none() && !is_loopback(&address) {
            return Err(Failure::usage(format!("refusing to send the token to {address} in plain text"))
                .advice(format!(
                    "use https://{address}, or set the node's CA with --ca or CALLBOARD_CA; on a trusted \
                         network, use http://{address}"
                )));
        }
        Ok(Route { address, identity: identity.filter(|_| tls.is_some()), tls, bearer })
    }
}

/// Returns true if the address is on this machine, so that traffic to it does not cross the network.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase();
    let is_address = host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
    let is_name = host == "localhost" || host.ends_with(".localhost");
    is_address || is_name
}

/// Reads a file. `what` names the flag in errors, for example "--ca (CALLBOARD_CA)".
pub(crate) fn read(what: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|error| unusable(what, path, &format!("cannot be read: {error}")))
}

/// Returns a usage error that explains why a file cannot be used.
pub(crate) fn unusable(what: &str, path: &Path, reason: &str) -> Failure {
    Failure::usage(format!("{what} {} {reason}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn security(ca: &str, token: &str) -> Security {
        let token = (!token.is_empty()).then(|| Token(token.into()));
        Security { ca: Some(ca.into()), token, ..Security::default() }
    }

    #[test]
    fn tls_follows_from_the_scheme_or_the_flags() {
        let own = OsString::from("own.pem");
        let tls = |server, ca| {
            let route =
                security(ca, "").route_with_local_cert(server, Some(&own)).expect("a route");
            assert!(["a:1", "[::1]:1"].contains(&route.address.as_str()), "{route:?}");
            route.tls
        };
        assert_eq!(tls("a:1", ""), None);
        assert_eq!(tls("a:1", "ca.pem"), Some(Trust::Ca("ca.pem".into())));
        assert_eq!(tls(" HTTPS://a:1/\n", ""), Some(Trust::System));
        assert_eq!(tls("http://a:1", "ca.pem"), None);
        assert_eq!(tls("[::1]:1", ""), Some(Trust::Own("own.pem".into())), "the container's node");
        assert_eq!(tls("http://[::1]:1", ""), None);
    }

    #[test]
    fn a_token_is_sent_in_plain_text_only_with_http_scheme_or_on_loopback() {
        let route = |server, ca| security(ca, "key").route_with_local_cert(server, None);
        for server in ["localhost:1", "127.0.0.1:1", "[::1]:1", "http://a:1", "https://a:1"] {
            assert!(route(server, "").expect(server).bearer.is_some());
        }
        route("a:1", "ca.pem").expect("TLS");
        for server in ["a:1", "10.0.0.1:1", "localhost.example:1"] {
            route(server, "").expect_err(server);
        }
    }

    #[test]
    fn a_token_is_taken_as_it_is_pasted_and_never_shown() {
        let header = |text: &str| Token(text.into()).bearer();
        for text in ["k.e-y", " k.e-y\r\n", "Bearer k.e-y", "bearer  k.e-y\n"] {
            let header = header(text).expect(text).expect("a token");
            assert_eq!(header.to_str().ok(), Some("Bearer k.e-y"));
        }
        for text in ["", " \n", "Bearer "] {
            assert!(header(text).expect("no token").is_none());
        }
        for text in ["se\ncret", "se cret", "sécret"] {
            let failure = header(text).expect_err(text);
            assert!(!format!("{failure:?}").contains("cret"), "{failure:?}");
        }
        assert!(!format!("{:?}", security("", "secret")).contains("secret"));
    }
}
