//! The HTTP client with which a node reaches issuers of tokens and collectors of telemetry.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use callboard_transport::certificates::{certificates, provider};
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

pub(crate) type Web = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// A client that trusts whoever the file of a setting vouches for, or else the system.
pub(crate) fn client(setting: &str, ca: &Path) -> Result<Web, String> {
    let mut roots = RootCertStore::empty();
    let found = if ca.as_os_str().is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        let wrong = |error: String| format!("{setting} {} cannot be used: {error}", ca.display());
        let pem = std::fs::read(ca).map_err(|error| wrong(error.to_string()))?;
        certificates(&pem).map_err(|reason| wrong(format!("it {reason}")))?
    };
    roots.add_parsable_certificates(found);
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("the provider has them");
    let tls = builder.with_root_certificates(roots).with_no_client_auth();
    let connector =
        HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
    Ok(Client::builder(TokioExecutor::new()).build(connector.build()))
}
