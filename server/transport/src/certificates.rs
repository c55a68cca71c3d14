//! Certificates and keys as people save them, and what TLS makes of them.
//!
//! PEM files come with the line ends of Windows, byte-order marks, text between the blocks, the chain in any order, and the
//! key in the same file. All of that is read. What cannot be used is refused with the reason, before anybody connects.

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

/// What the files of a listener hold.
#[derive(Clone, Copy)]
pub struct Files<'a> {
    /// The listener's certificate, and those between it and its CA.
    pub certificate: &'a [u8],
    /// Its key; may be the same file.
    pub key: &'a [u8],
    /// The CAs whose certificates clients may show. Without it nobody is asked for one.
    pub client_ca: Option<&'a [u8]>,
}

/// Which of the files is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// [`Files::certificate`].
    Certificate,
    /// [`Files::key`].
    Key,
    /// [`Files::client_ca`].
    ClientCa,
}

/// Why files cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Fault {
    /// The file that is to be mended.
    pub part: Part,
    /// The end of a sentence that begins with its name.
    pub reason: String,
}

/// Who a client proved to be by its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    /// Its URI (as SPIFFE ids are), else its first DNS name, else its common name; exactly as written there.
    pub name: String,
    /// When the certificate ends. Connections may last longer.
    pub expires_at: Millis,
}

/// The settings of a listener that speaks HTTP over TLS 1.2 and 1.3.
///
/// # Errors
/// A file is empty, broken, expired, or belongs to none of the others.
pub fn server_config(files: Files<'_>, now: Millis) -> Result<ServerConfig, Fault> {
    let provider = Arc::new(provider());
    let (chain, key) = own(files.certificate, files.key, &provider, now)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .expect("the provider has both versions");
    let builder = match files.client_ca {
        None => builder.with_no_client_auth(),
        Some(pem) => {
            let wrong = |reason| Fault { part: Part::ClientCa, reason };
            let verifier = client_verifier(pem, provider).map_err(wrong)?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let resolver = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    let mut config = builder.with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    // Connections last, so that resuming them gains little; without it each one shows its certificate anew.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// The cryptography of every connection.
#[must_use]
#[expect(
    deprecated,
    reason = "the one that is recommended instead needs a C compiler and cmake, and minutes"
)]
pub fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The certificate that belongs to the key, followed by those between it and its CA.
///
/// # Errors
/// A file is empty, broken, expired, or does not belong to the other.
pub fn own_chain(
    certificate: &[u8],
    key: &[u8],
    now: Millis,
) -> Result<Vec<CertificateDer<'static>>, Fault> {
    own(certificate, key, &provider(), now).map(|(chain, _)| chain)
}

/// From when until when such a chain is good.
///
/// # Errors
/// As for [`own_chain`].
pub fn validity(certificate: &[u8], key: &[u8], now: Millis) -> Result<(Millis, Millis), Fault> {
    let chain = own_chain(certificate, key, now)?;
    let wrong = |reason| Fault { part: Part::Certificate, reason };
    let (mut begins, mut ends) = (Millis(i64::MIN), Millis(i64::MAX));
    for certificate in &chain {
        let parsed = parse(certificate).map_err(wrong)?;
        let millis = |time: i64| Millis(time.saturating_mul(1_000));
        begins = begins.max(millis(parsed.validity().not_before.timestamp()));
        ends = ends.min(millis(parsed.validity().not_after.timestamp()));
    }
    Ok((begins, ends))
}

pub(crate) fn own(
    certificate: &[u8],
    key: &[u8],
    provider: &CryptoProvider,
    now: Millis,
) -> Result<(Vec<CertificateDer<'static>>, Arc<dyn SigningKey>), Fault> {
    let wrong = |part| move |reason| Fault { part, reason };
    let found = certificates(certificate).map_err(wrong(Part::Certificate))?;
    let key = self::key(key).map_err(wrong(Part::Key))?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| wrong(Part::Key)(format!("holds a key that cannot be used: {error}")))?;
    let chain = chain(found, key.as_ref())
        .ok_or_else(|| wrong(Part::Key)("holds the key of another certificate".to_owned()))?;
    for certificate in &chain {
        check_dates(certificate, now).map_err(wrong(Part::Certificate))?;
    }
    Ok((chain, key))
}

/// Asks clients for a certificate, takes it from these CAs only, and lets those pass that have none.
fn client_verifier(
    pem: &[u8],
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    WebPkiClientVerifier::builder_with_provider(roots(pem)?, provider)
        .allow_unauthenticated()
        .build()
        .map_err(|error| format!("cannot be used: {error}"))
}

/// The CAs of a PEM file.
pub(crate) fn roots(pem: &[u8]) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(pem)? {
        roots.add(certificate).map_err(|error| format!("holds a broken certificate: {error}"))?;
    }
    Ok(Arc::new(roots))
}

/// Every certificate of a PEM file, in its order.
///
/// # Errors
/// There is none, or one is broken. The text goes on from the file's name.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&plain_lines(pem)).collect();
    match found {
        Ok(found) if found.is_empty() => Err(holds_no("certificate", pem)),
        Ok(found) => Ok(found),
        Err(error) => Err(format!("is broken: {error}")),
    }
}

/// The first private key of a PEM file: PKCS#1, SEC1 or PKCS#8.
///
/// # Errors
/// There is none, it is broken, or a password protects it. The text goes on from the file's name.
pub fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let lines = plain_lines(pem);
    let has = |words: &[u8]| lines.windows(words.len()).any(|found| found == words);
    if has(b"BEGIN ENCRYPTED PRIVATE KEY") || has(b"Proc-Type: 4,ENCRYPTED") {
        let remedy = "`openssl pkey -in FILE -out NEW` writes it without";
        return Err(format!("holds a key with a password; {remedy}"));
    }
    match PrivateKeyDer::pem_slice_iter(&lines).next() {
        Some(Ok(key)) => Ok(key),
        // The error could quote the key.
        Some(Err(_)) => Err("holds a broken key".to_owned()),
        None => Err(holds_no("private key", pem)),
    }
}

/// A PEM file's lines without what editors and mail programs put around them.
#[must_use]
pub fn plain_lines(pem: &[u8]) -> Vec<u8> {
    let pem = pem.strip_prefix(b"\xef\xbb\xbf").unwrap_or(pem);
    let lines = pem.split(|byte| matches!(byte, b'\r' | b'\n')).map(<[u8]>::trim_ascii);
    lines.collect::<Vec<_>>().join(&b'\n')
}

fn holds_no(what: &str, pem: &[u8]) -> String {
    match callboard_types::text::decode(pem.to_vec()) {
        Ok(text) if text.trim().is_empty() => "is empty".to_owned(),
        Err(error) if error.contains("UTF-16") => format!("holds no {what}: {error}"),
        Ok(text) if what == "certificate" && text.contains("PRIVATE KEY-----") => {
            "holds no certificate but a key: was one file named in place of the other?".to_owned()
        }
        Ok(text) if what == "private key" && text.contains("-----BEGIN CERTIFICATE-----") => {
            "holds no private key but a certificate: name the file with its key, too".to_owned()
        }
        _ => {
            let marker = what.to_uppercase();
            format!("holds no {what}: no line begins with -----BEGIN {marker}-----")
        }
    }
}

/// The certificate that belongs to the key, followed by its issuer, and so on. None if none belongs to it.
fn chain(
    mut found: Vec<CertificateDer<'static>>,
    key: &dyn SigningKey,
) -> Option<Vec<CertificateDer<'static>>> {
    let public = key.public_key()?;
    let is_own = |der: &CertificateDer<'_>| {
        parse(der).is_ok_and(|certificate| certificate.public_key().raw == public.as_ref())
    };
    let own = found.iter().position(is_own)?;
    let mut chain = vec![found.remove(own)];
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
    let (valid, now) = (certificate.validity(), now.0 / 1_000);
    let subject = certificate.subject();
    if now > valid.not_after.timestamp() {
        return Err(format!("holds a certificate ({subject}) that ended {}", valid.not_after));
    }
    if now < valid.not_before.timestamp() {
        let begin = valid.not_before;
        return Err(format!("holds a certificate ({subject}) that is valid only from {begin}"));
    }
    Ok(())
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, String> {
    let parsed = X509Certificate::from_der(der);
    parsed.map(|(_, certificate)| certificate).map_err(|error| format!("is broken: {error}"))
}

// === impl PeerCertificate ===

impl PeerCertificate {
    /// Reads a certificate that was verified.
    ///
    /// # Errors
    /// Its names do not say who the client is.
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

fn name_of<'a>(certificate: &'a X509Certificate<'_>) -> Result<&'a str, String> {
    let names = certificate.subject_alternative_name();
    let names = names.map_err(|error| format!("its names are broken: {error}"))?;
    let names = names.map_or(&[][..], |names| names.value.general_names.as_slice());
    if names.iter().any(|name| matches!(name, GeneralName::Invalid(..))) {
        return Err("its names are broken".to_owned());
    }
    let mut uris = names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    match (uris.next(), uris.next()) {
        (Some(uri), None) => return Ok(uri),
        (Some(_), Some(_)) => return Err("it has more than one URI".to_owned()),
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
                return Err("it has no name, or several common names".to_owned());
            };
            name.as_str().map_err(|error| format!("its common name is broken: {error}"))?
        }
    };
    // Many CAs let people choose their common name; it must not pass for a URI that the CA vouches for.
    if name.contains("://") {
        return Err("its name reads like a URI and is none".to_owned());
    }
    Ok(name)
}

#[cfg(test)]
pub(crate) mod tests;
