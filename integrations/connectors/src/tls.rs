//! The `tls` section that all brokers share.

use serde::Deserialize;
use tokio_rustls::rustls::{
    ClientConfig, RootCertStore,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

use crate::{
    error::{Error, Result},
    policy::{Policy, SecretName, Text},
};

/// TLS settings, in PEM format. `tls: true` is short for a section without settings.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "true, false, or a section with ca, certificate or key")]
pub(crate) struct Tls {
    /// The certificates to trust instead of those of the operating system.
    pub(crate) ca: Option<Text>,
    /// The client certificate for mutual TLS.
    pub(crate) certificate: Option<Text>,
    /// The private key of the client certificate.
    pub(crate) key: Option<SecretName>,
}

impl Tls {
    pub(crate) fn client_config(&self, policy: &Policy) -> Result<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.ca {
            Some(ca) => certificates("ca", &policy.text(ca)?)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let builder = ClientConfig::builder_with_provider(provider().into())
            .with_safe_default_protocol_versions()
            .expect("ring supports the default versions")
            .with_root_certificates(roots);
        let (certificate, key) = match (&self.certificate, &self.key) {
            (None, None) => return Ok(builder.with_no_client_auth()),
            (Some(certificate), Some(key)) => (policy.text(certificate)?, policy.secret(key)?),
            _ => {
                return Err(Error::Definition(
                    "tls needs both `certificate` and `key`, or neither".into(),
                ));
            }
        };
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| {
            Error::Definition("tls.key is not an unencrypted PEM private key".into())
        })?;
        builder.with_client_auth_cert(certificates("certificate", &certificate)?, key).map_err(
            |error| Error::Definition(format!("tls.key does not fit tls.certificate: {error}")),
        )
    }
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum algorithms, but aws-lc would add a second C library"
)]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

fn certificates(field: &str, pem: &str) -> Result<Vec<CertificateDer<'static>>> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    parsed.ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        Error::Definition(format!(
            "tls.{field} is not a PEM certificate; to use a file, put it into the --secrets-dir and write \
             {{secret: NAME}}"
        ))
    })
}
