//! Parses the URL of a shared database. Users may list several hosts and leave the password unencoded. The drivers
//! support neither, so this module builds a normalised URL for each host.

mod tls;

use std::{collections::BTreeMap, fmt};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::scratch::ScratchName;
use tls::SslMode;

/// The maximum number of hosts in a URL.
const HOSTS_MAX: usize = 32;
/// Parameters whose value is a file path.
const FILES: [&str; 3] = ["sslrootcert", "sslcert", "sslkey"];

/// The wire protocol of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Postgres,
    MySql,
}

impl Family {
    pub(crate) fn of(url: &str) -> Option<Self> {
        let (scheme, _) = trim_quotes(url).split_once("://")?;
        // JDBC adds a prefix to the scheme, and SQLAlchemy adds a suffix.
        match scheme.to_ascii_lowercase().trim_start_matches("jdbc:").split('+').next()? {
            "postgres" | "postgresql" => Some(Self::Postgres),
            "mysql" | "mariadb" => Some(Self::MySql),
            _ => None,
        }
    }
}

/// URL parameters that configure the store and are not passed to the driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Modes {
    /// `pool_mode=transaction`: each transaction may run in a different server session.
    pub(crate) pooled: bool,
    /// `isolation=serializable`.
    pub(crate) serializable: bool,
    /// `storage_syncs=true`: the storage makes commits durable even if the server does not sync its disk.
    pub(crate) storage_syncs: bool,
    /// The only schema that PostgreSQL sessions may use. No URL parameter sets it.
    pub(crate) scratch: Option<ScratchName>,
}

/// A parsed database URL. Its parts stay percent-encoded.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) family: Family,
    /// The hosts, each with its port if one was given. Never empty.
    pub(crate) hosts: Vec<String>,
    pub(crate) modes: Modes,
    /// `user:password@`, `user@`, or empty.
    login: String,
    database: String,
    ssl_mode: SslMode,
    for_driver: BTreeMap<String, String>,
}

impl Address {
    /// Parses a URL. Error messages never include text that could be part of the password.
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        Self::parse_with(url, &|name| std::env::var(name).ok())
    }

    /// Parses a URL, reading libpq's environment variables through `env`.
    fn parse_with(url: &str, env: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        let family = Family::of(url).ok_or("the URL must start with postgres:// or mysql://")?;
        let parts = Parts::of(url).ok_or(
            "the URL is not of the form user:password@host:port,host:port/database?name=value",
        )?;
        if parts.database.contains('=') {
            return Err(
                "the URL's parameters must follow the database's name as ?name=value&name=value"
                    .into(),
            );
        }
        let mut parameters = parts.parameters();
        let mut take =
            |name: &str, or: &str| parameters.remove(name).unwrap_or_else(|| encoded(or));
        let login = match (take("user", parts.user), take("password", parts.password.unwrap_or("")))
        {
            (user, password) if !password.is_empty() => format!("{user}:{password}@"),
            (user, _) if !user.is_empty() => format!("{user}@"),
            _ => String::new(),
        };
        let database = take("dbname", parts.database);
        if family == Family::MySql && database.is_empty() {
            return Err("the URL names no database: add /NAME after the host".into());
        }
        let hosts = hosts(parts.hosts, &mut parameters)?;
        let modes = modes(family, &mut parameters)?;
        let ssl_mode = tls::ssl_mode(family, &mut parameters, env)?;
        let for_driver = for_driver(family, parameters, ssl_mode == tls::PREFER)?;
        Ok(Self { family, hosts, modes, login, database, ssl_mode, for_driver })
    }

    /// Returns the address of a scratch schema on the same server.
    ///
    /// The search path is set at login or for one transaction, and never with a plain SET. A pooler could pass that setting
    /// on to another client, and run our next statement in a session that sees the real tables.
    pub(super) fn in_scratch(mut self, name: ScratchName) -> Self {
        if self.family == Family::MySql {
            self.database = name.to_string();
            return self;
        }
        self.modes.scratch = Some(name);
        if !self.modes.pooled {
            self.for_driver.insert("options[search_path]".into(), name.to_string());
        }
        self
    }

    /// Returns the driver's URL for one host. `plain` disables TLS.
    pub(crate) fn url(&self, host: usize, plain: bool) -> String {
        let mode = if plain { tls::DISABLE } else { self.ssl_mode };
        let (scheme, mode, root) = match self.family {
            Family::Postgres => ("postgres", mode.0, "sslrootcert"),
            Family::MySql => ("mysql", mode.1, "sslca"),
        };
        let Self { login, hosts, database, .. } = self;
        let mut url = format!("{scheme}://{login}{}/{database}?sslmode={mode}", hosts[host]);
        for (name, value) in &self.for_driver {
            url.extend(["&", if name == FILES[0] { root } else { name }, "=", value]);
        }
        url
    }

    /// Returns true if a connection may fall back to plain text when TLS fails, as in libpq.
    pub(crate) fn may_be_plain(&self) -> bool {
        self.ssl_mode == tls::PREFER
    }

    /// Returns the parameters that name files, each with its path.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, String)> {
        FILES.into_iter().filter_map(|name| Some((name, decoded(self.for_driver.get(name)?))))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = if self.database.is_empty() { "named after the user" } else { &self.database };
        write!(f, "the database {} at {}", decoded(name), decoded(&self.hosts.join(",")))
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns a store URL that is safe to display. Redacts the password, and removes the parameters because they can
/// contain one.
#[must_use]
pub fn without_password(url: &str) -> String {
    let Some(Parts { scheme, user, password, hosts, database, query }) = Parts::of(url) else {
        // If the text is not a valid URL, the password could be anywhere in it.
        let is_directory = url.starts_with("sqlite:") || !url.contains(['@', '=', ':']);
        return if is_directory { url } else { "redacted" }.to_owned();
    };
    let login = match (user, password) {
        ("", None) => String::new(),
        (_, None) => format!("{user}@"),
        (_, Some(_)) => format!("{user}:redacted@"),
    };
    // Some URL formats put parameters after semicolons.
    let name = database.split([';', '&', '=']).next().unwrap_or_default();
    let suffix = if query.is_empty() && name == database { "" } else { "?..." };
    format!("{scheme}://{login}{hosts}/{name}{suffix}")
}

/// The unprocessed parts of a URL.
struct Parts<'a> {
    scheme: &'a str,
    user: &'a str,
    password: Option<&'a str>,
    hosts: &'a str,
    database: &'a str,
    query: &'a str,
}

type QueryParameters = BTreeMap<String, String>;

impl<'a> Parts<'a> {
    /// Splits a URL. The password may itself contain `@` or any other character. The login therefore ends at the first
    /// `@` that is followed by valid hosts, a valid database name and valid parameters.
    fn of(url: &'a str) -> Option<Self> {
        let (scheme, rest) = trim_quotes(url).split_once("://")?;
        let cuts = rest.match_indices('@').map(|(at, _)| (&rest[..at], &rest[at + 1..]));
        [("", rest)].into_iter().chain(cuts).find_map(|(login, place)| {
            let (place, query) = place.split_once('?').unwrap_or((place, ""));
            let (hosts, database) = place.split_once('/').unwrap_or((place, ""));
            let (user, password) =
                login.split_once(':').map_or((login, None), |(user, word)| (user, Some(word)));
            let hides_host = |part: &str| {
                part.split_once('@').is_some_and(|(_, behind)| behind.contains(['/', ':']))
            };
            let is_parameter = |pair: &str| {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                let is_free = name == "password" || name.starts_with("ssl");
                !name.contains('@') && (is_free || !hides_host(value))
            };
            let makes_sense = hosts.split(',').all(is_host)
                && !hides_host(database)
                && query.split('&').all(is_parameter);
            makes_sense.then_some(Self { scheme, user, password, hosts, database, query })
        })
    }

    /// Returns the query parameters, with their names normalised to libpq's.
    fn parameters(&self) -> QueryParameters {
        // JDBC and SQLAlchemy read `+` as a space, but libpq and MySQL's clients do not. The scheme shows which kind of
        // URL this is: JDBC's contains `:`, and SQLAlchemy's contains `+`.
        let is_form_encoded = self.scheme.contains([':', '+']);
        let pairs = self.query.split('&').filter(|pair| !pair.is_empty());
        let parse_pair = |pair: &str| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = match decoded(name).to_ascii_lowercase() {
                name if name.starts_with("ssl") => name.replace(['-', '_'], ""),
                name => name,
            };
            let name = if name == "sslca" { FILES[0].to_owned() } else { name };
            let value = match name.as_str() {
                _ if is_form_encoded => value.replace('+', " "),
                // No valid option has a plus sign in these positions, so it must mean a space.
                "options" => value.replace("-c+", "-c ").replace("+-", " -"),
                _ => value.to_owned(),
            };
            (name, encoded(&value))
        };
        pairs.map(parse_pair).collect()
    }
}

/// Strips the whitespace, quotes and byte order mark that editors and environment files can leave around a value.
fn trim_quotes(url: &str) -> &str {
    url.trim().trim_matches(['"', '\'', '\u{feff}'])
}

fn is_host(host: &str) -> bool {
    let (name, port) = split_port(host.trim());
    let marks = if name.starts_with('[') { "[]:.%" } else { ".-_%" };
    name.chars().all(|one| one.is_alphanumeric() || marks.contains(one))
        && (port.parse::<u16>().is_ok() || name == host.trim())
}

fn split_port(host: &str) -> (&str, &str) {
    host.rsplit_once(':').filter(|_| !host.ends_with(']')).unwrap_or((host, ""))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Percent-encodes text without encoding existing escapes twice.
fn encoded(text: &str) -> String {
    percent_encode(&percent_decode_str(text).collect::<Vec<u8>>(), NON_ALPHANUMERIC).to_string()
}

/// Returns the hosts of the URL. The `host` and `port` parameters override those before the database name.
fn hosts(written: &str, parameters: &mut QueryParameters) -> Result<Vec<String>, String> {
    let (names, ports): (Vec<_>, Vec<_>) =
        written.split(',').map(str::trim).map(split_port).unzip();
    let mut list =
        |name, or: Vec<&str>| parameters.remove(name).map_or(or.join(","), |all| decoded(&all));
    let names = list("host", names);
    let ports = list("port", ports);
    let host = |(name, port): (&str, &str)| {
        let name = match name {
            "" if !port.is_empty() => "localhost".to_owned(),
            socket if socket.starts_with('/') => encoded(socket),
            ipv6 if ipv6.contains(':') && !ipv6.starts_with('[') => format!("[{ipv6}]"),
            name => name.to_owned(),
        };
        if port.is_empty() { name } else { format!("{name}:{port}") }
    };
    let hosts: Vec<String> = names.split(',').zip(ports.split(',').cycle()).map(host).collect();
    match hosts.len() {
        count if count > HOSTS_MAX => {
            Err(format!("the URL has {count} hosts; the maximum is {HOSTS_MAX}"))
        }
        2.. if hosts.iter().any(String::is_empty) => {
            Err("the URL's host list has an empty entry; remove the extra comma".into())
        }
        _ => Ok(hosts),
    }
}

fn modes(family: Family, parameters: &mut QueryParameters) -> Result<Modes, String> {
    // Returns the index of the parameter's value in `values`, or 0 if the parameter is absent.
    let mut choose = |name: &str, values: &[&str]| {
        let Some(value) = parameters.remove(name) else { return Ok(0) };
        let value = decoded(&value).to_ascii_lowercase().replace([' ', '+', '_'], "-");
        let position = values.iter().position(|known| *known == value);
        position.ok_or_else(|| format!("{name} has to be one of: {}", values.join(", ")))
    };
    // The value is validated but ignored, because the store can only use a host that accepts writes.
    choose("target_session_attrs", &["read-write", "primary", "any"])?;
    let choices = if family == Family::Postgres { 2 } else { 1 };
    Ok(Modes {
        pooled: choose("pool_mode", &["session", "transaction"][..choices])? == 1,
        serializable: choose("isolation", &["read-committed", "serializable"][..choices])? == 1,
        storage_syncs: choose("storage_syncs", &["false", "true"])? == 1,
        scratch: None,
    })
}

/// Returns the parameters to pass to the driver. Unknown parameters are removed, because the driver would log their
/// values.
fn for_driver(
    family: Family,
    mut parameters: QueryParameters,
    may_be_plain: bool,
) -> Result<QueryParameters, String> {
    let supported: &[&str] = match family {
        Family::Postgres => &["hostaddr", "application_name", "options"],
        Family::MySql => &["socket", "charset", "collation"],
    };
    let is_known = |name: &str| {
        FILES.contains(&name) || supported.contains(&name.split('[').next().unwrap_or_default())
    };
    for (name, value) in parameters.extract_if(.., |name, _| !is_known(name)) {
        // Reject an unknown parameter that seems to request TLS, if ignoring it could leave the connection unencrypted.
        // Other clients have many such parameters.
        let is_about_tls =
            ["ssl", "tls", "channel_binding", "gssencmode"].iter().any(|word| name.contains(word))
                || value.contains("sslmode");
        let is_optional = ["0", "false", "disable", "prefer"].contains(&value.as_str());
        if is_about_tls && (family == Family::MySql || may_be_plain) && !is_optional {
            let files = FILES.join(", ");
            return Err(format!(
                "the parameter {name} is not supported; configure TLS with sslmode, {files}"
            ));
        }
        let advice = match name.as_str() {
            "schema" | "currentschema" => {
                ": Callboard keeps its tables in the first schema of the database role's search_path"
            }
            "pgbouncer" => ": a pooler in transaction mode needs pool_mode=transaction",
            _ => "",
        };
        // Do not log the name of a parameter that has no value. It may be the rest of a password that contains `&`.
        let name = if value.is_empty() { "redacted" } else { &name };
        tracing::warn!(name, "ignoring an unknown parameter of store.url{advice}");
    }
    Ok(parameters)
}

#[cfg(test)]
mod tests;
