//! Mutual TLS between nodes, with certificates from the site's own CA. Nodes still prove the cluster secret, because
//! one CA often signs for several clusters.

use std::{sync::Arc, time::Duration};

use callboard_types::Millis;
use tokio_rustls::rustls::{
    ClientConfig, ServerConfig,
    client::Resumption,
    pki_types::{ServerName, UnixTime},
    server::WebPkiClientVerifier,
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};

use super::tls::{Dialing, Name};
use crate::certificates::{Files, Part, TlsFileError, load_chain_and_key, provider, roots};

/// A node's certificate, which it presents as both server and client, and the CAs that it trusts for other nodes.
#[derive(Debug)]
pub struct MutualTls {
    pub(super) listening: ServerConfig,
    pub(super) dialing: Dialing,
}

// === impl MutualTls ===

impl MutualTls {
    /// Builds the configuration. [`Files::client_ca`] is trusted in both directions. A dialed node's certificate must
    /// contain `name` or, if that is `None`, the host that was dialed.
    ///
    /// # Errors
    /// Fails if a file is unusable, or if a node with the same CAs would reject the certificate.
    pub fn new(
        files: Files<'_>,
        name: Option<ServerName<'static>>,
        now: Millis,
    ) -> Result<Self, TlsFileError> {
        let provider = Arc::new(provider());
        let (chain, key) = load_chain_and_key(files.certificate, files.key, &provider, now)?;
        let wrong_ca = |reason| TlsFileError { part: Part::ClientCa, reason };
        let roots = roots(files.client_ca.unwrap_or_default()).map_err(wrong_ca)?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()
                .map_err(|error| wrong_ca(format!("cannot be used: {error}")))?;
        // Verify our own certificate here, where the error can name the file. A peer would only close the connection.
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now.0.unsigned_abs()));
        verifier.verify_client_cert(&chain[0], &chain[1..], now).map_err(|error| TlsFileError {
            part: Part::Certificate,
            reason: format!(
                "would be rejected by other nodes ({error}); the certificate must be signed by a CA in \
                 cluster.tls_ca, and its extended key usage must allow both serverAuth and clientAuth"
            ),
        })?;
        let resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        let mut listening = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider supports TLS 1.3")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::clone(&resolver) as _);
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider supports TLS 1.3")
            .with_root_certificates(roots)
            .with_client_cert_resolver(resolver);
        // Disable session resumption, because a resumed session could outlive its certificate.
        listening.send_tls13_tickets = 0;
        config.resumption = Resumption::disabled();
        let name = name.map_or(Name::Host, Name::Shared);
        Ok(Self { listening, dialing: Dialing { config: Arc::new(config), name } })
    }
}
