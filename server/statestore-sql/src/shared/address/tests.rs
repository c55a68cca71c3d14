//! Tests URL parsing with the forms that users type and paste.

use super::*;

fn urls(url: &str) -> Vec<String> {
    let address = Address::parse(url).unwrap();
    (0..address.hosts.len()).map(|host| address.url(host, false)).collect()
}

#[test]
fn a_password_may_hold_anything_and_is_never_shown() {
    for password in [
        "p@ss", "a/b", "12/x", "/x", "why?", "1?a=b", "#1", "a:b", "100%", "a b", "ä&=+",
        "x@y/z?@", "[,]",
    ] {
        let clean = percent_encode(password.as_bytes(), NON_ALPHANUMERIC).to_string();
        for written in [password, &clean] {
            let url = format!("postgres://me:{written}@db:5432/jobs");
            assert_eq!(urls(&url), [format!("postgres://me:{clean}@db:5432/jobs?sslmode=prefer")]);
            assert_eq!(without_password(&url), "postgres://me:redacted@db:5432/jobs");
        }
    }
    for url in [
        "oracle://me:hunter2@db/jobs",
        "sqlserver://db;user=me;Password=hunter2",
        "db2://db/jobs;pwd=hunter2",
        "jdbc:postgresql://db/jobs;user=me;password=hunter2",
        "postgres://me@db/jobs&password=hunter2",
        "host=db password=hunter2",
        "me:hunter2@tcp(db)/jobs",
        "postgres://me:hunter2",
        "postgres://me:hunter2@db:port/jobs",
    ] {
        let shown = format!("{} {}", without_password(url), Address::parse(url).unwrap_err());
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn every_way_to_list_hosts_gives_the_same() {
    let each = ["a:1", "[::1]:2"].map(|host| format!("postgres://me:x@{host}/jobs?sslmode=prefer"));
    for url in [
        "postgres://me:x@a:1,[::1]:2/jobs",
        " \"POSTGRESQL://me:x@a:1, [::1]:2/jobs?target_session_attrs=read-write\"\r\n",
        "jdbc:postgresql://a:1,[::1]:2/jobs?user=me&password=x&connect_timeout=5",
        "postgresql+psycopg://me:x@/jobs?host=a,::1&port=1,2",
    ] {
        assert_eq!(urls(url), each, "{url}");
    }
    let socket = urls("postgres:///jobs?host=/run/db&user=me@site");
    assert_eq!(socket, ["postgres://me%40site@%2Frun%2Fdb/jobs?sslmode=prefer"]);
}

#[test]
fn a_request_for_tls_is_never_ignored() {
    for query in
        ["ssl-mode=VERIFY_IDENTITY&ssl-ca=ca", "sslmode=verify-full&sslrootcert=ca", "ssl_ca=ca"]
    {
        let url = format!("mariadb://db/jobs?{query}");
        assert_eq!(urls(&url), ["mysql://db/jobs?sslmode=verify_identity&sslca=ca"]);
        assert!(!Address::parse(&url).unwrap().may_be_plain());
    }
    assert_eq!(urls("postgres://db/a?sslrootcert=system"), ["postgres://db/a?sslmode=verify-full"]);
    let neon = "postgres://db/a?sslmode=verify-full&channel_binding=require";
    assert_eq!(urls(neon), ["postgres://db/a?sslmode=verify-full"]);
}

#[test]
fn errors_name_the_invalid_part() {
    for (url, named) in [
        ("mysql://db/jobs?useSSL=true", "usessl"),
        ("postgres://db/jobs?ssl=true", "sslmode"),
        ("postgres://db/jobs?sslmod=require", "sslmode"),
        ("postgres://db/jobs?schema=public?sslmode=require", "sslmode"),
        ("postgres://db/jobs?sslmode=require&channel_binding=require", "sslmode=verify-full"),
        ("postgres://db/jobs?sslmode=verify-ca&channel_binding=require", "sslmode=verify-full"),
        ("postgres://db/jobs?gssencmode=require", "gssencmode"),
        ("mysql://db", "no database"),
        ("mysql://db/jobs?isolation=serializable", "read-committed"),
        ("postgres://db/jobs?sslmode=on", "verify-full"),
        ("postgres://db/jobs?target_session_attrs=standby", "read-write"),
        ("postgres://a,/jobs", "comma"),
    ] {
        let why = Address::parse(url).unwrap_err();
        assert!(why.contains(named), "{why}");
    }
}

#[test]
fn a_plus_sign_is_a_space_only_where_the_format_of_the_url_says_so() {
    for (url, expected) in [
        ("postgres://db/a?user=me&password=a+b", "me:a%2Bb@"),
        ("mysql://db/a?user=me&password=a+b", "me:a%2Bb@"),
        ("postgres://db/a?sslrootcert=a+b", "sslrootcert=a%2Bb"),
        ("jdbc:postgresql://db/a?user=me&password=a+b", "me:a%20b@"),
        ("postgres://db/a?options=-c+a%3D1+-c+b%3D+2", "options=%2Dc%20a%3D1%20%2Dc%20b%3D%2B2"),
    ] {
        assert!(urls(url)[0].contains(expected), "{url}: {:?}", urls(url));
    }
}

#[test]
fn the_variables_of_libpq_apply_to_postgres_only_and_the_url_overrides_them() {
    let query = |url: &str, name: &str, value: &str| {
        let env = |asked: &str| (asked == name).then(|| value.to_owned());
        let address = Address::parse_with(url, &env)?;
        Ok::<_, String>(address.url(0, false).split_once('?').unwrap().1.to_owned())
    };
    let mode = "PGSSLMODE";
    let root = "PGSSLROOTCERT";
    for (url, name, value, expected) in [
        ("postgres://db/a", mode, "require\r", "sslmode=require"),
        ("postgres://db/a", mode, "", "sslmode=prefer"),
        ("postgres://db/a?sslmode=require", mode, "disable", "sslmode=require"),
        ("mysql://db/a?ssl-ca=ca", mode, "disable", "sslmode=verify_identity&sslca=ca"),
        ("postgres://db/a?sslmode=require", root, "ca", "sslmode=verify-ca&sslrootcert=ca"),
        ("postgres://db/a?sslrootcert=own", root, "ca", "sslmode=verify-full&sslrootcert=own"),
        ("postgres://db/a", root, "ca", "sslmode=prefer"),
        ("postgres://db/a", root, "system", "sslmode=verify-full"),
        ("mysql://db/a?sslmode=require", root, "ca", "sslmode=required"),
    ] {
        assert_eq!(query(url, name, value).as_deref(), Ok(expected), "{url} with {name}={value}");
    }
    let refused = query("postgres://db/a?sslmode=require", "PGCHANNELBINDING", "require");
    assert!(refused.is_err_and(|why| why.contains("verify-full")));
}
