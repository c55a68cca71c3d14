//! Configures TLS for the connection to a node, from the user's certificate files.

use std::{path::Path, sync::Arc};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_transport::certificates::{self, Part};
use callboard_types::Millis;
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use tonic::transport::{ClientTlsConfig, Endpoint, Identity};
use x509_parser::{parse_x509_certificate, x509::X509Version};

use crate::{
    failure::Failure,
    security::{Route, Trust, read, unusable},
};

const CA: &str = "--ca (CALLBOARD_CA)";
const CERT: &str = "--cert (CALLBOARD_CERT)";
const CERT_KEY: &str = "--cert-key (CALLBOARD_CERT_KEY)";

/// Enables TLS on the endpoint if the route requires it.
pub(super) fn secure(endpoint: Endpoint, route: &Route) -> Result<Endpoint, Failure> {
    let Some(trust) = &route.tls else {
        return Ok(endpoint);
    };
    let mut config = ClientTlsConfig::new();
    if let Some((certificate, key)) = &route.identity {
        config = config.identity(identity(certificate, key)?);
    }
    let secured = match trust {
        Trust::System => endpoint.tls_config(config.with_native_roots()),
        Trust::Ca(path) => {
            let mut roots = RootCertStore::empty();
            for certificate in read_certificates(CA, path)? {
                let added = roots.add(certificate);
                added.map_err(|error| {
                    unusable(CA, path, &format!("contains an invalid certificate: {error}"))
                })?;
            }
            endpoint.tls_config(config.trust_anchors(roots.roots))
        }
        Trust::Own(path) => {
            let verifier = PinnedCertVerifier {
                certificates: read_certificates("the node's own listen.tls_cert", path)?,
                algorithms: certificates::provider().signature_verification_algorithms,
            };
            endpoint.tls_config_with_verifier(config, Arc::new(verifier))
        }
    };
    secured.map_err(|error| {
        let mut cause: &dyn std::error::Error = &error;
        while let Some(inner) = cause.source() {
            cause = inner;
        }
        Failure::usage(format!("cannot set up TLS: {cause}"))
            .advice("set the CA of the node's certificate with --ca or CALLBOARD_CA")
    })
}

fn read_certificates(what: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    certificates::certificates(&read(what, path)?).map_err(|reason| unusable(what, path, &reason))
}

/// Loads the client's certificate and key, and puts the certificate chain in order.
fn identity(certificate: &Path, key: &Path) -> Result<Identity, Failure> {
    let text = read(CERT, certificate)?;
    let key_text = read(CERT_KEY, key)?;
    let chain = certificates::own_chain(&text, &key_text, Millis::now());
    let chain = chain.map_err(|fault| match fault.part {
        Part::Key => unusable(CERT_KEY, key, &fault.reason),
        _ => unusable(CERT, certificate, &fault.reason),
    })?;
    if chain.iter().any(is_version_1) {
        let reason = "has an X.509 version 1 certificate, and only version 3 is supported";
        return Err(unusable(CERT, certificate, reason).advice(
            "create a certificate with `callboard certs DIR --client NAME`, or sign the existing certificate again \
             with an extension: pass `openssl x509 -req` an -extfile that contains the line \
                 extendedKeyUsage=clientAuth",
        ));
    }
    let pem = chain.iter().map(|der| {
        let text = BASE64_STANDARD.encode(der);
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
    });
    Ok(Identity::from_pem(pem.collect::<String>(), certificates::plain_lines(&key_text)))
}

/// Returns true for an X.509 version 1 certificate, which rustls rejects. `openssl x509 -req` creates such a
/// certificate when it is given no extensions.
fn is_version_1(der: &CertificateDer<'_>) -> bool {
    parse_x509_certificate(der).is_ok_and(|(_, parsed)| parsed.version() == X509Version::V1)
}

/// Returns advice for a failed TLS handshake, based on its error text.
pub(super) fn advice(cause: &str) -> &'static str {
    let mentions = |words: &[&str]| words.iter().any(|word| cause.contains(word));
    if mentions(&["UnknownIssuer"]) {
        "set the CA of the node's certificate with --ca or CALLBOARD_CA"
    } else if mentions(&["not valid for"]) {
        "use a host name that the certificate lists, or create a certificate for this name with `callboard certs`"
    } else if mentions(&["CaUsedAsEndEntity"]) {
        "the node presents a CA certificate as its own; create a node certificate with `callboard certs`"
    } else if mentions(&["UnsupportedCertVersion"]) {
        "the node's certificate is X.509 version 1; replace it with a version 3 certificate, for example \
             from `callboard certs`"
    } else if mentions(&["received fatal alert"]) {
        "the node rejected the client certificate; check --cert against the node's listen.tls_client_ca"
    } else if mentions(&["InvalidContentType"]) {
        "the node does not use TLS: prefix its address with http://, or omit --ca and --cert"
    } else {
        "check the node's log; if the node does not use TLS, prefix its address with http://"
    }
}

/// A verifier that accepts only the listed certificates and does not check host names.
#[derive(Debug)]
struct PinnedCertVerifier {
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedCertVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.certificates.contains(shown) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
