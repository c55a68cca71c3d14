//! Ways to nodes that have a name, so that nobody types addresses and keys: `callboard context`.
//!
//! They lie in one file of the user's, which only the user may read, because it has their tokens.

use std::{
    collections::BTreeMap,
    env, fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use clap::{ArgMatches, parser::ValueSource};
use serde::{Deserialize, Serialize};

use crate::{args::Global, failure::Failure, output::Format, security::Saved};

/// Largest file that is read: some thousand contexts.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What the file holds.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Contexts {
    /// The one in use; empty for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) current: String,
    /// All by name.
    #[serde(default)]
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// A way to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Context {
    /// As `--server` takes it.
    pub(crate) server: String,
    /// The system that is meant if none is named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) system: Option<String>,
    /// Whom to trust, and who calls.
    #[serde(flatten)]
    pub(crate) security: Saved,
}

// === impl Contexts ===

impl Contexts {
    /// Reads the user's file. Without one there are no contexts.
    pub(crate) fn load() -> Result<Self, Failure> {
        let Some(path) = place() else {
            return Ok(Self::default());
        };
        let wrong = |error: &dyn std::fmt::Display| {
            Failure::usage(format!("the contexts in {} cannot be read: {error}", path.display()))
        };
        match fs::metadata(&path) {
            Ok(file) if file.len() > FILE_BYTES_MAX => return Err(wrong(&"the file is too large")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            _ => {}
        }
        let text = fs::read(&path).map_err(|error| wrong(&error))?;
        let text = callboard_types::text::decode(text).map_err(|error| wrong(&error))?;
        // The parser's whole words would show the line, and with it a token.
        toml::from_str(&text).map_err(|error| wrong(&error.message()))
    }

    /// Writes the user's file: all of it, or nothing.
    pub(crate) fn save(&self) -> Result<(), Failure> {
        let path = place().ok_or_else(|| {
            Failure::usage(
                "there is no place for contexts: neither XDG_CONFIG_HOME nor HOME is set",
            )
        })?;
        let text = toml::to_string(self).map_err(io::Error::other)?;
        let folder = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder)?;
        // Made for the user alone.
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&path).map_err(|error| error.error)?;
        Ok(())
    }

    /// The one with this name.
    pub(crate) fn find(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            Failure::usage(format!("there is no context {name:?}"))
                .advice("see those that there are with `callboard context list`, or make it with `callboard context add`")
        })
    }
}

fn place() -> Option<PathBuf> {
    let folder =
        |name: &str| env::var_os(name).filter(|folder| !folder.is_empty()).map(PathBuf::from);
    let base = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
    Some(base.join("callboard/contexts.toml"))
}

/// True if the user said it, on the command line or in the environment.
fn is_said(matches: &ArgMatches, flag: &str) -> bool {
    matches!(matches.value_source(flag), Some(ValueSource::CommandLine | ValueSource::EnvVariable))
}

/// Fills in what the context in use says and the user did not. Whoever names a node and no context means that node alone:
/// it gets no token that was meant for another one. Whoever names a context means all of it, whatever the environment says.
pub(crate) fn apply(global: &mut Global, matches: &ArgMatches) -> Result<(), Failure> {
    let is_named = !global.context.is_empty();
    if !is_named && is_said(matches, "server") {
        return Ok(());
    }
    let contexts = Contexts::load()?;
    let name = if is_named { &global.context } else { &contexts.current };
    if name.is_empty() {
        return Ok(());
    }
    let context = contexts.find(name)?;
    let is_typed = |flag: &str| matches.value_source(flag) == Some(ValueSource::CommandLine);
    let stays = |flag: &str| if is_named { is_typed(flag) } else { is_said(matches, flag) };
    if !stays("server") {
        global.server.clone_from(&context.server);
    }
    if let Some(system) = context.system.as_ref().filter(|_| !stays("system")) {
        global.system.clone_from(system);
    }
    global.security.fill(&context.security, stays);
    let borrows_token = context.security.shows().is_empty() && global.security.has_token();
    if is_named && borrows_token && !is_typed("token") {
        guard_exported_token(global, is_typed("context"));
    }
    Ok(())
}

/// A context without a key takes `CALLBOARD_TOKEN`, which is how short-lived tokens are used. But a token that is exported
/// beside the address of another node is that node's.
fn guard_exported_token(global: &mut Global, is_context_typed: bool) {
    let exported = env::var("CALLBOARD_SERVER").unwrap_or_default();
    let what = match host_and_port(&exported) {
        "" if is_context_typed => {
            "it is sent CALLBOARD_TOKEN; unset that if it is another cluster's"
        }
        "" => return,
        address if address.eq_ignore_ascii_case(host_and_port(&global.server)) => return,
        _ => {
            global.security.drop_token();
            "CALLBOARD_TOKEN is not sent: CALLBOARD_SERVER names another node. Unset that, or say --token"
        }
    };
    // The command may still fail, and scripts read its error from stderr as one document.
    if !matches!(global.output, Format::Json | Format::Jsonl) {
        global.talk().warn(&format!("the context {:?} has no key, and {what}", global.context));
    }
}

fn host_and_port(server: &str) -> &str {
    server.split_once("://").map_or(server, |(_, address)| address).trim().trim_end_matches('/')
}
