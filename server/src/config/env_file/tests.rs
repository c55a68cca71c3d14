use std::collections::BTreeSet;

use crate::config::{Loaded, load};

fn loaded(env: &[(&str, &str)]) -> Result<Loaded, String> {
    let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    load(None, env, &[]).map_err(|error| error.to_string())
}

/// Returns the forms in which a value can arrive from an env file.
fn forms(value: &str) -> [String; 6] {
    [
        format!("{value}\r"),
        format!(" {value} \t"),
        format!("\"{value}\""),
        format!("'{value}'"),
        format!("\"{value}\" \r\n"),
        format!("\u{feff}{value}"),
    ]
}

#[test]
fn a_value_from_an_env_file_means_the_same_as_the_clean_value() {
    let key = format!("first:{}", "07".repeat(32));
    let clean = [
        ("CALLBOARD__NODE__DATA", "shop"),
        ("CALLBOARD__NODE__WORKERS", "3"),
        ("CALLBOARD__LISTEN__GATEWAY", "127.0.0.1:1"),
        ("CALLBOARD__LISTEN__ADVERTISE", "node1:7070"),
        ("CALLBOARD__LISTEN__TLS_CERT", "server.pem"),
        ("CALLBOARD__LISTEN__TLS_KEY", ""),
        ("CALLBOARD__LISTEN__CORS_ORIGINS", "https://a.example,https://b.example"),
        ("CALLBOARD__ACCESS__REQUIRED", "true"),
        ("CALLBOARD__ACCESS__JWT_ISSUER", "https://id.example"),
        ("CALLBOARD__ACCESS__JWT_AUDIENCE", "shop"),
        ("CALLBOARD__CLUSTER__PREVIOUS_SECRET", ""),
        ("CALLBOARD__STORE__URL", "postgres://me:p'a\\ss@db/shop"),
        ("CALLBOARD__STORE__ENCRYPTION_KEYS", &key),
        ("CALLBOARD__LIMITS__MEMORY", "40%"),
        ("CALLBOARD__LOG__FILTER", "info,h2=debug"),
        ("CALLBOARD__LOG__FORMAT", "json"),
        ("CALLBOARD__OTLP__SAMPLE", "0.5"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://localhost:4318"),
        ("OTEL_EXPORTER_OTLP_HEADERS", "a=1,b=2"),
        ("OTEL_SERVICE_NAME", "shop"),
        ("OTEL_METRICS_EXPORTER", "none"),
    ];
    let expected = loaded(&clean).expect("valid").config;
    for (at, (name, value)) in clean.into_iter().enumerate() {
        for form in forms(value) {
            let mut env = clean;
            env[at].1 = &form;
            assert_eq!(loaded(&env).map(|it| it.config).as_ref(), Ok(&expected), "{name}={form:?}");
        }
    }
}

#[test]
fn booleans_names_and_lists_are_read_as_people_write_them() {
    let required = |name, value| loaded(&[(name, value)]).map(|it| it.config.access.required);
    let name = "CALLBOARD__ACCESS__REQUIRED";
    for (yes, no) in
        [("True", "False"), ("TRUE\r", "'false'"), ("1", "0"), ("yes", "No"), ("on", "off")]
    {
        assert_eq!((required(name, yes), required(name, no)), (Ok(true), Ok(false)), "{yes}");
    }
    assert_eq!(required("\u{feff}CALLBOARD__ACCESS__REQUIRED ", "true"), Ok(true));
    assert!(loaded(&[("CALLBOARD__LOG__FORMAT", "JSON")]).is_ok());
    let lists =
        [r#""http://a","http://b""#, r#"'["http://a", "http://b"]'"#, "http://a, 'http://b'\r"];
    let read = |list| {
        loaded(&[("CALLBOARD__LISTEN__CORS_ORIGINS", list)]).expect(list).config.listen.cors_origins
    };
    assert_eq!(
        BTreeSet::from(lists.map(read)),
        [vec!["http://a".to_owned(), "http://b".to_owned()]].into()
    );
}

#[test]
fn a_value_that_cannot_be_read_is_refused_with_its_variable_and_the_cause() {
    for (name, value, cause) in [
        // Reading this as the default would turn authentication off.
        ("CALLBOARD__ACCESS__REQUIRED", "\r", "is empty"),
        ("CALLBOARD__ACCESS__REQUIRED", "ture", "\"ture\""),
        ("CALLBOARD__NODE__WORKERS", "4 # cores", "\"4 # cores\""),
        ("CALLBOARD__NODE__WORKERS", "-1", "-1"),
        ("CALLBOARD__LISTEN__GATEWAY", "\"\"", "is empty"),
        ("CALLBOARD__LISTEN__GATEWAY", "localhost", "socket address"),
        ("CALLBOARD__NODE__DATA", "", "is empty"),
        ("CALLBOARD__NODE__DATA", "\"shop", "unmatched quote"),
        ("CALLBOARD__NODE__DATA", "shop # live", "comment"),
        ("CALLBOARD__STORE__URL", "sqlite:shop # live", "comment"),
        ("CALLBOARD__ACCESS__JWT_GROUPS", "roles # from Keycloak", "comment"),
    ] {
        let error = loaded(&[(name, value)]).expect_err(value);
        assert!(error.contains(name) && error.contains(cause), "{error}");
    }
}

#[test]
fn an_existing_folder_whose_name_ends_in_a_carriage_return_stays_in_use() {
    let parent = tempfile::tempdir().expect("a folder");
    let folder = format!("{}/shop\r", parent.path().display());
    std::fs::create_dir(&folder).expect("created");
    let url = format!("sqlite:{folder}");
    let loaded = loaded(&[("CALLBOARD__NODE__DATA", &folder), ("CALLBOARD__STORE__URL", &url)])
        .expect("valid");
    assert_eq!(
        (loaded.config.node.data.to_str(), &loaded.config.store.url),
        (Some(&*folder), &url)
    );
    assert_eq!(
        loaded.warnings.iter().filter(|it| it.contains("shop\\r")).count(),
        2,
        "{:?}",
        loaded.warnings
    );
}

#[test]
fn a_quoted_cluster_secret_still_matches_nodes_with_the_quotes_and_matches_those_without() {
    const SECRET: &str = "0123456789abcdef";
    let quoted = format!("\"{SECRET}\"");
    let with_quotes =
        loaded(&[("CALLBOARD__CLUSTER__SECRET", &format!("{quoted}\r"))]).expect("valid");
    assert_eq!(with_quotes.config.read_secrets().ok(), Some((quoted, Some(SECRET.to_owned()))));
    let [warning] = &with_quotes.warnings[..] else { panic!("{:?}", with_quotes.warnings) };
    assert!(warning.contains("quotes") && !warning.contains(SECRET), "{warning}");

    let without = loaded(&[("CALLBOARD__CLUSTER__SECRET", &format!("{SECRET}\r"))]).expect("valid");
    assert_eq!(without.config.read_secrets().ok(), Some((SECRET.to_owned(), None)));
    assert!(without.warnings.is_empty());
}

#[test]
fn the_admin_key_is_the_same_in_every_form() {
    for form in forms("0123456789abcdef") {
        let env =
            [("CALLBOARD__ACCESS__REQUIRED", "true"), ("CALLBOARD__ACCESS__ADMIN_KEY", &form)];
        let key = loaded(&env).expect(&form).config.access.read_admin_key().expect(&form);
        assert_eq!(key.as_deref(), Some("0123456789abcdef"));
    }
}
