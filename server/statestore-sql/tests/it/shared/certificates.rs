//! Tests server certificates that libpq accepts and rustls does not. The error must explain how to replace them, and
//! that advice must work.

use std::{fs::File, process::Command, sync::Arc};

use super::{Postgres, daemon, open, refusal};

const NEW_KEY: &str =
    "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout new.key -subj /CN=server";

/// Restarts the server with the certificate that an OpenSSL command writes.
fn replace_certificate(server: &Postgres, command: &str) {
    // The files are overwritten in place, so that they keep the owner and the mode that the server requires.
    let script =
        format!("set -e; {command} -out new.pem; cat new.pem >server.pem; cat new.key >server.key");
    daemon::output(Command::new("sh").args(["-c", &script]).current_dir(server.file("")));
    server.halt();
    server.restart();
}

#[tokio::test]
async fn a_version_1_certificate_is_explained_and_plain_text_is_logged_once() {
    let server = Postgres::start_tls();
    // The store logs on its own thread, so the subscriber has to be the global one.
    let log = Arc::new(File::create(server.file("store.log")).expect("a file"));
    tracing_subscriber::fmt().with_writer(log).with_max_level(tracing::Level::WARN).init();
    let sign = format!("openssl req -new {NEW_KEY} | openssl x509 -req -CA ca.pem -CAkey ca.key");
    replace_certificate(&server, &sign);
    let text = daemon::output(Command::new("openssl").args([
        "x509",
        "-text",
        "-in",
        &server.file("new.pem"),
    ]));
    assert!(
        text.contains("Version: 1"),
        "this test needs an OpenSSL before 3.2, which writes version 1"
    );

    let why = refusal(&format!("{}?sslmode=require", server.url())).await;
    assert!(why.contains("version 1") && why.contains("-extfile"), "{why}");
    open(server.url()).await.close().await;
    let log = std::fs::read_to_string(server.file("store.log")).expect("the log");
    let warnings: Vec<_> = log.lines().filter(|line| line.contains(server.host())).collect();
    let [warning] = warnings[..] else { panic!("expected one warning: {log}") };
    assert!(warning.contains("not encrypted") && warning.contains("version 1"), "{warning}");

    replace_certificate(
        &server,
        &format!("echo subjectAltName=IP:127.0.0.1 >names; {sign} -extfile names"),
    );
    open(&format!("{}?sslrootcert={}", server.url(), server.file("ca.pem"))).await;
}

#[tokio::test]
async fn a_self_signed_certificate_that_is_marked_as_a_ca_is_explained() {
    let server = Postgres::start_tls();
    let url = format!("{}?sslrootcert={}", server.url(), server.file("server.pem"));
    let create = format!("openssl req -x509 {NEW_KEY} -addext subjectAltName=IP:127.0.0.1");
    replace_certificate(&server, &create);
    let why = refusal(&url).await;
    let advice = "-addext basicConstraints=critical,CA:FALSE";
    assert!(why.contains("marked as a CA") && why.contains(advice), "{why}");
    replace_certificate(&server, &format!("{create} {advice}"));
    open(&url).await;
}
