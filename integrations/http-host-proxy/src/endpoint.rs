//! The HTTP client for the user's endpoint. The URL is fixed at startup, and redirects are never followed.

mod address;
mod fault;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, Response, Uri,
    header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE, USER_AGENT},
};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use tokio::{net::TcpStream, sync::Notify, time::timeout};
use tokio_rustls::rustls::{
    ClientConfig, RootCertStore, crypto,
    pki_types::{CertificateDer, pem::PemObject as _},
};

use crate::{Error, Secret, compression};
pub use address::HttpUrl;
pub(crate) use fault::Fault;

/// The largest response, in bytes. It applies before and after decompression.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an unused connection stays open. Node and uvicorn close theirs after five seconds, and a request that is
/// sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
const AGENT: &str = concat!("callboard-proxy/", env!("CARGO_PKG_VERSION"));

/// A pool of connections to one URL.
pub(crate) struct Endpoint {
    pub(crate) url: HttpUrl,
    uri: Uri,
    content_type: HeaderValue,
    accept_encoding: HeaderValue,
    secret: Option<Secret>,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    has_answered: AtomicBool,
    check: Notify,
}

impl Endpoint {
    pub(crate) fn new(
        url: HttpUrl,
        content_type: &'static str,
        secret: Option<Secret>,
        ca: Option<&Path>,
    ) -> Result<Self, Error> {
        let uri = url.uri()?;
        let is_https = uri.scheme_str() == Some("https");
        if ca.is_some() && !is_https {
            return Err(Error::Settings(format!("--endpoint-ca needs an https:// URL, not {url}")));
        }
        #[expect(
            deprecated,
            reason = "the node uses ring too; the alternative needs a large C library"
        )]
        let tls = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions")
            .with_root_certificates(if is_https { roots(ca)? } else { RootCertStore::empty() })
            .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.set_nodelay(true);
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(connector.enable_http1().wrap_connector(tcp));
        let content_type = HeaderValue::from_static(content_type);
        // On loopback, compression would cost time and save nothing.
        let encodings = if url.is_loopback() { "identity" } else { "gzip, deflate" };
        let accept_encoding = HeaderValue::from_static(encodings);
        let (has_answered, check) = Default::default();
        Ok(Self { url, uri, content_type, accept_encoding, secret, client, has_answered, check })
    }

    pub(crate) async fn get(&self) -> Result<Response<Bytes>, Fault> {
        self.send(Request::default()).await
    }

    /// Sends a turn. `traceparent` lets an instrumented web framework continue the caller's trace.
    pub(crate) async fn post(
        &self,
        body: Bytes,
        traceparent: Option<&str>,
    ) -> Result<Bytes, Fault> {
        let mut request = Request::new(body);
        *request.method_mut() = Method::POST;
        request.headers_mut().insert(CONTENT_TYPE, self.content_type.clone());
        if let Some(value) = traceparent.and_then(|text| text.parse().ok()) {
            request.headers_mut().insert("traceparent", value);
        }
        let response = self.send(request).await;
        match response {
            Ok(_) => self.has_answered.store(true, Ordering::Relaxed),
            Err(_) => self.request_check(),
        }
        response.map(Response::into_body)
    }

    /// Checks that the endpoint's port accepts connections.
    pub(crate) async fn probe(&self) -> Result<(), Fault> {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(self.url.address())).await;
        let connected = connected.map_err(|_| Fault::TimedOut(CONNECT_TIMEOUT))?;
        connected.map(drop).map_err(|error| Fault::Unreachable(error.to_string()))
    }

    /// Returns true if the endpoint has answered a turn since the previous call of this method.
    pub(crate) fn take_answered(&self) -> bool {
        self.has_answered.swap(false, Ordering::Relaxed)
    }

    /// Asks the monitor not to wait for its next periodic check.
    pub(crate) fn request_check(&self) {
        self.check.notify_one();
    }

    pub(crate) async fn check_requested(&self) {
        self.check.notified().await;
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Fault> {
        let (mut head, body) = request.into_parts();
        head.uri = self.uri.clone();
        head.headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
        head.headers.insert(ACCEPT, self.content_type.clone());
        head.headers.insert(ACCEPT_ENCODING, self.accept_encoding.clone());
        if let Some(secret) = &self.secret {
            secret.sign(&mut head.headers, &body);
        }
        let response = self.client.request(Request::from_parts(head, Full::new(body))).await;
        let (head, body) = response.map_err(|error| request_fault(&error))?.into_parts();
        if !head.status.is_success() {
            return Err(Fault::of_status(head.status, &head.headers));
        }
        match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
            Ok(body) => compression::expand(&head.headers, body.to_bytes(), RESPONSE_BYTES_MAX)
                .map(|body| Response::from_parts(head, body))
                .map_err(|error| Fault::BadResponse(format!("responded with a body that {error}"))),
            Err(error) if error.is::<LengthLimitError>() => Err(Fault::BadResponse(format!(
                "responded with more than {RESPONSE_BYTES_MAX} bytes"
            ))),
            Err(error) => Err(Fault::Closed(root_cause(&*error))),
        }
    }
}

fn request_fault(error: &hyper_util::client::legacy::Error) -> Fault {
    let source = std::error::Error::source(error).and_then(|it| it.downcast_ref::<hyper::Error>());
    if error.is_connect() {
        Fault::Unreachable(root_cause(error))
    } else if source.is_some_and(hyper::Error::is_parse) {
        Fault::Misconfigured(
            "did not respond with HTTP/1.1; check the URL's scheme and port".into(),
        )
    } else {
        Fault::Closed(root_cause(error))
    }
}

/// Returns the innermost cause, because hyper's own message is only "client error".
fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn roots(ca: Option<&Path>) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    let problem = if let Some(path) = ca {
        let name = format!("--endpoint-ca {}", path.display());
        let pem = std::fs::read(path)
            .map_err(|error| Error::Settings(format!("{name} cannot be read: {error}")))?;
        let certificates = CertificateDer::pem_slice_iter(crate::without_bom(&pem));
        roots.add_parsable_certificates(certificates.flatten());
        format!("{name} contains no PEM certificate")
    } else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        "the system has no CA certificates; install them, or set --endpoint-ca".to_owned()
    };
    if roots.is_empty() { Err(Error::Settings(problem)) } else { Ok(roots) }
}
