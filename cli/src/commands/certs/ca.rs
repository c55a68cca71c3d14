//! Loads or creates the CA in a directory, and signs and writes certificates.

use std::{
    fs::{self, Permissions},
    io::Write as _,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

use callboard_transport::certificates::{self, Part};
use callboard_types::Millis;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SignatureAlgorithm,
};
use tempfile::NamedTempFile;
use time::{Duration, OffsetDateTime};
use uuid::Uuid;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{leaf::Leaf, unwritable};
use crate::{
    failure::{Exit, Failure},
    security::unusable,
};

/// The file stem of the CA's certificate and key.
pub(super) const NAME: &str = "ca";
pub(super) const CERTIFICATE: &str = "ca.pem";
pub(super) const KEY: &str = "ca.key";

const CA_VALIDITY: Duration = Duration::days(3_650);
const LEAF_VALIDITY: Duration = Duration::days(365);
/// How far certificates are backdated, so that machines with slow clocks accept them.
const BACKDATE: Duration = Duration::days(1);

/// The signature algorithm. All clients support ECDSA P-256, and no alternative signs faster.
static ALGORITHM: &SignatureAlgorithm = &PKCS_ECDSA_P256_SHA256;

/// The permissions of a new file.
#[derive(Clone, Copy)]
enum FileMode {
    Public = 0o644,
    Private = 0o600,
}

/// A certificate authority.
pub(super) struct Ca {
    issuer: Issuer<'static, KeyPair>,
    expires_at: OffsetDateTime,
}

// === impl Ca ===

impl Ca {
    /// Loads the directory's CA, or creates one if there is none. Also returns the paths of any files it created.
    pub(super) fn load_or_create(folder: &Path) -> Result<(Self, Vec<PathBuf>), Failure> {
        let certificate = folder.join(CERTIFICATE);
        let key = folder.join(KEY);
        match (certificate.exists(), key.exists()) {
            (true, true) => Ok((Self::read(&certificate, &key)?, Vec::new())),
            (false, false) => Ok((Self::create(&certificate, &key)?, vec![certificate, key])),
            (is_there, _) => {
                let missing = if is_there { &key } else { &certificate };
                Err(Failure::usage(format!("{} is missing", missing.display())).advice(
                    "put both ca.pem and ca.key in this directory, or use another directory",
                ))
            }
        }
    }

    fn read(certificate: &Path, key: &Path) -> Result<Self, Failure> {
        let read_file = |path: &Path| {
            fs::read(path).map_err(|error| unusable("the CA's", path, &error.to_string()))
        };
        let text = read_file(certificate)?;
        let key_text = read_file(key)?;
        let chain = certificates::own_chain(&text, &key_text, Millis::now());
        let chain = chain.map_err(|fault| match fault.part {
            Part::Key => unusable("the CA's", key, &fault.reason),
            _ => unusable("the CA's", certificate, &fault.reason),
        })?;
        let (_, old) = X509Certificate::from_der(&chain[0])
            .map_err(|_| unusable("the CA's", certificate, "is not a valid certificate"))?;
        let ends = old.validity().not_after.timestamp();
        let ends = OffsetDateTime::from_unix_timestamp(ends).unwrap_or_else(|_| now());
        let pair =
            KeyPair::from_pem(&String::from_utf8_lossy(&certificates::plain_lines(&key_text)));
        let issuer = pair.and_then(|pair| Issuer::from_ca_cert_der(&chain[0], pair));
        let issuer = issuer.map_err(|error| unusable("the CA's", key, &error.to_string()))?;
        Ok(Self { issuer, expires_at: ends })
    }

    fn create(certificate: &Path, key: &Path) -> Result<Self, Failure> {
        let mut params = CertificateParams::default();
        // A trust file can contain several CAs, and clients distinguish them by name, so make the name unique.
        let number = Uuid::now_v7().simple().to_string();
        params
            .distinguished_name
            .push(DnType::CommonName, format!("Callboard CA {}", &number[24..]));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        (params.not_before, params.not_after) = (now() - BACKDATE, now() + CA_VALIDITY);
        let pair = KeyPair::generate_for(ALGORITHM).map_err(|error| creation_failed(&error))?;
        let ca_cert = params.self_signed(&pair).map_err(|error| creation_failed(&error))?;
        write(key, &pair.serialize_pem(), FileMode::Private)?;
        write(certificate, &ca_cert.pem(), FileMode::Public)?;
        Ok(Self { expires_at: params.not_after, issuer: Issuer::new(params, pair) })
    }

    /// Generates a key, signs a certificate for it, and writes both files.
    pub(super) fn issue(&self, leaf: &Leaf, folder: &Path) -> Result<[PathBuf; 2], Failure> {
        let mut params = leaf.params();
        params.not_before = now() - BACKDATE;
        params.not_after = self.expires_at.min(now() + LEAF_VALIDITY);
        let pair = KeyPair::generate_for(ALGORITHM).map_err(|error| creation_failed(&error))?;
        let leaf_cert =
            params.signed_by(&pair, &self.issuer).map_err(|error| creation_failed(&error))?;
        let [certificate, key] = leaf.files(folder);
        write(&key, &pair.serialize_pem(), FileMode::Private)?;
        write(&certificate, &leaf_cert.pem(), FileMode::Public)?;
        Ok([certificate, key])
    }
}

fn now() -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(Millis::now().0 / 1_000)
        .expect("the system clock is in the range of valid dates")
}

fn creation_failed(error: &rcgen::Error) -> Failure {
    Failure::new(Exit::Other, "CERTIFICATE", format!("cannot create a certificate: {error}"))
}

/// Writes a file atomically. A replaced file keeps its owner and permissions.
fn write(path: &Path, text: &str, readers: FileMode) -> Result<(), Failure> {
    let written = || -> std::io::Result<()> {
        let folder = path.parent().unwrap_or(Path::new("."));
        let mut file = NamedTempFile::new_in(folder)?;
        file.write_all(text.as_bytes())?;
        let mut mode = readers as u32;
        if let Ok(old) = fs::metadata(path) {
            mode = old.mode() & 0o777;
            // Ignore a failure. Only root can change a file's owner, and any other user is assumed to own the old file
            // already.
            let _ = chown(file.path(), Some(old.uid()), Some(old.gid()));
        }
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.as_file().sync_all()?;
        file.persist(path).map_err(|error| error.error)?;
        Ok(())
    };
    written().map_err(|error| unwritable(path, &error))
}
