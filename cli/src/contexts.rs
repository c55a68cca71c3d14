//! Stores and applies contexts: the named connection profiles that `callboard context` manages.
//!
//! All of a user's contexts are in one file. Only that user can read it, because it contains tokens.

use std::{
    collections::BTreeMap,
    env, fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use clap::{ArgMatches, parser::ValueSource};
use serde::{Deserialize, Serialize};

use crate::{args::Global, failure::Failure, output::Format, security::SavedSecurity};

/// The maximum file size, enough for a few thousand contexts.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The contents of the contexts file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Contexts {
    /// The name of the current context. Empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) current: String,
    /// All contexts, by name.
    #[serde(default)]
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// A connection profile.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Context {
    /// The node's address, in the format of `--server`.
    pub(crate) server: String,
    /// The default for `--system`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) system: Option<String>,
    /// The TLS settings and credentials.
    #[serde(flatten)]
    pub(crate) security: SavedSecurity,
}

// === impl Contexts ===

impl Contexts {
    /// Reads the user's contexts file. Returns no contexts if the file does not exist.
    pub(crate) fn load() -> Result<Self, Failure> {
        let Some(path) = file_path() else {
            return Ok(Self::default());
        };
        let wrong = |error: &dyn std::fmt::Display| {
            Failure::usage(format!("cannot read the contexts in {}: {error}", path.display()))
        };
        match fs::metadata(&path) {
            Ok(file) if file.len() > FILE_BYTES_MAX => return Err(wrong(&"the file is too large")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            _ => {}
        }
        let text = fs::read(&path).map_err(|error| wrong(&error))?;
        let text = callboard_types::text::decode(text).map_err(|error| wrong(&error))?;
        // Use only the message: the full parser error quotes the line, which may contain a token.
        toml::from_str(&text).map_err(|error| wrong(&error.message()))
    }

    /// Writes the user's contexts file atomically.
    pub(crate) fn save(&self) -> Result<(), Failure> {
        let path = file_path().ok_or_else(|| {
            Failure::usage("cannot save contexts: neither XDG_CONFIG_HOME nor HOME is set")
        })?;
        let text = toml::to_string(self).map_err(io::Error::other)?;
        let folder = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder)?;
        // A temporary file is created readable only by its owner.
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&path).map_err(|error| error.error)?;
        Ok(())
    }

    /// Returns the context with this name, or a usage error.
    pub(crate) fn find(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            Failure::usage(format!("context {name:?} not found"))
                .advice("list contexts with `callboard context list`, or create this one with `callboard context add`")
        })
    }
}

fn file_path() -> Option<PathBuf> {
    let folder =
        |name: &str| env::var_os(name).filter(|folder| !folder.is_empty()).map(PathBuf::from);
    let base = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
    Some(base.join("callboard/contexts.toml"))
}

/// Returns true if the user set the flag on the command line or in the environment.
fn is_set(matches: &ArgMatches, flag: &str) -> bool {
    matches!(matches.value_source(flag), Some(ValueSource::CommandLine | ValueSource::EnvVariable))
}

/// Applies the selected context: its settings fill in the global flags that the user did not set.
///
/// If the user sets a server but no context, no context is applied, so the server never receives a token meant for
/// another node. If the user names a context, the context's settings take precedence over environment variables.
pub(crate) fn apply(global: &mut Global, matches: &ArgMatches) -> Result<(), Failure> {
    let is_named = !global.context.is_empty();
    if !is_named && is_set(matches, "server") {
        return Ok(());
    }
    let contexts = Contexts::load()?;
    let name = if is_named { &global.context } else { &contexts.current };
    if name.is_empty() {
        return Ok(());
    }
    let context = contexts.find(name)?;
    let is_on_command_line =
        |flag: &str| matches.value_source(flag) == Some(ValueSource::CommandLine);
    let keeps_user_value =
        |flag: &str| if is_named { is_on_command_line(flag) } else { is_set(matches, flag) };
    if !keeps_user_value("server") {
        global.server.clone_from(&context.server);
    }
    if let Some(system) = context.system.as_ref().filter(|_| !keeps_user_value("system")) {
        global.system.clone_from(system);
    }
    global.security.fill(&context.security, keeps_user_value);
    let borrows_token =
        context.security.credential_kinds().is_empty() && global.security.has_token();
    if is_named && borrows_token && !is_on_command_line("token") {
        guard_exported_token(global, is_on_command_line("context"));
    }
    Ok(())
}

/// Guards against sending `CALLBOARD_TOKEN` to the wrong node, by dropping the token or printing a warning.
///
/// A context without credentials falls back to `CALLBOARD_TOKEN`, so that the context can be used with short-lived
/// tokens. But if `CALLBOARD_SERVER` names a different node than the context does, the token is assumed to be for that
/// other node.
fn guard_exported_token(global: &mut Global, is_context_typed: bool) {
    let exported = env::var("CALLBOARD_SERVER").unwrap_or_default();
    let explanation = match host_and_port(&exported) {
        "" if is_context_typed => {
            "CALLBOARD_TOKEN is sent instead; unset the variable if the token belongs to another cluster"
        }
        "" => return,
        address if address.eq_ignore_ascii_case(host_and_port(&global.server)) => return,
        _ => {
            global.security.drop_token();
            "CALLBOARD_TOKEN is not sent because CALLBOARD_SERVER points to another node; unset \
                 CALLBOARD_SERVER, or pass --token"
        }
    };
    // With JSON output, scripts parse stderr as one error document if the command fails, so print no warning.
    if !matches!(global.output, Format::Json | Format::Jsonl) {
        global.reporter().warn(&format!(
            "the context {:?} has no key to authenticate with, and \
            {explanation}",
            global.context
        ));
    }
}

fn host_and_port(server: &str) -> &str {
    server.split_once("://").map_or(server, |(_, address)| address).trim().trim_end_matches('/')
}
