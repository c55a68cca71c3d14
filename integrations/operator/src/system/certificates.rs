//! Creates, renews and checks the nodes' certificates.

use std::time::{Duration, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use serde_json::json;
use x509_parser::{extensions::GeneralName, pem::parse_x509_pem};

use crate::{
    clock::{self, Time},
    kubernetes::secret::Secret,
    names::{Addresses, hash, random_secret},
    problem::{Problem, Result},
};

const DAY: Duration = Duration::from_hours(24);
const CA_DAYS: u32 = 30 * 365;
const CERTIFICATE_DAYS: u32 = 365;
const RENEW_BEFORE_DAYS: u32 = 120;

/// Creates a CA in the Secret, unless it has one.
pub(super) fn ensure_ca(mut secret: Secret, now: Time) -> Result<Secret> {
    if secret.values.is_empty() {
        // Clients tell the CAs of a bundle apart by their names.
        let mut params =
            params(&format!("Callboard CA {}", &random_secret()[..8]), Vec::new(), now, CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        secret.set("tls.crt", &params.self_signed(&key)?.pem());
        secret.set("tls.key", &key.serialize_pem());
    }
    Ok(secret)
}

/// Issues a certificate if the Secret has none, if it expires soon, or if the names or the CA have changed.
pub(super) fn ensure_certificate(
    mut secret: Secret,
    ca: &Secret,
    names: Vec<String>,
    now: Time,
) -> Result<Secret> {
    let ca_certificate = ca.require("tls.crt")?;
    let inputs = hash(&json!([ca_certificate, names]));
    let is_fresh = read(&secret).is_ok_and(|(_, expiry)| expiry > now + DAY * RENEW_BEFORE_DAYS);
    if !is_fresh || secret.get("inputsHash") != Some(&inputs) {
        let issuer = KeyPair::from_pem(ca.require("tls.key")?)
            .and_then(|key| Issuer::from_ca_cert_pem(ca_certificate, key));
        let issuer = issuer.map_err(|error| ca.invalid(&error.to_string()))?;
        let mut params = params("Callboard node", names, now, CERTIFICATE_DAYS)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        secret.set("tls.crt", &params.signed_by(&key, &issuer)?.pem());
        secret.set("tls.key", &key.serialize_pem());
        secret.set("ca.crt", &format!("{ca_certificate}\n"));
        secret.set("inputsHash", &inputs);
    }
    Ok(secret)
}

/// Returns the names of a generated certificate. They include the Service's short names, and those of port forwarding.
pub(super) fn names(addresses: &Addresses, extra: &[String]) -> Vec<String> {
    let service = &addresses.service;
    let short = service.match_indices('.').take(3).map(|(end, _)| &service[..end]);
    let others =
        short.chain(["localhost", "127.0.0.1"]).chain(extra.iter().map(|name| name.trim()));
    required_names(addresses).into_iter().chain(others.map(str::to_owned)).collect()
}

/// Checks a user's certificate. Running nodes reload theirs, so a bad one would reach all of them at once.
pub(super) fn check(secret: &Secret, addresses: &Addresses, now: Time) -> Result<()> {
    let (names, expiry) = read(secret)?;
    if expiry <= now {
        return Err(
            secret.invalid(&format!("tls.crt expired at {}; renew it", clock::format(expiry)))
        );
    }
    if parse_x509_pem(secret.require("ca.crt")?.as_bytes()).is_err() {
        return Err(secret.invalid("ca.crt is not a certificate in PEM format"));
    }
    let covers = |name: &String| {
        names.contains(name)
            || name
                .split_once('.')
                .is_some_and(|(_, parent)| names.contains(&format!("*.{parent}")))
    };
    let missing: Vec<String> =
        required_names(addresses).into_iter().filter(|name| !covers(name)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(secret.invalid(&format!("tls.crt must also be valid for {}", missing.join(" and "))))
}

/// Returns the time until a Secret's certificate expires, or `None` if it is not valid now.
pub(super) fn expires_in(secret: &Secret, now: Time) -> Option<Duration> {
    let (_, expiry) = read(secret).ok()?;
    expiry.checked_sub(now)
}

fn required_names(addresses: &Addresses) -> [String; 2] {
    [addresses.service.clone(), format!("*.{}", addresses.nodes)]
}

/// Returns the DNS names and the expiry of a Secret's certificate.
fn read(secret: &Secret) -> Result<(Vec<String>, Time)> {
    let malformed = || secret.invalid("tls.crt is not a certificate in PEM format");
    let (_, pem) =
        parse_x509_pem(secret.require("tls.crt")?.as_bytes()).map_err(|_| malformed())?;
    let certificate = pem.parse_x509().map_err(|_| malformed())?;
    let extension = certificate.subject_alternative_name().map_err(|_| malformed())?;
    let names =
        extension.iter().flat_map(|it| &it.value.general_names).filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_lowercase()),
            _ => None,
        });
    let expiry = certificate.validity().not_after.timestamp().try_into().unwrap_or_default();
    Ok((names.collect(), Time::from_secs(expiry)))
}

fn params(subject: &str, names: Vec<String>, now: Time, days: u32) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, subject);
    // Machines with slow clocks must accept the certificate too.
    params.not_before = (UNIX_EPOCH + now - DAY).into();
    params.not_after = (UNIX_EPOCH + now + DAY * days).into();
    Ok(params)
}

impl From<rcgen::Error> for Problem {
    fn from(error: rcgen::Error) -> Self {
        Self::invalid(format!("cannot create a certificate: {error}; check spec.tls.hosts"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_before_it_expires_and_not_earlier() {
        let start = DAY * 21_000;
        let addresses = Addresses::new("prod", "shop", "cluster.local");
        let ca = ensure_ca(Secret::default(), start).unwrap();
        let at = |secret: &Secret, day| {
            ensure_certificate(secret.clone(), &ca, names(&addresses, &[]), start + DAY * day)
                .unwrap()
        };
        let first = at(&Secret::default(), 0);
        assert!(at(&first, 240) == first);
        assert_eq!(check(&at(&first, 250), &addresses, start + DAY * 400), Ok(()));
        assert!(
            check(&first, &addresses, start + DAY * 400).unwrap_err().message.contains("expired")
        );
        let elsewhere = check(&first, &Addresses::new("test", "shop", "cluster.local"), start);
        assert!(elsewhere.unwrap_err().message.contains("*.shop-nodes.test.svc.cluster.local"));
    }
}
