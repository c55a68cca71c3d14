//! Tests of certificate reloading, and that errors name the setting and the file.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use tempfile::TempDir;

use super::*;

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("written");
        self.allow(name, 0o600);
    }

    fn allow(&self, name: &str, mode: u32) {
        let mode = fs::Permissions::from_mode(mode);
        fs::set_permissions(self.path(name), mode).expect("allowed");
    }

    fn listen(&self) -> ListenConfig {
        let tls_cert = self.path("cert");
        let tls_key = self.path("key");
        ListenConfig { tls_cert, tls_key, ..ListenConfig::default() }
    }
}

fn pair() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("made");
    (made.cert.pem(), made.signing_key.serialize_pem())
}

fn refused(listen: &ListenConfig) -> String {
    match Certificates::load(listen) {
        Ok(_) => panic!("the certificate was accepted"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn errors_name_the_setting_the_file_and_the_reason() {
    let folder = Folder::new();
    let listen = folder.listen();
    let names = |path: &Path| path.display().to_string();
    let (certificate, key) = pair();
    let (_, other) = pair();
    let error = refused(&listen);
    assert!(
        error.contains("listen.tls_cert") && error.contains(&names(&listen.tls_cert)),
        "{error}"
    );
    folder.write("cert", &certificate);
    let error = refused(&listen);
    assert!(error.contains("listen.tls_key") && error.contains("No such file"), "{error}");
    folder.write("key", &other);
    assert!(refused(&listen).contains("another certificate"));
    folder.write("key", &key);
    folder.allow("key", 0o644);
    let error = refused(&listen);
    assert!(error.contains("listen.tls_key") && error.contains("chmod o-rwx"), "{error}");
    folder.allow("key", 0o640);
    assert!(Certificates::load(&listen).expect("good").is_some());
    let without = ListenConfig { tls_cert: PathBuf::new(), ..listen };
    assert!(refused(&without).contains("has no effect without listen.tls_cert"));
}

#[test]
fn a_new_certificate_is_taken_once_it_is_whole_and_a_broken_one_never() {
    let folder = Folder::new();
    let put = |(certificate, key): (&str, &str)| {
        folder.write("cert", certificate);
        folder.write("key", key);
    };
    let old = pair();
    let new = pair();
    put((&old.0, &old.1));
    let mut certificates = Certificates::load(&folder.listen()).expect("good").expect("TLS");
    let before = TlsFiles::read(&folder.listen()).expect("readable").expect("TLS");
    let is_old = |certificates: &Certificates| certificates.used == before;
    // The new certificate is written before its key.
    folder.write("cert", &new.0);
    certificates.reload().expect_err("no pair");
    assert!(is_old(&certificates));
    folder.write("key", &new.1);
    certificates.reload().expect("a pair");
    assert!(!is_old(&certificates));
    put((&old.0, "nonsense"));
    certificates.reload().expect_err("no key");
    assert!(!is_old(&certificates), "the node keeps the last valid certificate");
}

#[test]
fn a_certificate_is_overdue_two_weeks_before_its_end_or_in_its_last_quarter() {
    let day = |days: i64| Millis(days * DAY_MS);
    let year = (day(0), day(365));
    assert!(!is_overdue(year, day(350)) && is_overdue(year, day(352)));
    let short = (day(0), day(4));
    assert!(!is_overdue(short, day(2)) && is_overdue(short, day(3)));
}
