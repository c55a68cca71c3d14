//! `callboard context …`.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::{
    args::Global,
    contexts::{Context, Contexts},
    failure::{Exit, Failure},
    output::{self, Confirmation, Printable},
};

/// The subcommands of `callboard context`.
#[derive(Subcommand)]
pub(crate) enum ContextCommand {
    /// Save the values of --server, --ca, --token and --system as a named context
    #[command(
        after_help = "Values from environment variables are saved too. An existing context with the same name is \
             replaced.\nIf there is no current context, the new one becomes current.\n\nExamples:\n  callboard \
             context add shop --server https://shop.example:7070 --ca certs/ca.pem\n  CALLBOARD_TOKEN=$(cat \
             web.key) callboard context add web --server https://shop.example:7070"
    )]
    Add(NameArgs),
    /// Set the current context, which commands use when no server is given
    Use(NameArgs),
    /// List the contexts by name
    List,
    /// Delete a context
    Delete(NameArgs),
}

/// The argument that selects a context.
#[derive(Args)]
pub(crate) struct NameArgs {
    /// Name of the context
    #[arg(value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
}

/// A context in its output form, which never includes the token.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ContextOutput {
    name: String,
    current: bool,
    server: String,
    system: String,
    ca: String,
    /// The kinds of credentials stored: `token`, `certificate`, both or neither.
    shows: Vec<&'static str>,
}

impl ContextOutput {
    fn new(name: &str, context: &Context, current: &str) -> Self {
        Self {
            name: name.to_owned(),
            current: name == current,
            server: context.server.clone(),
            system: context.system.clone().unwrap_or_else(|| "default".to_owned()),
            ca: context.security.ca.clone().unwrap_or_default(),
            shows: context.security.credential_kinds(),
        }
    }
}

impl Printable for ContextOutput {
    const KIND: &'static str = "Context";
    const COLUMNS: &'static [&'static str] = &["NAME", "CURRENT", "SERVER", "SYSTEM", "SHOWS"];

    fn cells(&self) -> Vec<String> {
        let current = if self.current { "*" } else { "" };
        let shows = self.shows.join(", ");
        vec![self.name(), current.to_owned(), self.server.clone(), self.system.clone(), shows]
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let rows = [("name", &self.name), ("server", &self.server), ("system", &self.system)];
        output::pairs(out, rows.map(|(label, text)| (label.to_owned(), text.clone())))
    }
}

// === impl ContextCommand ===

impl ContextCommand {
    /// Runs the subcommand.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let mut contexts = Contexts::load()?;
        match self {
            Self::List => {
                let rows = contexts.contexts.iter();
                let rows = rows
                    .map(|(name, context)| ContextOutput::new(name, context, &contexts.current));
                return Ok(global.printer().list(&rows.collect::<Vec<_>>(), false)?);
            }
            Self::Add(NameArgs { name }) => {
                // Reject invalid connection settings now, instead of at every later use.
                global.security.route(&global.server)?;
                let system = (global.system != "default").then(|| global.system.clone());
                let server = global.server.clone();
                let security = global.security.saved()?;
                contexts.contexts.insert(name.clone(), Context { server, system, security });
                if contexts.current.is_empty() {
                    contexts.current.clone_from(&name);
                }
                contexts.save()?;
                let output = ContextOutput::new(&name, contexts.find(&name)?, &contexts.current);
                global.printer().one(&output)?;
            }
            Self::Use(NameArgs { name }) => {
                if !contexts.contexts.contains_key(&name) {
                    return Err(unknown(&name));
                }
                contexts.current.clone_from(&name);
                contexts.save()?;
                global.reporter().note(&format!("the current context is {name}"));
                global.confirm(&Confirmation::new("selected", "context", &name))?;
            }
            Self::Delete(NameArgs { name }) => {
                if contexts.contexts.remove(&name).is_none() {
                    return Err(unknown(&name));
                }
                if contexts.current == name {
                    contexts.current.clear();
                }
                contexts.save()?;
                global.reporter().note(&format!("deleted context {name}"));
                global.confirm(&Confirmation::new("deleted", "context", &name))?;
            }
        }
        Ok(())
    }
}

fn unknown(name: &str) -> Failure {
    Failure::new(Exit::NotFound, "UNKNOWN_CONTEXT", format!("context {name:?} not found"))
        .advice("list contexts with `callboard context list`, or create this one with `callboard context add`")
}
