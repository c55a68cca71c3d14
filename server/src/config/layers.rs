//! Merges the settings from defaults, the configuration file, the environment and flags.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
};

use toml::{Table, Value};

use super::{Config, env_file, otel_env, secret};

/// The prefix of environment variables that hold settings.
pub const ENV_PREFIX: &str = "CALLBOARD__";

/// The layer that a setting comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The built-in default.
    Default,
    /// A configuration file.
    File(PathBuf),
    /// An environment variable.
    Env(String),
    /// A flag.
    Flag,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Env(name) => write!(f, "environment {name}"),
            Self::Flag => f.write_str("flag"),
        }
    }
}

/// Settings with the origin of each.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The settings.
    pub config: Config,
    /// The origin of each setting, by key such as `listen.gateway`.
    pub origins: BTreeMap<String, Origin>,
    /// Warnings about ignored variables and about values that may not work as intended.
    pub warnings: Vec<String>,
}

/// An error in the settings.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration file cannot be read.
    #[error("failed to read the configuration file {path}: {error}")]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The cause.
        error: String,
    },
    /// The file, the environment or a flag names an unknown setting.
    #[error("{origin}: unknown setting {key}{hint}")]
    Unknown {
        /// The layer that names the unknown setting.
        origin: Origin,
        /// The unknown key.
        key: String,
        /// A suggestion such as "; did you mean ...?", or an empty string.
        hint: String,
    },
    /// A value is not valid for its setting.
    #[error("invalid configuration: {0}")]
    Invalid(String),
}

/// Merges and validates the layers. `env` is the process environment, and `flags` are the (key, value) pairs from the
/// command line.
///
/// # Errors
/// Returns the first error, with the layer that caused it.
pub fn load(
    file: Option<&Path>,
    env: impl IntoIterator<Item = (String, String)>,
    flags: &[(&str, String)],
) -> Result<Loaded, Error> {
    let defaults =
        Table::try_from(Config::default()).map_err(|error| Error::Invalid(error.to_string()))?;
    let mut layers =
        Layers { values: flatten(&defaults), origins: BTreeMap::new(), warnings: Vec::new() };
    layers.origins = layers.values.keys().map(|key| (key.clone(), Origin::Default)).collect();
    if let Some(path) = file {
        let wrong = |error: String| Error::File { path: path.to_owned(), error };
        let bytes = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;
        let text = callboard_types::text::decode(bytes).map_err(wrong)?;
        // Do not use the parser's full message. It quotes the line, which may contain a secret.
        let unread = |error: toml::de::Error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            wrong(format!("line {}: {}", before.matches('\n').count() + 1, error.message()))
        };
        let table: Table = text.parse().map_err(unread)?;
        for (key, value) in flatten(&table) {
            if [
                "cluster.secret",
                "cluster.join_token",
                "access.admin_key",
                "store.encryption_keys",
                "otlp.headers",
                "otlp.traces_headers",
                "otlp.metrics_headers",
            ]
            .contains(&key.as_str())
            {
                let subject = format!("a configuration file that contains {key}");
                secret::check_private(path, &subject)?;
            }
            layers.set(&key, value, Origin::File(path.to_owned()))?;
        }
    }
    let env: Vec<_> =
        env.into_iter().map(|(name, value)| (env_file::trim(&name).to_owned(), value)).collect();
    for (name, value) in env.iter().cloned() {
        // Reject a typo such as `CALLBOARD_ACCESS__REQUIRED`, which would silently leave the node without
        // authentication.
        if !name.starts_with(ENV_PREFIX)
            && let Some((section, _)) =
                name.strip_prefix("CALLBOARD_").and_then(|rest| rest.split_once("__"))
        {
            let hint = format!("; put two underscores before {section} as well");
            return Err(Error::Unknown { origin: Origin::Env(name.clone()), key: name, hint });
        }
        if let Some(key) = single_underscores(&name, layers.values.keys()) {
            let right = format!("{ENV_PREFIX}{}", key.to_uppercase().replace('.', "__"));
            let hint = format!("; write {right}");
            return Err(Error::Unknown { origin: Origin::Env(name.clone()), key: name, hint });
        }
        if let Some(key) = name.strip_prefix(ENV_PREFIX) {
            let key = key.to_lowercase().replace("__", ".");
            layers.set_text(&key, &value, Origin::Env(name.clone()))?;
        }
    }
    for (key, value) in flags {
        layers.set_text(key, value, Origin::Flag)?;
    }
    let is_set = |key: &str| layers.origins[key] != Origin::Default;
    let otel = otel_env::read(&env, &layers.config()?.otlp, &is_set);
    for (key, variable, value) in otel.settings {
        layers.set(key, value, Origin::Env(variable))?;
    }
    layers.warnings.extend(otel.warnings);
    layers.finish()
}

/// Returns the `access` setting that a misspelt variable such as `CALLBOARD_ACCESS_REQUIRED` was meant to set. Ignoring
/// such a variable would leave the node without authentication.
fn single_underscores<'a>(
    name: &str,
    mut keys: impl Iterator<Item = &'a String>,
) -> Option<&'a String> {
    let suffix = name.strip_prefix("CALLBOARD_")?.to_lowercase();
    keys.find(|key| key.starts_with("access.") && key.replace('.', "_") == suffix)
}

struct Layers {
    values: BTreeMap<String, Value>,
    origins: BTreeMap<String, Origin>,
    warnings: Vec<String>,
}

impl Layers {
    fn set(&mut self, key: &str, value: Value, origin: Origin) -> Result<(), Error> {
        let Some(known) = self.values.get_mut(key) else {
            let hint = nearest(key, self.values.keys())
                .map(|name| format!("; did you mean {name}?"))
                .unwrap_or_default();
            return Err(Error::Unknown { origin, key: key.to_owned(), hint });
        };
        *known = value;
        self.origins.insert(key.to_owned(), origin);
        Ok(())
    }

    /// Sets a value that was given as text. The text is parsed as the type of the setting's default.
    fn set_text(&mut self, key: &str, raw: &str, origin: Origin) -> Result<(), Error> {
        let invalid = |why: String| Error::Invalid(format!("{origin}: {why}"));
        let env_file::Cleaned { text, warning } = env_file::setting(key, raw).map_err(invalid)?;
        self.warnings.extend(warning.map(|warning| format!("{origin}: {warning}")));
        // It is safe to quote the value in this error. Secret settings accept any text, so a secret never appears in
        // this error.
        let wrong = |why: &str| match text {
            "" => {
                invalid(format!("{key} is empty; give it a value, or remove the setting ({why})"))
            }
            _ => invalid(format!("{key} cannot be {text:?}: {why}")),
        };
        let value = match self.values.get(key) {
            None => return self.set(key, text.into(), origin),
            Some(Value::Integer(_)) => {
                Value::Integer(text.parse().map_err(|_| wrong("it must be a number"))?)
            }
            Some(Value::Array(_)) => {
                list(text).ok_or_else(|| wrong("it must be a,b,c or [\"a\", \"b\"]"))?
            }
            Some(Value::Boolean(_)) => {
                env_file::boolean(text).ok_or_else(|| wrong("it must be true or false"))?.into()
            }
            Some(_) if key == "log.format" => text.to_ascii_lowercase().into(),
            Some(_) => text.into(),
        };
        self.set(key, value, origin)
    }

    /// Builds the settings from the layers applied so far. An invalid value is reported with its origin.
    fn config(&self) -> Result<Config, Error> {
        for (key, value) in
            self.values.iter().filter(|(key, _)| self.origins[*key] != Origin::Default)
        {
            parse([(key, value)]).map_err(|error| {
                let problem = if value.as_str() == Some("") { "is empty" } else { "is invalid" };
                Error::Invalid(format!(
                    "{}: {key} {problem}: {}",
                    self.origins[key],
                    error.message()
                ))
            })?;
        }
        parse(&self.values).map_err(|error| Error::Invalid(error.to_string()))
    }

    fn finish(self) -> Result<Loaded, Error> {
        let config = self.config()?;
        config.check()?;
        Ok(Loaded { config, origins: self.origins, warnings: self.warnings })
    }
}

/// Builds the settings from key-value pairs. Missing keys get their defaults.
fn parse<'a>(
    values: impl IntoIterator<Item = (&'a String, &'a Value)>,
) -> Result<Config, toml::de::Error> {
    let mut table = Table::new();
    for (key, value) in values {
        let (section, name) = key.split_once('.').expect("every setting is in a section");
        let section = table
            .entry(section)
            .or_insert_with(|| Value::Table(Table::new()))
            .as_table_mut()
            .expect("sections are tables");
        section.insert(name.to_owned(), value.clone());
    }
    table.try_into()
}

/// Parses a list in TOML syntax or as comma-separated items.
fn list(text: &str) -> Option<Value> {
    if text.trim_start().starts_with('[') {
        let table: Table = format!("list = {text}").parse().ok()?;
        return table.get("list").filter(|value| value.is_array()).cloned();
    }
    let items = text.split(',').map(env_file::clean).filter(|item| !item.is_empty());
    Some(Value::Array(items.map(|item| Value::String(item.to_owned())).collect()))
}

fn flatten(table: &Table) -> BTreeMap<String, Value> {
    let mut flat = BTreeMap::new();
    for (section, value) in table {
        match value.as_table() {
            Some(fields) => {
                for (name, value) in fields {
                    flat.insert(format!("{section}.{name}"), value.clone());
                }
            }
            None => drop(flat.insert(section.clone(), value.clone())),
        }
    }
    flat
}

/// Returns the name with the smallest edit distance to `key`, if it is close enough to be a likely typo.
fn nearest<'a>(key: &str, names: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let distance = |name: &&String| edit_distance(key, name);
    names.min_by_key(distance).filter(|name| edit_distance(key, name) <= key.len() / 3)
}

/// Returns the Levenshtein distance between two short names.
fn edit_distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut corner = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let above = row[j + 1];
            row[j + 1] = (above + 1).min(row[j] + 1).min(corner + usize::from(x != *y));
            corner = above;
        }
    }
    row[b.len()]
}
