//! Parses certificates and keys from PEM files and builds TLS configurations from them.
//!
//! The parser accepts Windows line endings, byte order marks, text between blocks, a chain in any order, and a key in
//! the certificate's file. An unusable file is rejected with the reason before any client connects.

use std::sync::Arc;

use callboard_types::Millis;
use tokio_rustls::rustls::{
    RootCertStore, ServerConfig,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SigningKey, SingleCertAndKey},
};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// The contents of a listener's TLS files.
#[derive(Clone, Copy)]
pub struct Files<'a> {
    /// The listener's certificate and any intermediate certificates.
    pub certificate: &'a [u8],
    /// The private key, which may come from the same file as the certificate.
    pub key: &'a [u8],
    /// The CAs that issue client certificates. If `None`, no client certificate is requested.
    pub client_ca: Option<&'a [u8]>,
}

/// Identifies one of the TLS files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// [`Files::certificate`].
    Certificate,
    /// [`Files::key`].
    Key,
    /// [`Files::client_ca`].
    ClientCa,
}

/// An error in one of the TLS files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct TlsFileError {
    /// The file that has the error.
    pub part: Part,
    /// The reason, worded to follow the file's name in a sentence.
    pub reason: String,
}

/// The identity in a client's verified certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    /// The certificate's URI (such as a SPIFFE id), or else its first DNS name, or else its common name. It is not
    /// normalized.
    pub name: String,
    /// When the certificate expires. A connection may stay open after that time.
    pub expires_at: Millis,
}

/// Builds the configuration of a listener that serves HTTP over TLS 1.2 and 1.3.
///
/// # Errors
/// Fails if a file is empty or malformed, a certificate has expired, or the key does not match.
pub fn server_config(files: Files<'_>, now: Millis) -> Result<ServerConfig, TlsFileError> {
    let provider = Arc::new(provider());
    let (chain, key) = load_chain_and_key(files.certificate, files.key, &provider, now)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .expect("the provider has both versions");
    let builder = match files.client_ca {
        None => builder.with_no_client_auth(),
        Some(pem) => {
            let to_error = |reason| TlsFileError { part: Part::ClientCa, reason };
            let verifier = client_verifier(pem, provider).map_err(to_error)?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    let mut config = builder.with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Disable session resumption, so that clients present their certificates on every connection. Resumption would gain
    // little, because connections are long-lived.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Returns the crypto provider for all connections.
#[must_use]
#[expect(
    deprecated,
    reason = "the recommended replacement needs a C compiler and cmake, and takes minutes to build"
)]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// Returns the certificate that matches the key, followed by its intermediate certificates.
///
/// # Errors
/// Fails if a file is empty or malformed, a certificate has expired, or the key does not match.
pub fn own_chain(
    certificate: &[u8],
    key: &[u8],
    now: Millis,
) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    load_chain_and_key(certificate, key, &provider(), now).map(|(chain, _)| chain)
}

/// Returns the start and end of the period in which the whole chain is valid.
///
/// # Errors
/// Same as [`own_chain`].
pub fn validity(
    certificate: &[u8],
    key: &[u8],
    now: Millis,
) -> Result<(Millis, Millis), TlsFileError> {
    let chain = own_chain(certificate, key, now)?;
    let to_error = |reason| TlsFileError { part: Part::Certificate, reason };
    let mut begins = Millis(i64::MIN);
    let mut ends = Millis(i64::MAX);
    for certificate in &chain {
        let parsed = parse(certificate).map_err(to_error)?;
        let millis = |time: i64| Millis(time.saturating_mul(1_000));
        begins = begins.max(millis(parsed.validity().not_before.timestamp()));
        ends = ends.min(millis(parsed.validity().not_after.timestamp()));
    }
    Ok((begins, ends))
}

pub(crate) fn load_chain_and_key(
    certificate: &[u8],
    key: &[u8],
    provider: &CryptoProvider,
    now: Millis,
) -> Result<(Vec<CertificateDer<'static>>, Arc<dyn SigningKey>), TlsFileError> {
    let to_error = |part| move |reason| TlsFileError { part, reason };
    let parsed = certificates(certificate).map_err(to_error(Part::Certificate))?;
    let key = self::key(key).map_err(to_error(Part::Key))?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| {
        to_error(Part::Key)(format!("contains a private key that cannot be used: {error}"))
    })?;
    let chain = chain(parsed, key.as_ref())
        .ok_or_else(|| to_error(Part::Key)("contains the key of another certificate".to_owned()))?;
    for certificate in &chain {
        check_dates(certificate, now).map_err(to_error(Part::Certificate))?;
    }
    Ok((chain, key))
}

/// Returns a verifier that accepts client certificates from these CAs only. Clients without a certificate are allowed.
fn client_verifier(
    pem: &[u8],
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    WebPkiClientVerifier::builder_with_provider(roots(pem)?, provider)
        .allow_unauthenticated()
        .build()
        .map_err(|error| format!("cannot be used: {error}"))
}

/// Parses the CAs in a PEM file.
pub(crate) fn roots(pem: &[u8]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        roots
            .add(certificate)
            .map_err(|error| format!("contains a malformed certificate: {error}"))?;
    }
    Ok(Arc::new(roots))
}

/// Parses all certificates in a PEM file, in order.
///
/// # Errors
/// Fails if there is no certificate or one is malformed. The message is worded to follow the file's name.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&plain_lines(pem)).collect();
    match parsed {
        Ok(parsed) if parsed.is_empty() => Err(missing_item_error("certificate", pem)),
        Ok(parsed) => Ok(parsed),
        Err(error) => Err(format!("is malformed: {error}")),
    }
}

/// Parses the first private key in a PEM file: PKCS#1, SEC1 or PKCS#8.
///
/// # Errors
/// Fails if the key is missing, malformed or password-protected. The message is worded to follow the file's name.
pub fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let lines = plain_lines(pem);
    let contains = |words: &[u8]| lines.windows(words.len()).any(|found| found == words);
    if contains(b"BEGIN ENCRYPTED PRIVATE KEY") || contains(b"Proc-Type: 4,ENCRYPTED") {
        let remedy = "remove the password with `openssl pkey -in FILE -out NEW`";
        return Err(format!("contains a password-protected key; {remedy}"));
    }
    match PrivateKeyDer::pem_slice_iter(&lines).next() {
        Some(Ok(key)) => Ok(key),
        // Omit the parser's error, which could quote the key.
        Some(Err(_)) => Err("contains a malformed key".to_owned()),
        None => Err(missing_item_error("private key", pem)),
    }
}

/// Strips a byte order mark, carriage returns and the white space around each line from a PEM file.
#[must_use]
pub fn plain_lines(pem: &[u8]) -> Vec<u8> {
    let pem = pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem);
    let lines = pem.split(|byte| matches!(byte, b'\r' | b'\n')).map(<[u8]>::trim_ascii);
    lines.collect::<Vec<_>>().join(&b'\n')
}

fn missing_item_error(what: &str, pem: &[u8]) -> String {
    match callboard_types::text::decode(pem.to_vec()) {
        Ok(text) if text.trim().is_empty() => "is empty".to_owned(),
        Err(error) if error.contains("UTF-16") => format!("contains no {what}: {error}"),
        Ok(text) if what == "certificate" && text.contains("PRIVATE KEY-----") => {
            "contains a key but no certificate; check whether the certificate file and the key file were \
             swapped".to_owned()
        }
        Ok(text) if what == "private key" && text.contains("-----BEGIN CERTIFICATE-----") => {
            "contains a certificate but no private key; specify the key file as well".to_owned()
        }
        _ => {
            let marker = what.to_uppercase();
            format!("contains no {what}: no line begins with -----BEGIN {marker}-----")
        }
    }
}

/// Returns the certificate that matches the key, followed by its chain of issuers. Returns `None` if no certificate
/// matches.
fn chain(
    mut found: Vec<CertificateDer<'static>>,
    key: &dyn SigningKey,
) -> Option<Vec<CertificateDer<'static>>> {
    let public = key.public_key()?;
    let is_own = |der: &CertificateDer<'_>| {
        parse(der).is_ok_and(|certificate| certificate.public_key().raw == public.as_ref())
    };
    let leaf = found.iter().position(is_own)?;
    let mut chain = vec![found.remove(leaf)];
    while let Some(next) = found.iter().position(|der| has_issued(der, &chain[chain.len() - 1])) {
        chain.push(found.remove(next));
    }
    Some(chain)
}

fn has_issued(issuer: &CertificateDer<'_>, certificate: &CertificateDer<'_>) -> bool {
    let (Ok(issuer), Ok(certificate)) = (parse(issuer), parse(certificate)) else {
        return false;
    };
    issuer.subject().as_raw() == certificate.issuer().as_raw()
}

fn check_dates(der: &CertificateDer<'_>, now: Millis) -> Result<(), String> {
    let certificate = parse(der)?;
    let valid = certificate.validity();
    let now = now.0 / 1_000;
    let subject = certificate.subject();
    if now > valid.not_after.timestamp() {
        return Err(format!(
            "contains a certificate ({subject}) that expired on {}",
            valid.not_after
        ));
    }
    if now < valid.not_before.timestamp() {
        let begin = valid.not_before;
        return Err(format!("contains a certificate ({subject}) that is valid only from {begin}"));
    }
    Ok(())
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    let parsed = X509Certificate::from_der(der);
    parsed.map(|(_, certificate)| certificate).map_err(|error| format!("is malformed: {error}"))
}

// === impl PeerCertificate ===

impl PeerCertificate {
    /// Reads the identity from a verified certificate.
    ///
    /// # Errors
    /// Fails if the certificate has no usable name.
    pub fn read(der: &CertificateDer<'_>) -> Result<Self, String> {
        let certificate = parse(der)?;
        let name = name_of(&certificate)?;
        if name.is_empty() || name.chars().any(char::is_control) {
            return Err("its name is empty, or has control characters".to_owned());
        }
        let expires_at = Millis(certificate.validity().not_after.timestamp().saturating_mul(1_000));
        Ok(Self { name: name.to_owned(), expires_at })
    }
}

/// Returns the certificate's name: its only URI, or else its first DNS name, or else its only common name.
fn name_of<'a>(certificate: &'a X509Certificate<'_>) -> Result<&'a str, String> {
    let names = certificate.subject_alternative_name();
    let names =
        names.map_err(|error| format!("its subject alternative names are malformed: {error}"))?;
    let names = names.map_or(&[][..], |names| names.value.general_names.as_slice());
    if names.iter().any(|name| matches!(name, GeneralName::Invalid(..))) {
        return Err("its subject alternative names are malformed".to_owned());
    }
    let mut uris = names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    match (uris.next(), uris.next()) {
        (Some(uri), None) => return Ok(uri),
        (Some(_), Some(_)) => {
            return Err("its subject alternative names include more than one URI".to_owned());
        }
        (None, _) => {}
    }
    let dns = names.iter().find_map(|name| match name {
        GeneralName::DNSName(name) => Some(*name),
        _ => None,
    });
    let name = match dns {
        Some(name) => name,
        None => {
            let mut common = certificate.subject().iter_common_name();
            let (Some(name), None) = (common.next(), common.next()) else {
                return Err("it has no name, or several common names; it needs a URI, a DNS name or exactly one \
                    common name".to_owned());
            };
            name.as_str().map_err(|error| format!("its common name is malformed: {error}"))?
        }
    };
    // Reject a name that looks like a URI. Many CAs let the requester choose the common name, so it could otherwise
    // impersonate a URI name that the CA verified.
    if name.contains("://") {
        return Err("its DNS name or common name looks like a URI".to_owned());
    }
    Ok(name)
}

#[cfg(test)]
pub(crate) mod tests;
