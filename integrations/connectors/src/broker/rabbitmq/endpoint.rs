//! Connects and authenticates to one of the listed RabbitMQ servers.

use std::{io, time::Duration};

use async_compat::Compat;
use lapin::{
    AsyncTcpStream, ConnectionProperties, ErrorKind,
    tcp::RustlsConnector,
    types::ShortString,
    uri::{AMQPUri, AMQPUserInfo, SASLMechanism},
};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tokio::net::TcpStream;
use url::Url;

use super::connection::{ACCESS_REFUSED, Connection, Socket, reply_code};
use crate::{
    broker::Context,
    error::{Error, Result},
    policy::{SecretName, Text},
    settings::Addresses,
    tls::Tls,
};

/// The time for one server. Two unreachable servers must leave time for a third.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// The broker disconnects a frozen process after two to three of these intervals, and another process takes over.
const HEARTBEAT_SECONDS: u16 = 5;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    servers: Addresses,
    vhost: Option<String>,
    username: Option<Text>,
    password: Option<SecretName>,
    tls: Option<Tls>,
}

pub(super) struct Endpoint {
    servers: Vec<Url>,
    /// The credentials and options. Its host is not used.
    login: AMQPUri,
    tls: Option<RustlsConnector>,
    pub(super) client_name: String,
}

impl Endpoint {
    pub(super) fn new(
        settings: Settings,
        Context { name, policy, .. }: Context<'_>,
    ) -> Result<Self> {
        let Settings { servers, vhost, username, password, tls } = settings;
        let asks_for_tls = servers.0.iter().any(|it| it.to_lowercase().starts_with("amqps://"));
        let tls = tls.or_else(|| asks_for_tls.then(Tls::default));
        let scheme = if tls.is_some() { ("amqps", 5671) } else { ("amqp", 5672) };
        let servers =
            servers.0.iter().map(|it| policy.url(it, &[scheme])).collect::<Result<Vec<_>>>()?;
        let mut login =
            AMQPUri { vhost: virtual_host(vhost, &servers)?.into(), ..AMQPUri::default() };
        login.query.heartbeat = Some(HEARTBEAT_SECONDS);
        match (username, password) {
            (Some(user), Some(password)) => {
                login.authority.userinfo = AMQPUserInfo {
                    username: policy.text(&user)?,
                    password: policy.secret(&password)?,
                };
            }
            (None, None) if tls.as_ref().is_some_and(|tls| tls.certificate.is_some()) => {
                login.query.auth_mechanism = Some(SASLMechanism::External);
            }
            _ => {
                let text =
                    "specify `username` and `password`, or only a client certificate in `tls`";
                return Err(Error::Definition(text.into()));
            }
        }
        let tls = tls.map(|tls| tls.client_config(policy)).transpose()?.map(Into::into);
        Ok(Self { servers, login, tls, client_name: format!("callboard-{name}") })
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        let mut failures = Vec::new();
        for url in &self.servers {
            let cause = match tokio::time::timeout(CONNECT_TIMEOUT, self.connect_to(url)).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(error)) if reply_code(&error) == Some(ACCESS_REFUSED) => {
                    "the credentials were rejected; check the user and its secret".into()
                }
                Ok(Err(error)) => match error.kind() {
                    ErrorKind::ProtocolError(error)
                        if error.get_message().as_str().contains(" - ") =>
                    {
                        error.get_message().to_string()
                    }
                    _ => format!("{error}; check `servers` and `tls`"),
                },
                Err(_) => format!("no response within {CONNECT_TIMEOUT:?}"),
            };
            failures.push(format!("at {}: {cause}", url.authority()));
        }
        Err(Error::Broker(format!("cannot connect to RabbitMQ {}", failures.join("; "))))
    }

    async fn connect_to(&self, url: &Url) -> lapin::Result<Connection> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let socket =
            Socket(TcpStream::connect((host, url.port().unwrap_or_default())).await?.into_std()?);
        socket.0.set_nodelay(true)?;
        let mut stream =
            AsyncTcpStream::Plain(Compat::new(TcpStream::from_std(socket.0.try_clone()?)?));
        if let Some(tls) = &self.tls {
            stream = stream.into_rustls(tls, host).await?;
        }
        // The client receives this one stream, so it cannot reconnect or dial another host.
        let stream = parking_lot::Mutex::new(Some(stream));
        let connect = async move |_, _| {
            stream.lock().take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected).into())
        };
        let properties =
            ConnectionProperties::default().with_connection_name(self.client_name.as_str().into());
        let runtime = lapin::runtime::default_runtime()?;
        let client =
            lapin::Connection::connector(self.login.clone(), runtime, connect, properties).await?;
        Ok(Connection::new(client, socket))
    }
}

/// Takes the virtual host from the setting or from the paths of the addresses, which must all agree.
fn virtual_host(setting: Option<String>, servers: &[Url]) -> Result<ShortString> {
    let paths =
        servers.iter().filter_map(|url| url.path().strip_prefix('/')).filter(|it| !it.is_empty());
    let mut names =
        paths.map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned()).chain(setting);
    let name = names.next().unwrap_or_else(|| "/".into());
    if let Some(other) = names.find(|other| *other != name) {
        return Err(Error::Definition(format!(
            "vhost: the definition names both {name:?} and {other:?}"
        )));
    }
    ShortString::try_new(name).map_err(|cause| Error::Definition(format!("vhost: {cause}")))
}
