//! TLS between nodes by the certificates of a site's own CA. The secret is proved over it all the same: a CA often signs for
//! more than one cluster.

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
use crate::certificates::{Fault, Files, Part, own, provider, roots};

/// A node's certificate, which it shows as server and as client, and the CAs whose certificates it takes from other nodes.
#[derive(Debug)]
pub struct MutualTls {
    pub(super) listening: ServerConfig,
    pub(super) dialing: Dialing,
}

// === impl MutualTls ===

impl MutualTls {
    /// [`Files::client_ca`] is trusted in both directions. A node that is called must have `name` in its certificate, or
    /// without one the host that it is called by.
    ///
    /// # Errors
    /// A file cannot be used, or a node with the same CAs would refuse the certificate.
    pub fn new(
        files: Files<'_>,
        name: Option<ServerName<'static>>,
        now: Millis,
    ) -> Result<Self, Fault> {
        let provider = Arc::new(provider());
        let (chain, key) = own(files.certificate, files.key, &provider, now)?;
        let wrong_ca = |reason| Fault { part: Part::ClientCa, reason };
        let roots = roots(files.client_ca.unwrap_or_default()).map_err(wrong_ca)?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
                .build()
                .map_err(|error| wrong_ca(format!("cannot be used: {error}")))?;
        // Found here, it names the file; found by a peer, it is a connection that breaks.
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now.0.unsigned_abs()));
        verifier.verify_client_cert(&chain[0], &chain[1..], now).map_err(|error| Fault {
            part: Part::Certificate,
            reason: format!(
                "would be refused by other nodes ({error}): a CA of cluster.tls_ca must have signed it, for both \
                 serverAuth and clientAuth"
            ),
        })?;
        let shown = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        let mut listening = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has it")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::clone(&shown) as _);
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has it")
            .with_root_certificates(roots)
            .with_client_cert_resolver(shown);
        // A resumed session would outlive its certificate.
        listening.send_tls13_tickets = 0;
        config.resumption = Resumption::disabled();
        let name = name.map_or(Name::Host, Name::Shared);
        Ok(Self { listening, dialing: Dialing { config: Arc::new(config), name } })
    }
}
