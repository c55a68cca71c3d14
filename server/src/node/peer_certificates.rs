//! Loads the certificates for mutual TLS between nodes, and reloads them when their files change.

use callboard_transport::{metrics::PEER_CERTIFICATE_EXPIRES, peer::PeerIdentity};
use callboard_types::Millis;

use super::{certificates::Expiry, reload::Reloadable};
use crate::config::{ClusterConfig, Error, TlsFiles};

/// A peer identity with certificates, and the files that they were read from.
pub(super) struct PeerCertificates {
    cluster: ClusterConfig,
    identity: PeerIdentity,
    used: TlsFiles,
    expiry: Expiry,
}

// === impl PeerCertificates ===

impl PeerCertificates {
    /// Reads the files and builds the identity of a node with `secret`. Returns `None` if no certificate is configured.
    pub(super) fn load(cluster: &ClusterConfig, secret: &str) -> Result<Option<Self>, Error> {
        let Some(used) = TlsFiles::of_cluster(cluster)? else {
            return Ok(None);
        };
        let now = Millis::now();
        let identity =
            PeerIdentity::with_certificates(secret, used.mutual_tls(&cluster.tls_name, now)?);
        let expiry = Expiry::of(&used, now)?;
        Ok(Some(Self { cluster: cluster.clone(), identity, used, expiry }))
    }

    pub(super) fn identity(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

impl Reloadable for PeerCertificates {
    const WHAT: &'static str = "the peer certificate";

    fn reload(&mut self) -> Result<(), Error> {
        let now = Millis::now();
        if let Some(files) = TlsFiles::of_cluster(&self.cluster)?
            && files != self.used
        {
            let expiry = Expiry::of(&files, now)?;
            self.identity.renew_certificates(files.mutual_tls(&self.cluster.tls_name, now)?);
            (self.used, self.expiry) = (files, expiry);
            tracing::info!("new connections between nodes use the new certificate and CAs");
        }
        self.expiry.report(PEER_CERTIFICATE_EXPIRES, &self.cluster.tls_cert, now);
        Ok(())
    }
}
