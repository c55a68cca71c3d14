//! Connection setup shared by all benchmark processes.

use std::{net::SocketAddr, path::Path, time::Duration};

use tokio::net::TcpListener;
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::Interceptor,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Server, server::TcpIncoming},
};

use crate::error::Error;

/// The baseline's service, generated from `proto/echo.proto`.
pub(crate) mod echo {
    #![allow(
        missing_docs,
        unreachable_pub,
        clippy::all,
        clippy::allow_attributes_without_reason,
        reason = "the code is generated from a documented proto file"
    )]
    include!(concat!(env!("OUT_DIR"), "/callboard.bench.v1.rs"));
}

/// The HTTP/2 flow-control window of streams and connections. The number of small frames that h2 accepts depends on the
/// window, so thousands of in-flight calls need a large window. The adaptive window is not used, because it makes h2
/// close busy connections.
pub(crate) const WINDOW_BYTES: u32 = 16 << 20;

/// The maximum message size on both sides. A batch of 8,192 turns of about 500 bytes is 4 MiB.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Connects to a server. Retries for a few seconds, because the server may still be starting.
pub(crate) async fn connect(server: &str) -> Result<Channel, Error> {
    connect_over(server, None).await
}

/// Like [`connect`], but uses TLS if a CA is given.
pub(crate) async fn connect_over(server: &str, ca: Option<&Path>) -> Result<Channel, Error> {
    let scheme = if ca.is_some() { "https" } else { "http" };
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{server}"))?;
    if let Some(ca) = ca {
        let ca = Certificate::from_pem(std::fs::read(ca)?);
        endpoint = endpoint.tls_config(ClientTlsConfig::new().ca_certificate(ca))?;
    }
    let endpoint = endpoint
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES);
    let give_up = tokio::time::Instant::now() + Duration::from_secs(10);
    loop {
        match endpoint.connect().await {
            Ok(channel) => return Ok(channel),
            Err(error) if tokio::time::Instant::now() >= give_up => return Err(error.into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// An interceptor that adds a bearer token to each request, if one is configured.
#[derive(Clone, Default)]
pub(crate) struct Bearer(Option<MetadataValue<Ascii>>);

impl Bearer {
    /// Creates the interceptor with an optional API key.
    pub(crate) fn new(token: Option<&str>) -> Result<Self, Error> {
        let header = token.map(|token| format!("Bearer {token}").parse()).transpose();
        Ok(Self(header.map_err(|_| Error::failed("the token is not a valid header value"))?))
    }
}

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

/// Binds a loopback port (0 for any free port) and returns its incoming connections and address.
pub(crate) async fn listen(port: u16) -> Result<(TcpIncoming, SocketAddr), Error> {
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    let address = listener.local_addr()?;
    Ok((TcpIncoming::from(listener).with_nodelay(Some(true)), address))
}

/// Returns a server builder with the benchmark's flow-control windows.
pub(crate) fn server() -> Server {
    Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
}
