//! The URL of an endpoint.

use std::{fmt, net::TcpListener, ops::Range, str::FromStr};

use url::{Host, Position, Url};

use crate::Error;

/// The ports to choose from. The operating system could give an ephemeral port to another socket while the endpoint starts.
const PORTS: Range<u16> = 12_000..15_000;

/// A validated `http` or `https` URL. It is displayed without its query, where some platforms put an access key.
#[derive(Clone, Debug)]
pub struct HttpUrl(Url);

impl HttpUrl {
    /// Returns true if requests to the URL stay on this machine.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        match self.0.host() {
            Some(Host::Domain(name)) => name == "localhost",
            Some(Host::Ipv4(ip)) => ip.is_loopback(),
            Some(Host::Ipv6(ip)) => ip.to_canonical().is_loopback(),
            None => false,
        }
    }

    /// Returns the port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.0.port_or_known_default().unwrap_or_default()
    }

    /// Returns `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{}", self.0.host_str().unwrap_or_default(), self.port())
    }

    /// Replaces the port 0 with a port that is free now.
    ///
    /// # Errors
    /// Fails if the URL's host is not an address of this machine.
    pub fn with_free_port(mut self) -> Result<Self, Error> {
        if self.port() == 0 {
            let address = self.address();
            let host = self.0.host_str().unwrap_or_default();
            let bind = |port: u16| TcpListener::bind(format!("{host}:{port}"))?.local_addr();
            // Proxies that start together must not try the same port.
            let first = std::process::id() as usize % PORTS.len();
            let mut candidates = PORTS.cycle().skip(first).take(16);
            let bound = candidates.find_map(|port| bind(port).ok()).map_or_else(|| bind(0), Ok);
            let port = bound.map_err(|source| Error::Listen { address, source })?.port();
            self.0.set_port(Some(port)).expect("an HTTP URL can have a port");
        }
        Ok(self)
    }

    /// Appends a path, which must start with a slash.
    pub(crate) fn join(mut self, path: &str) -> Self {
        self.0.set_path(&format!("{}{path}", self.0.path().trim_end_matches('/')));
        self
    }

    pub(super) fn uri(&self) -> Result<http::Uri, Error> {
        let invalid = |error| Error::Settings(format!("the URL {self} is not valid: {error}"));
        self.0[..Position::AfterQuery].parse().map_err(invalid)
    }
}

impl FromStr for HttpUrl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let invalid = |cause: &dyn fmt::Display| {
            Error::Settings(format!("expected a URL such as http://127.0.0.1:8080: {cause}"))
        };
        let text = text.trim();
        let port = text.trim_start_matches(':').parse::<u16>();
        let complete = match port {
            Ok(port) => format!("http://127.0.0.1:{port}"),
            Err(_) if text.contains("://") => text.to_owned(),
            Err(_) => format!("http://{text}"),
        };
        let mut url = Url::parse(&complete).map_err(|error| invalid(&error))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(invalid(&"the scheme must be http or https"));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid(&"a user name or password is not supported"));
        }
        // Servers print the wildcard address that they listen on, and people copy it.
        if matches!(url.host_str(), Some("0.0.0.0" | "[::]")) {
            url.set_host(Some("127.0.0.1")).map_err(|error| invalid(&error))?;
        }
        Ok(Self(url))
    }
}

impl fmt::Display for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.0.path() == "/" { Position::AfterPort } else { Position::AfterPath };
        f.write_str(&self.0[..end])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_ways_to_write_a_local_endpoint_are_equal() {
        for text in ["8080", ":8080", " 127.0.0.1:8080\r", "HTTP://0.0.0.0:8080/"] {
            assert_eq!(text.parse::<HttpUrl>().unwrap().to_string(), "http://127.0.0.1:8080");
        }
    }

    #[test]
    fn a_chosen_port_is_neither_ephemeral_nor_in_use() {
        let choose = || "127.0.0.1:0".parse::<HttpUrl>().unwrap().with_free_port().unwrap();
        let first = choose();
        let _listener = TcpListener::bind(first.address()).unwrap();
        assert!(first.port() < 32_768);
        assert_ne!(choose().port(), first.port());
    }

    #[test]
    fn the_query_is_sent_but_not_displayed() {
        let url: HttpUrl = "https://fn.example/actors?code=s3cret".parse().unwrap();
        assert_eq!(url.to_string(), "https://fn.example/actors");
        assert_eq!(url.uri().unwrap().query(), Some("code=s3cret"));
        assert!(!url.is_loopback());
    }

    #[test]
    fn other_schemes_and_passwords_are_rejected() {
        for text in ["", "file:///etc/hosts", "http://me:pw@localhost", "localhost:99999"] {
            assert!(text.parse::<HttpUrl>().is_err(), "{text}");
        }
    }
}
