//! The TLS parameters of a database URL, and libpq's environment variables for them.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{FILES, Family, QueryParameters, decoded, trim_quotes};

/// A TLS mode, as (name in libpq, name in MySQL).
pub(super) type SslMode = (&'static str, &'static str);

pub(super) const DISABLE: SslMode = ("disable", "disabled");
pub(super) const PREFER: SslMode = ("prefer", "preferred");
const REQUIRE: SslMode = ("require", "required");
const VERIFY_CA: SslMode = ("verify-ca", "verify_ca");
const VERIFY_FULL: SslMode = ("verify-full", "verify_identity");
const MODES: [SslMode; 6] =
    [DISABLE, ("allow", "disabled"), PREFER, REQUIRE, VERIFY_CA, VERIFY_FULL];

const ROOT: &str = FILES[0];
/// The value of `sslrootcert` that means the system's CAs.
const SYSTEM: &str = "system";

/// Determines the TLS mode. Removes the parameters that the driver does not support, and adds the CA file from
/// `PGSSLROOTCERT`.
pub(super) fn ssl_mode(
    family: Family,
    parameters: &mut QueryParameters,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<SslMode, String> {
    let variable = |name: &str| {
        let value = env(name).filter(|_| family == Family::Postgres)?;
        Some(trim_quotes(&value).to_owned()).filter(|value| !value.is_empty())
    };
    let mut take = |name: &str, fallback: &str| {
        let value = parameters.remove(name).map(|value| decoded(&value));
        value.or_else(|| variable(fallback)).map(|value| value.to_ascii_lowercase())
    };
    let requested = take("sslmode", "PGSSLMODE").map(|name| named(&name)).transpose()?;
    let channel_binding = take("channel_binding", "PGCHANNELBINDING");

    // As in libpq, use the CA file from PGSSLROOTCERT only if the mode requires TLS. The value `system` always applies.
    let needs_tls = requested.is_some_and(|mode| [REQUIRE, VERIFY_CA, VERIFY_FULL].contains(&mode));
    if let Some(root) = variable("PGSSLROOTCERT").filter(|root| needs_tls || root == SYSTEM) {
        let root = utf8_percent_encode(&root, NON_ALPHANUMERIC).to_string();
        parameters.entry(ROOT.to_owned()).or_insert(root);
    }
    let mode = match (requested, parameters.contains_key(ROOT)) {
        (None, false) => PREFER,
        (None, true) => VERIFY_FULL,
        (Some(REQUIRE), true) => VERIFY_CA,
        (Some(mode), _) => mode,
    };
    if parameters.get(ROOT).is_some_and(|root| root == SYSTEM) {
        parameters.remove(ROOT);
    }
    match channel_binding.as_deref() {
        None | Some("disable" | "prefer") => Ok(mode),
        Some("require") if mode == VERIFY_FULL => Ok(mode),
        Some("require") => Err(
            "channel_binding=require is set, but the node does not support channel binding. Set \
            sslmode=verify-full to verify the server's identity by its certificate instead"
                .to_owned(),
        ),
        Some(_) => Err("channel_binding has to be one of: disable, prefer, require".to_owned()),
    }
}

fn named(name: &str) -> Result<SslMode, String> {
    let entry = MODES.into_iter().find(|mode| name.replace('_', "-") == mode.0 || name == mode.1);
    entry.ok_or_else(|| {
        "sslmode has to be one of: disable, prefer, require, verify-ca, verify-full".to_owned()
    })
}
