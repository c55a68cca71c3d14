//! The HTTP client with which a node reaches token issuers and OTLP collectors.
//!
//! It connects directly, and does not read `HTTPS_PROXY` or `HTTP_PROXY`.

use std::{
    path::Path,
    sync::{Arc, Once},
};

use bytes::Bytes;
use callboard_transport::certificates::{certificates, provider};
use http::{HeaderValue, Request, Response, Uri, header::USER_AGENT};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// The value of the `User-Agent` header. Some web application firewalls refuse requests without this header.
const AGENT: &str = concat!("callboard/", env!("CARGO_PKG_VERSION"));

/// An HTTP client. Cheap to clone.
#[derive(Clone)]
pub(crate) struct HttpClient {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    /// Set if the trust store is empty.
    no_roots: Option<Arc<NoRoots>>,
}

struct NoRoots {
    advice: String,
    warning: Once,
}

/// The error for a request that got no response. It includes every cause, because hyper's own message is only "client
/// error (Connect)".
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Error(String);

/// Returns an error's message, followed by the messages of its causes.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Creates a client that trusts the CAs in the file `ca`, or the system's CAs if the path is empty. `setting` names the
/// setting in errors.
pub(crate) fn client(setting: &str, ca: &Path) -> Result<HttpClient, String> {
    let mut roots = RootCertStore::empty();
    let authorities = if ca.as_os_str().is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        let wrong = |error: String| format!("{setting} {} cannot be used: {error}", ca.display());
        let pem = std::fs::read(ca).map_err(|error| wrong(error.to_string()))?;
        certificates(&pem).map_err(|reason| wrong(format!("it {reason}")))?
    };
    roots.add_parsable_certificates(authorities);
    let no_roots = roots.is_empty().then(|| {
        let advice = format!("the trust store is empty; install the package ca-certificates, or set {setting} to a CA file");
        Arc::new(NoRoots { advice, warning: Once::new() })
    });
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("the provider has them");
    let tls = builder.with_root_certificates(roots).with_no_client_auth();
    let connector =
        HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
    Ok(HttpClient {
        client: Client::builder(TokioExecutor::new()).build(connector.build()),
        no_roots,
    })
}

impl HttpClient {
    pub(crate) async fn get(&self, url: Uri) -> Result<Response<Incoming>, Error> {
        let mut request = Request::default();
        *request.uri_mut() = url;
        self.request(request).await
    }

    pub(crate) async fn request(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, Error> {
        self.check_trust(request.uri());
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(AGENT));
        self.client.request(request).await.map_err(|error| Error(with_causes(&error)))
    }

    /// Warns once if the address needs TLS and no CA is trusted.
    pub(crate) fn check_trust(&self, url: &Uri) {
        if let Some(no_roots) = self.no_roots.as_ref().filter(|_| url.scheme_str() == Some("https"))
        {
            no_roots.warning.call_once(|| {
                tracing::warn!(
                    host = url.host(),
                    "cannot verify any HTTPS server: {}",
                    no_roots.advice
                );
            });
        }
    }
}
