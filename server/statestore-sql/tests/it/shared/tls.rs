//! Tests TLS to the database, with server and client certificates.

use super::{Postgres, daemon::Daemon, kind::flavor, mysql_server::Mysql, open, refusal};
use crate::{commit, revision, turn};

/// Checks certificate verification. The server must authenticate the user `certified` by certificate only.
async fn is_verified(server: &Daemon) {
    let [ca, other, cert, key] =
        ["ca.pem", "other-ca.pem", "client.pem", "client.key"].map(|name| server.file(name));
    let nobody = server.url().replace("callboard:callboard", "certified");
    let nobody = format!("{nobody}?sslmode=verify-full&sslrootcert={ca}");
    let url = format!("{nobody}&sslcert={cert}&sslkey={key}");
    let store = open(&url).await;
    commit(&store, vec![turn("a", 0, &vec![7; 1_000_000])]).await;
    assert_eq!(revision(&store, "a").await, 1);
    let misnamed = url.replace("127.0.0.1", "localhost");
    for (wrong, cause) in [
        (url.replace(&ca, &other), "UnknownIssuer"),
        (url.replace(&ca, &other).replace("verify-full", "require"), "UnknownIssuer"),
        (url.replace(&ca, "absent.pem"), "absent.pem cannot be read"),
        (url.replace(&key, &cert), "no keys found"),
        (misnamed.clone(), "not valid for name"),
        (nobody, "certifi"),
    ] {
        let why = refusal(&wrong).await;
        assert!(why.contains(cause), "{why}");
    }
    open(&misnamed.replace("verify-full", "verify-ca")).await;
}

#[tokio::test]
async fn on_postgres() {
    let server = Postgres::start_tls();
    server.sql("CREATE ROLE certified LOGIN; GRANT CREATE ON SCHEMA public TO certified");
    is_verified(&server).await;
    // Without `sslmode`, TLS is used if the server accepts it for this role, and plain text otherwise.
    server.sql("CREATE ROLE plain LOGIN SUPERUSER PASSWORD 'callboard'");
    for (role, is_encrypted) in [("callboard", "t"), ("plain", "f")] {
        let _store = open(&server.url().replace("callboard:", &format!("{role}:"))).await;
        let asked = format!(
            "SELECT DISTINCT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) \
             WHERE application_name = 'callboard' AND usename = '{role}'"
        );
        assert_eq!(server.sql(&asked), is_encrypted);
    }
    let why = refusal(&format!("{}?sslmode=require", Postgres::shared().url())).await;
    assert!(why.contains("does not support TLS"), "{why}");
}

#[tokio::test]
async fn on_mysql() {
    let server = Mysql::start_tls(flavor());
    server.sql("CREATE USER certified REQUIRE X509; GRANT ALL ON callboard.* TO certified");
    is_verified(&server).await;
}

#[tokio::test]
async fn an_unusable_client_certificate_is_an_error_only_if_the_server_offers_tls() {
    let server = Postgres::start_tls();
    let without_key = format!("?sslcert={}", server.file("ca.pem"));
    let why = refusal(&format!("{}{without_key}", server.url())).await;
    assert!(why.contains("sslkey"), "{why}");
    let plain = Postgres::start();
    open(&format!("{}{without_key}", plain.url())).await;
}
