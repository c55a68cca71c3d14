//! Builds the URL of Spawn's database from Spawn's own environment variables.

use callboard::raw::variable;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::failure::Failure;

/// Returns the URL. Only the type is required; the other variables have Spawn's defaults, except for the password.
pub(super) fn url_from_env() -> Result<String, Failure> {
    let setting = |name: &str, default: &str| {
        variable(&format!("PROXY_DATABASE_{name}")).unwrap_or_else(|| default.into())
    };
    let (scheme, port, [encrypted, verified]) = match setting("TYPE", "").to_lowercase().as_str() {
        "postgres" | "postgresql" => {
            ("postgres", "5432", ["sslmode=require", "sslmode=verify-full"])
        }
        "mysql" | "mariadb" => ("mysql", "3306", ["ssl-mode=required", "ssl-mode=verify_identity"]),
        other => {
            return Err(Failure::usage(format!("PROXY_DATABASE_TYPE must be postgres, mysql or mariadb, not {other:?}"))
                .advice("set Spawn's PROXY_DATABASE_* variables, or pass the database's URL to --from-spawn"));
        }
    };
    let is_on = |name| setting(name, "").eq_ignore_ascii_case("true");
    let query = match (is_on("SSL"), is_on("SSL_VERIFY")) {
        (false, _) => String::new(),
        (true, false) => format!("?{encrypted}"),
        (true, true) => format!("?{verified}"),
    };
    let [user, password, name] =
        [("USERNAME", "admin"), ("SECRET", ""), ("NAME", "eigr-functions-db")].map(
            |(name, default)| {
                utf8_percent_encode(&setting(name, default), NON_ALPHANUMERIC).to_string()
            },
        );
    let host = setting("HOST", "127.0.0.1");
    let port = setting("PORT", port);
    Ok(format!("{scheme}://{user}:{password}@{host}:{port}/{name}{query}"))
}
