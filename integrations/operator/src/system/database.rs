//! Builds the nodes' database URL from a Secret in Spawn's layout, or in that of a database operator.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    objects::SECRETS_PATH,
    secrets::{MOVE_KEYS, MOVE_URL},
};
use crate::{
    kubernetes::secret::Secret,
    problem::{Problem, Result},
    resources::system::Statestore,
};

pub(super) const SECRET_FIELD: &str = "spec.statestore.credentialsSecretRef";

pub(super) struct Database {
    scheme: &'static str,
    is_serializable: bool,
    pub(super) secret: String,
}

impl Database {
    /// Returns `None` for SQLite.
    pub(super) fn new(statestore: Option<&Statestore>) -> Result<Option<Self>> {
        let Some(statestore) = statestore else { return Ok(None) };
        let name = statestore.r#type.as_deref().unwrap_or("postgres").trim();
        let (scheme, is_serializable) = match name.to_lowercase().as_str() {
            "native" | "sqlite" => return Ok(None),
            "postgres" | "postgresql" => ("postgres", false),
            "cockroachdb" => ("postgres", true),
            "mysql" | "mariadb" => ("mysql", false),
            _ => {
                let advice = "use Postgres, MySQL, MariaDB, CockroachDB or SQLite";
                return Err(Problem::unsupported(&format!("spec.statestore.type {name}"), advice));
            }
        };
        let secret = statestore.credentials_secret_ref.clone();
        let secret = secret
            .ok_or_else(|| Problem::invalid(format!("{SECRET_FIELD} is required for {name}")))?;
        Ok(Some(Self { scheme, is_serializable, secret }))
    }

    /// Adds the database's settings to the nodes' Secret. Before a move, they get names that no node reads.
    pub(super) fn copy(
        &self,
        source: &Secret,
        is_before_move: bool,
        node: &mut Secret,
    ) -> Result<()> {
        node.set(if is_before_move { MOVE_URL } else { "storeUrl" }, &self.url(source)?);
        if let Some(ca) = source.get("ca.crt") {
            node.set("store-ca.crt", ca);
        }
        // Spawn's key has no name.
        let spawn_key = source.get("encryptionKey").map(|key| format!("spawn:{key}"));
        let keys: Vec<&str> =
            source.get("encryptionKeys").into_iter().chain(spawn_key.as_deref()).collect();
        if !keys.is_empty() {
            node.set(if is_before_move { MOVE_KEYS } else { "encryptionKeys" }, &keys.join("\n"));
        }
        Ok(())
    }

    fn url(&self, secret: &Secret) -> Result<String> {
        let mut url = match secret.get("url").or(secret.get("uri")) {
            Some(url) => url.to_owned(),
            None => self.url_from_parts(secret)?,
        };
        let is_on = |key| secret.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let spawn_mode =
            is_on("ssl").then(|| if is_on("ssl_verify") { "verify-full" } else { "require" });
        let ca = secret.get("ca.crt").map(|_| format!("{SECRETS_PATH}/store-ca.crt"));
        for (name, value) in [
            ("sslmode", secret.get("sslmode").or(spawn_mode)),
            ("sslrootcert", ca.as_deref()),
            ("isolation", self.is_serializable.then_some("serializable")),
        ] {
            // A password may contain any character, so only the text after it is examined.
            let rest = url.rsplit('@').next().unwrap_or_default();
            if let Some(value) = value.filter(|_| !rest.contains(&format!("{name}="))) {
                url = format!("{url}{}{name}={value}", if rest.contains('?') { '&' } else { '?' });
            }
        }
        Ok(url)
    }

    fn url_from_parts(&self, secret: &Secret) -> Result<String> {
        let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let either =
            |key, alias| secret.require(key).or_else(|missing| secret.get(alias).ok_or(missing));
        let expected =
            "it needs the key url, or the keys host, port, database, username and password";
        let host = secret.get("host").ok_or_else(|| secret.invalid(expected))?;
        if host.contains(['/', '@', '?', ' ']) {
            return Err(
                secret.invalid("the key host must be a host name; put a URL into the key url")
            );
        }
        let host = if host.parse::<std::net::Ipv6Addr>().is_ok() {
            format!("[{host}]")
        } else {
            host.to_owned()
        };
        let port = match secret.get("port").map(str::parse::<u16>) {
            Some(Ok(port)) if !host.ends_with(&format!(":{port}")) => format!(":{port}"),
            Some(Err(_)) => return Err(secret.invalid("the key port must be a number")),
            _ => String::new(),
        };
        let user = encode(either("username", "user")?);
        let database = encode(either("database", "dbname")?);
        let password =
            secret.exact("password").map(|it| format!(":{}", encode(it))).unwrap_or_default();
        Ok(format!("{}://{user}{password}@{host}{port}/{database}", self.scheme))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url<const N: usize>(kind: &str, values: [(&str, &str); N]) -> Result<String> {
        let store = Statestore {
            r#type: Some(kind.into()),
            credentials_secret_ref: Some("db".into()),
            ..Statestore::default()
        };
        Database::new(Some(&store))?.unwrap().url(&Secret::new("db", values))
    }

    #[test]
    fn parts_are_encoded_and_lose_the_line_break_of_echo() {
        let parts = [
            ("host", "db\n"),
            ("port", "3306\r\n"),
            ("database", "a"),
            ("user", "u"),
            ("password", " p@%41\n"),
        ];
        assert_eq!(url("MySql", parts).unwrap(), "mysql://u:%20p%40%2541@db:3306/a");
    }

    #[test]
    fn a_url_keeps_its_own_parameters() {
        let secret = [("uri", "postgres://u:p?@db/a?sslmode=disable"), ("sslmode", "require")];
        assert_eq!(
            url("CockroachDB", secret).unwrap(),
            "postgres://u:p?@db/a?sslmode=disable&isolation=serializable"
        );
        let secret = [("url", "postgres://u:p?@db/a"), ("ssl", "true")];
        assert_eq!(url("Postgres", secret).unwrap(), "postgres://u:p?@db/a?sslmode=require");
    }

    #[test]
    fn a_missing_key_is_named() {
        assert!(
            url("postgres", [("host", "db"), ("user", "u")])
                .unwrap_err()
                .message
                .contains("\"database\"")
        );
    }
}
