//! Connection settings of a client or host: node addresses, TLS and the token.

use std::{
    env, fmt, fs,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tonic::{
    Request, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::{self, Certificate, ClientTlsConfig, Endpoint, Identity, Uri},
};

use crate::{Error, Result, error::with_causes};

const DEFAULT_SERVER: &str = "127.0.0.1:7070";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// With these two values, a dead node is detected early enough to retry its calls within the default timeout.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(8);
/// Far above the window of one stream, so that streams that nobody reads do not block the others.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

/// An authenticated connection to a node, for use with the generated gRPC clients in [`proto`](crate::proto).
pub type Channel = InterceptedService<transport::Channel, Authorization>;

/// How to reach and authenticate to the nodes. The settings are validated when a client or host is created.
#[derive(Clone)]
#[must_use]
pub struct Connection {
    servers: String,
    token: Option<Arc<dyn Fn() -> String + Send + Sync>>,
    ca: Option<Ca>,
    cert: Option<PathBuf>,
    cert_key: Option<PathBuf>,
    pub(crate) routing: Result<bool>,
}

#[derive(Clone)]
enum Ca {
    File(PathBuf),
    Pem(String),
}

impl Connection {
    /// Connects to `servers` and ignores the environment. See [`servers`](Self::servers) for the format.
    pub fn new(servers: impl Into<String>) -> Self {
        Self {
            servers: servers.into(),
            token: None,
            ca: None,
            cert: None,
            cert_key: None,
            routing: Ok(true),
        }
    }

    /// Reads `CALLBOARD_SERVER`, `CALLBOARD_TOKEN`, `CALLBOARD_CA`, `CALLBOARD_CERT`, `CALLBOARD_CERT_KEY` and
    /// `CALLBOARD_ROUTING`.
    pub fn from_env() -> Self {
        let connection = Self {
            ca: variable("CALLBOARD_CA").map(|path| Ca::File(path.into())),
            cert: variable("CALLBOARD_CERT").map(Into::into),
            cert_key: variable("CALLBOARD_CERT_KEY").map(Into::into),
            routing: routing_from_env(),
            ..Self::new(variable("CALLBOARD_SERVER").unwrap_or_default())
        };
        match variable("CALLBOARD_TOKEN") {
            Some(token) => connection.token(token),
            None => connection,
        }
    }

    /// Sets the comma-separated addresses: `host:port`, `https://host:port` or `http://host:port`.
    ///
    /// An address without a scheme uses TLS if a CA or a client certificate is set. The default is `127.0.0.1:7070`.
    pub fn servers(self, servers: impl Into<String>) -> Self {
        Self { servers: servers.into(), ..self }
    }

    /// Authenticates with an API key or a JWT.
    pub fn token(self, token: impl Into<String>) -> Self {
        let token = token.into();
        self.token_provider(move || token.clone())
    }

    /// Authenticates with a token that changes. `provider` is called for every request or stream, and must not block.
    pub fn token_provider(self, provider: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self { token: Some(Arc::new(provider)), ..self }
    }

    /// Trusts the certificates in this PEM file instead of the system's.
    pub fn ca(self, path: impl Into<PathBuf>) -> Self {
        Self { ca: Some(Ca::File(path.into())), ..self }
    }

    /// Trusts the certificates in this PEM text instead of the system's.
    pub fn ca_pem(self, pem: impl Into<String>) -> Self {
        Self { ca: Some(Ca::Pem(pem.into())), ..self }
    }

    /// Authenticates with a client certificate. The PEM files are read again for each new connection.
    pub fn client_certificate(self, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { cert: Some(cert.into()), cert_key: Some(key.into()), ..self }
    }

    /// Sets whether a client sends calls directly to the nodes that own their actors. The default is true.
    ///
    /// Without routing, a client connects only to the configured addresses. Hosts ignore this setting.
    pub fn routing(self, enabled: bool) -> Self {
        Self { routing: Ok(enabled), ..self }
    }

    fn load_tls(&self) -> Result<ClientTlsConfig> {
        let config = ClientTlsConfig::new().timeout(CONNECT_TIMEOUT);
        let config = match &self.ca {
            Some(Ca::Pem(pem)) => config.ca_certificate(Certificate::from_pem(pem)),
            Some(Ca::File(ca)) => {
                config.ca_certificate(Certificate::from_pem(read_pem(ca, "CERTIFICATE")?))
            }
            None => config.with_native_roots(),
        };
        match (&self.cert, &self.cert_key) {
            (None, None) => Ok(config),
            (Some(cert), Some(key)) => {
                let cert = read_pem(cert, "CERTIFICATE")?;
                let key = read_pem(key, "PRIVATE KEY")?;
                Ok(config.identity(Identity::from_pem(cert, key)))
            }
            _ => Err(Error::invalid(
                "a client certificate needs both CALLBOARD_CERT and CALLBOARD_CERT_KEY; one file may contain both",
            )),
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("servers", &self.servers).finish_non_exhaustive()
    }
}

/// Adds the token to each request.
#[derive(Clone, Debug, PartialEq)]
pub struct Authorization(Option<AsciiMetadataValue>);

impl Interceptor for Authorization {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

/// Opens connections with validated settings.
pub(crate) struct Dialer {
    settings: Connection,
    /// The `host:port` of each configured node. There is at least one.
    pub(crate) addresses: Vec<String>,
    /// The addresses that were written with `http://`, which permits sending a token without TLS.
    plaintext: Vec<String>,
    /// The TLS settings that last worked, or `None` without TLS.
    tls: Option<Mutex<ClientTlsConfig>>,
}

impl Dialer {
    pub(crate) fn new(settings: Connection) -> Result<Self> {
        let entries = settings.servers.split(',').map(str::trim).filter(|text| !text.is_empty());
        let mut servers = entries.map(parse_address).collect::<Result<Vec<_>>>()?;
        if servers.is_empty() {
            servers.push((DEFAULT_SERVER.to_owned(), None));
        }
        let has_files =
            settings.ca.is_some() || settings.cert.is_some() || settings.cert_key.is_some();
        let uses_tls = servers[0].1.unwrap_or(has_files);
        let tls = uses_tls.then(|| settings.load_tls()).transpose()?.map(Mutex::new);
        let mut dialer = Self { settings, addresses: Vec::new(), plaintext: Vec::new(), tls };
        for (address, tls) in servers {
            if tls.unwrap_or(has_files) != uses_tls {
                return Err(Error::invalid(
                    "the server addresses mix TLS and plain text: start all of them with https://, or all with http://",
                ));
            }
            if tls == Some(false) {
                dialer.plaintext.push(address.clone());
            }
            if !dialer.addresses.contains(&address) {
                dialer.addresses.push(address.clone());
            }
            dialer.endpoint(&address)?;
        }
        dialer.authorization()?;
        Ok(dialer)
    }

    /// Returns the current token as a header. Errors never contain the token.
    pub(crate) fn authorization(&self) -> Result<Authorization> {
        let Some(provider) = &self.settings.token else { return Ok(Authorization(None)) };
        let token = provider();
        let token = match clean(&token).split_once(' ') {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("bearer") => rest.trim(),
            _ => clean(&token),
        };
        let valid = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        let header = AsciiMetadataValue::try_from(format!("Bearer {token}")).ok().filter(|_| valid);
        let mut header = header.ok_or_else(|| {
            Error::invalid("the token (CALLBOARD_TOKEN) must be one word of printable ASCII")
        })?;
        header.set_sensitive(true);
        Ok(Authorization(Some(header)))
    }

    /// Returns a channel that connects on first use. Needs a Tokio runtime.
    pub(crate) fn dial(&self, address: &str) -> Result<transport::Channel> {
        Ok(self.endpoint(address)?.connect_lazy())
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .map_err(|_| Error::invalid(format!("{address:?} is not a valid node address")))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']);
        let Some(previous) = &self.tls else {
            self.check_plaintext(address, host)?;
            return Ok(endpoint);
        };
        let secure = |config: &ClientTlsConfig| {
            endpoint.clone().tls_config(config.clone().domain_name(host)).map_err(|error| {
                Error::invalid(format!("the TLS files cannot be used: {}", with_causes(&error)))
            })
        };
        // Certificates may be renewed while the program runs, and may be half written at this moment.
        match self.settings.load_tls().and_then(|config| Ok((secure(&config)?, config))) {
            Ok((endpoint, config)) => {
                *previous.lock() = config;
                Ok(endpoint)
            }
            Err(error) => secure(&previous.lock())
                .inspect(|_| tracing::warn!(?error, "using the previously loaded certificates")),
        }
    }

    fn check_plaintext(&self, address: &str, host: &str) -> Result<()> {
        let is_listed = |list: &[String]| list.iter().any(|item| item == address);
        let loopback = host.eq_ignore_ascii_case("localhost")
            || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        // An `http://` address extends the permission to the addresses that the nodes advertise.
        let permitted = is_listed(&self.plaintext)
            || (!self.plaintext.is_empty() && !is_listed(&self.addresses));
        if self.settings.token.is_none() || loopback || permitted {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "the token would be sent to {address} without TLS: use https://{address}, or set CALLBOARD_CA; \
             on a trusted network, use http://{address}"
        )))
    }
}

/// Returns `host:port`, and whether the scheme, if there is one, asks for TLS.
fn parse_address(text: &str) -> Result<(String, Option<bool>)> {
    // The message omits the address, because it may contain a password.
    let malformed = || {
        Error::invalid(
            "a server address (CALLBOARD_SERVER) must have the form host:port or https://host:port, \
             without a path, query or user name",
        )
    };
    let (rest, tls) = match text.split_once("://") {
        None => (text, None),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (rest, Some(true)),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (rest, Some(false)),
        Some(_) => return Err(malformed()),
    };
    let address = rest.trim_end_matches('/');
    let uri: Uri = address.parse().map_err(|_| malformed())?;
    let has_port = uri.port().is_some() || (tls.is_some() && uri.host() == Some(address));
    if address.contains(['/', '?', '#', '@']) || !has_port || uri.host() == Some("") {
        return Err(malformed());
    }
    Ok((address.to_owned(), tls))
}

fn read_pem(path: &Path, label: &str) -> Result<String> {
    // The errors below would print a private key.
    if path.to_string_lossy().contains("-----BEGIN") {
        return Err(Error::invalid("a TLS setting contains PEM text; give the path of a file"));
    }
    let invalid = |problem| Error::invalid(format!("the TLS file {} {problem}", path.display()));
    let bytes = fs::read(path).map_err(|error| invalid(format!("cannot be read: {error}")))?;
    let text = String::from_utf8_lossy(&bytes).replace('\u{feff}', "");
    if !text.contains(&format!("{label}-----")) {
        return Err(invalid(format!("contains no {label} in PEM format")));
    }
    if text.contains(&format!("ENCRYPTED {label}")) {
        return Err(invalid("is encrypted; decrypt it with `openssl pkey`".to_owned()));
    }
    Ok(text)
}

/// Reads `CALLBOARD_ROUTING`. Routing is on if the variable is unset.
pub fn routing_from_env() -> Result<bool> {
    let Some(text) = variable("CALLBOARD_ROUTING") else { return Ok(true) };
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "1" | "yes" => Ok(true),
        "off" | "false" | "0" | "no" => Ok(false),
        _ => Err(Error::invalid(format!("CALLBOARD_ROUTING must be on or off, not {text:?}"))),
    }
}

/// Reads an environment variable without the white space and quotes that env files leave. Blank means unset.
pub fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name)?;
    Some(clean(&value.to_string_lossy()).to_owned()).filter(|value| !value.is_empty())
}

/// Removes the white space, byte-order mark and quotes that env files leave in values.
fn clean(value: &str) -> &str {
    let padding = |letter: char| letter.is_whitespace() || letter == '\u{feff}';
    let value = value.trim_matches(padding);
    let unquote = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    unquote('"').or_else(|| unquote('\'')).unwrap_or(value).trim_matches(padding)
}
