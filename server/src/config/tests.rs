//! Tests of how settings are merged and validated.

use super::*;

fn env(name: &str, value: &str) -> Vec<(String, String)> {
    vec![(name.to_owned(), value.to_owned())]
}

#[test]
fn flags_win_over_environment_over_file_over_defaults() {
    let folder = std::env::temp_dir().join(format!("callboard-config-{}", std::process::id()));
    std::fs::write(&folder, "[node]\nworkers = 2\ndrain_ms = 5\nhost_ping_ms = 7\n")
        .expect("write");
    let env = [
        ("CALLBOARD__NODE__WORKERS".to_owned(), "3".to_owned()),
        ("CALLBOARD__NODE__DRAIN_MS".to_owned(), "6".to_owned()),
    ];
    let loaded = load(Some(&folder), env, &[("node.workers", "4".to_owned())]).expect("loads");
    std::fs::remove_file(&folder).expect("remove");
    let node = loaded.config.node;
    assert_eq!((node.workers, node.drain_ms, node.host_ping_ms), (4, 6, 7));
    assert_eq!(loaded.origins["node.workers"], Origin::Flag);
    assert_eq!(loaded.origins["node.data"], Origin::Default);
}

#[test]
fn a_misspelt_setting_is_an_error_that_names_the_right_one() {
    let error = load(None, env("CALLBOARD__NODE__WORKRES", "3"), &[]).expect_err("unknown");
    assert!(error.to_string().contains("did you mean node.workers?"), "{error}");
}

#[test]
fn listening_beyond_loopback_requires_insecure() {
    let flags = [("listen.gateway", "0.0.0.0:7070".to_owned())];
    let error = load(None, [], &flags).expect_err("refused");
    assert!(error.to_string().contains("--insecure"), "{error}");
    let flags = [flags[0].clone(), ("listen.insecure", "true".to_owned())];
    load(None, [], &flags).expect("allowed");
}

#[test]
fn the_admin_port_opens_without_insecure_and_the_gateway_stays_guarded() {
    let mut flags = vec![("listen.admin", "0.0.0.0:7071".to_owned())];
    load(None, [], &flags).expect("only health and metrics are exposed");
    flags.push(("listen.gateway", "0.0.0.0:7070".to_owned()));
    let error =
        load(None, [], &flags).expect_err("the gateway would be open to everyone").to_string();
    assert!(error.contains("listen.gateway") && error.contains("listen.insecure"), "{error}");
    flags.extend([
        ("access.required", "true".to_owned()),
        ("listen.tls_cert", "server.pem".to_owned()),
    ]);
    load(None, [], &flags).expect("the image's addresses, with TLS and keys");
}

#[test]
fn an_invalid_number_is_rejected_with_its_origin() {
    let error = load(None, env("CALLBOARD__NODE__WORKERS", "many"), &[]).expect_err("refused");
    assert!(error.to_string().contains("CALLBOARD__NODE__WORKERS"), "{error}");
}

const SECRET: &str = "cluster.secret";

fn clustered(more: &[(&str, &str)]) -> Result<Loaded, Error> {
    let base = [
        (SECRET, "0123456789abcdef"),
        ("cluster.peers", "10.0.0.1:7072, dns:nodes.example:7072,srv:_peer._tcp.example"),
        ("store.url", "postgres://callboard:hunter2@db:5432/callboard?password=hunter3"),
    ];
    let mut flags: Vec<(&str, String)> =
        base.iter().map(|(key, value)| (*key, (*value).to_owned())).collect();
    flags.extend(more.iter().map(|(key, value)| (*key, (*value).to_owned())));
    load(None, [], &flags)
}

#[test]
fn a_cluster_with_peers_a_secret_and_a_shared_store_is_fine_and_shows_no_secret() {
    let loaded = clustered(&[]).expect("fine");
    assert_eq!(loaded.config.cluster.peers.len(), 3);
    assert!(loaded.config.is_clustered());
    let printed = toml::to_string_pretty(&loaded.config).expect("printable");
    for text in [printed, format!("{loaded:?}")] {
        for secret in ["0123456789abcdef", "hunter2", "hunter3"] {
            assert!(!text.contains(secret), "{text}");
        }
        assert!(text.contains("callboard:redacted@db:5432/callboard"), "{text}");
    }
}

#[test]
fn a_syntax_error_is_reported_without_quoting_the_line() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("callboard.toml");
    for text in
        ["\n[access]\nadmin_key = hunter2\"\n", "\n[store]\nurl = \"postgres://a:hunter2@b\n"]
    {
        std::fs::write(&path, text).expect("written");
        let error = load(Some(&path), [], &[]).expect_err("invalid TOML").to_string();
        assert!(error.contains("line 3") && !error.contains("hunter2"), "{error}");
    }
    let meant = env("CALLBOARD_ACCESS_ADMIN_KEY_FILE", "key");
    let error = load(None, meant, &[]).expect_err("the node would be open").to_string();
    assert!(error.contains("CALLBOARD__ACCESS__ADMIN_KEY_FILE"), "{error}");
}

#[test]
fn a_list_is_written_with_commas_or_as_in_a_file() {
    for text in ["a:1, b:2", "[\"a:1\", 'b:2']"] {
        let loaded = clustered(&[("cluster.peers", text)]).expect(text);
        assert_eq!(loaded.config.cluster.peers, ["a:1", "b:2"], "{text}");
    }
    for text in ["[a:1]", "[1, 2", "[[\"a:1\"]]"] {
        clustered(&[("cluster.peers", text)]).expect_err(text);
    }
}

#[test]
fn invalid_cluster_settings_are_rejected_with_advice() {
    let refused: [(&[(&str, &str)], &str); 9] = [
        (&[(SECRET, "")], "openssl rand"),
        (&[(SECRET, "short")], "could be guessed"),
        (&[("cluster.secret_file", "elsewhere")], "remove one of them"),
        (&[("store.url", "")], "SQLite cannot be shared"),
        (&[("store.url", "sqlite:folder"), ("cluster.bootstrap_expect", "3")], "SQLite"),
        (&[("cluster.lease_ms", "1500")], "make the lease longer"),
        (&[("cluster.election_min_ms", "100")], "late heartbeat"),
        (&[("cluster.peers", "just-a-name")], "host:port"),
        (&[("listen.advertise_peer", "0.0.0.0")], "host:port"),
    ];
    for (flags, expected) in refused {
        let error = clustered(flags).expect_err("refused").to_string();
        assert!(error.contains(expected), "{flags:?}: {error}");
    }
}

#[test]
fn a_world_readable_secret_is_rejected() {
    use std::os::unix::fs::PermissionsExt;

    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("secret");
    std::fs::write(&path, "  0123456789abcdef0123456789abcdef\n").expect("written");
    let set = |mode| {
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).expect("set");
    };
    let file = path.display().to_string();
    let flags: &[(&str, &str)] = &[(SECRET, ""), ("cluster.secret_file", &file)];
    set(0o644);
    let error = clustered(flags).expect_err("refused");
    assert!(error.to_string().contains("chmod o-rwx"), "{error}");
    set(0o600);
    let loaded = clustered(flags).expect("private");
    let secret = loaded.config.cluster.read_secret().expect("readable");
    assert_eq!(secret, "0123456789abcdef0123456789abcdef");

    std::fs::write(&path, "[cluster]\nsecret = \"0123456789abcdef\"\n").expect("written");
    set(0o644);
    let error = load(Some(&path), [], &[]).expect_err("refused");
    assert!(error.to_string().contains("chmod o-rwx"), "{error}");
}

#[test]
fn encryption_keys_come_from_a_private_file_however_it_was_saved() {
    use std::os::unix::fs::PermissionsExt;

    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("keys");
    let key = "07".repeat(32);
    let read = |text: &str, mode| {
        std::fs::write(&path, text).expect("written");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).expect("set");
        load(None, [], &[("store.encryption_keys_file", path.display().to_string())])
            .map(|loaded| format!("{:?}", loaded.config.store.read_encryption_keys()))
            .map_err(|error| error.to_string())
    };
    let saved = format!("\u{feff}new:{key}\r\n  old:{key}  \r\n\r\n");
    assert_eq!(read(&saved, 0o600), Ok("Ok(Keys([new, old]))".to_owned()));
    for (text, mode, why) in [
        (&*saved, 0o644, "chmod o-rwx"),
        ("new:abc", 0o600, "keys: line 1 has no key of 32 bytes"),
        ("", 0o600, "there is no key"),
    ] {
        let error = read(text, mode).expect_err("refused");
        assert!(error.contains(why), "{error}");
    }
    let printed = load(None, [], &[("store.encryption_keys", format!("a:{key}"))]).expect("a key");
    let text = toml::to_string_pretty(&printed.config).expect("printable");
    assert!(!text.contains(&key) && !format!("{printed:?}").contains(&key), "{text}");
}
