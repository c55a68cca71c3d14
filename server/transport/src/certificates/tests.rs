//! Tests of PEM files in various forms, and of the ways in which certificates name a client.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair,
    PKCS_ECDSA_P256_SHA256, SanType, string::Ia5String,
};
use time::OffsetDateTime;

use super::*;

pub(crate) type Ca = CertifiedIssuer<'static, KeyPair>;

/// Certificate and key, in PEM.
type Pair = (String, String);

fn named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

pub(crate) fn ca(name: &str, issuer: Option<&Ca>) -> Ca {
    let mut params = named(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    match issuer {
        Some(issuer) => Ca::signed_by(params, key, issuer),
        None => Ca::self_signed(params, key),
    }
    .expect("signed")
}

pub(crate) fn issue(issuer: &Ca, params: &CertificateParams) -> Pair {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key");
    let certificate = params.signed_by(&key, issuer).expect("signed");
    (certificate.pem(), key.serialize_pem())
}

fn refused(certificate: &str, key: &str) -> TlsFileError {
    let files = Files { certificate: certificate.as_bytes(), key: key.as_bytes(), client_ca: None };
    server_config(files, Millis::now()).expect_err("refused")
}

#[test]
fn files_are_read_as_people_save_them() {
    let root = ca("root", None);
    let between = ca("between", Some(&root));
    let (certificate, key) = issue(&between, &named("leaf"));
    let chain = format!("{}{certificate}{}", root.pem(), between.pem());
    let both = format!("subject=Ren\u{e9}\n  {certificate}\nBag Attributes\n{key}");
    for (certificate, key) in [
        (chain.clone(), key.clone()),
        (chain.replace('\n', "\r\n"), format!("\u{feff}{}", key.replace('\n', "\r\n"))),
        (both.clone(), both),
        (certificate, sec1(&key)),
    ] {
        let files =
            Files { certificate: certificate.as_bytes(), key: key.as_bytes(), client_ca: None };
        server_config(files, Millis::now())
            .unwrap_or_else(|fault| panic!("{fault}: {certificate}"));
    }
    let found = certificates(chain.as_bytes()).expect("three certificates");
    let own = provider().key_provider;
    let own = own.load_private_key(super::key(key.as_bytes()).expect("a key")).expect("good");
    let ordered = super::chain(found.clone(), own.as_ref()).expect("one belongs to the key");
    assert_eq!(ordered, [&found[1], &found[2], &found[0]].map(Clone::clone), "leaf, issuer, root");
}

/// Converts a key to the SEC1 form that `openssl ecparam -genkey` writes, which is the inner part of PKCS#8.
fn sec1(pkcs8: &str) -> String {
    let PrivateKeyDer::Pkcs8(key) = key(pkcs8.as_bytes()).expect("a key") else {
        panic!("keys are made as PKCS#8");
    };
    let inner = BASE64_STANDARD.encode(&key.secret_pkcs8_der()[29..]);
    format!("-----BEGIN EC PRIVATE KEY-----\n{inner}\n-----END EC PRIVATE KEY-----\n")
}

#[test]
fn unusable_files_are_rejected_with_the_file_and_the_reason() {
    let root = ca("root", None);
    let (certificate, key) = issue(&root, &named("leaf"));
    let (_, other) = issue(&root, &named("other"));
    let mut old = named("old");
    old.not_after = OffsetDateTime::UNIX_EPOCH;
    let (old, old_key) = issue(&root, &old);
    let locked =
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    let cases: [(&str, &str, Part, &str); 7] = [
        (&certificate, &other, Part::Key, "another certificate"),
        (&old, &old_key, Part::Certificate, "expired"),
        ("", &key, Part::Certificate, "is empty"),
        (&key, &key, Part::Certificate, "the key file were swapped"),
        (&certificate[..200], &key, Part::Certificate, "malformed"),
        (&certificate, locked, Part::Key, "password"),
        (&certificate, &certificate, Part::Key, "specify the key file"),
    ];
    for (certificate, key, part, expected) in cases {
        let fault = refused(certificate, key);
        assert_eq!(fault.part, part, "{fault}");
        assert!(fault.reason.contains(expected), "{fault}");
    }
}

#[test]
fn a_client_is_named_by_its_certificate() {
    let root = ca("root", None);
    let text = |text: &str| Ia5String::try_from(text).expect("ASCII");
    let uri = |name: &str| SanType::URI(text(name));
    let dns = |name: &str| SanType::DnsName(text(name));
    let name = |common: &str, others: Vec<SanType>| {
        let mut params = named(common);
        params.subject_alt_names = others;
        let (certificate, _) = issue(&root, &params);
        let found = certificates(certificate.as_bytes()).expect("one");
        PeerCertificate::read(&found[0]).map(|certificate| certificate.name)
    };
    let spiffe = "spiffe://Example.org/Web%20";
    assert_eq!(name("web", vec![dns("a.b"), uri(spiffe)]).as_deref(), Ok(spiffe));
    assert_eq!(name("web", vec![dns("A.b"), dns("c.d")]).as_deref(), Ok("A.b"));
    assert_eq!(name(" Web ", vec![]).as_deref(), Ok(" Web "));
    name("web", vec![uri("a://b"), uri("c://d")]).expect_err("which of the two?");
    name(spiffe, vec![]).expect_err("only a URI may look like one");
    name("web\nadmin", vec![]).expect_err("control characters");
    name("", vec![]).expect_err("no name");
}
