//! `callboard types diff OLD NEW`: reports the breaking changes that registration would find, before a deployment.

mod source;

use std::path::PathBuf;

use callboard_schema::compat::{self, Level};
use clap::Args;
use serde::Serialize;

use self::source::{Schema, Schemas};
use super::evolution::{self, PolicyArg};
use crate::{
    args::Global,
    failure::{Exit, Failure},
    output::Printable,
};

/// The argument that selects the cluster's registered types instead of a path.
const REGISTERED: &str = "registered";

/// The arguments of `callboard types diff`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard types diff registered proto/\n  \
    callboard types diff released.binpb cart.proto --policy json -o json\n\n\
    The exit code is 6 if the compatibility policy refuses a change.")]
pub(crate) struct DiffArgs {
    /// Old version: a proto file, a directory of proto files, a descriptor set, or the word `registered` for the
    /// version that is registered in the cluster
    old: PathBuf,

    /// New version, in the same forms as OLD
    new: PathBuf,

    /// Additional directory to search for imports, repeatable
    #[arg(short = 'I', long = "include", value_name = "DIR")]
    includes: Vec<PathBuf>,

    /// Compare only this type
    #[arg(long = "type", value_name = "TYPE")]
    actor_type: Option<String>,

    /// Compatibility policy to apply [default: the registered type's policy, otherwise wire]
    #[arg(long, value_enum)]
    policy: Option<PolicyArg>,

    /// Ignore changes to the schema of the actor state. Use this if the new hosts raise the state version and migrate
    /// the old state
    #[arg(long)]
    migrates: bool,
}

#[derive(Serialize)]
struct BreakingChange {
    r#type: String,
    level: &'static str,
    refused: bool,
    subject: String,
    change: String,
}

impl Printable for BreakingChange {
    const KIND: &'static str = "BreakingChange";
    const COLUMNS: &'static [&'static str] = &["TYPE", "LEVEL", "VERDICT", "CHANGE"];

    fn cells(&self) -> Vec<String> {
        let decision = if self.refused { "refused" } else { "admitted" };
        let change = format!("{} {}", self.subject, self.change);
        vec![self.r#type.clone(), self.level.into(), decision.into(), change]
    }

    fn name(&self) -> String {
        self.subject.clone()
    }
}

// === impl DiffArgs ===

impl DiffArgs {
    /// Lists the breaking changes.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (old, new) = match (self.read(&self.old)?, self.read(&self.new)?) {
            (Some(old), Some(new)) => (old, new),
            (None, Some(new)) => (source::registered(global, &new).await?, new),
            (Some(old), None) => {
                let new = source::registered(global, &old).await?;
                (old, new)
            }
            (None, None) => return Err(Failure::usage("OLD and NEW cannot both be `registered`")),
        };
        if old.is_empty() && new.is_empty() {
            let qualifier =
                self.actor_type.map(|name| format!(" named {name}")).unwrap_or_default();
            return Err(Failure::usage(format!(
                "the protos have no service{qualifier} to compare"
            )));
        }
        for name in new.keys().filter(|name| !old.contains_key(*name)) {
            global.reporter().note(&format!("type {name} is new"));
        }
        let changes = old.iter().flat_map(|(name, old)| self.compare(name, old, new.get(name)));
        let changes: Vec<BreakingChange> = changes.collect();
        if changes.is_empty() {
            global.reporter().note("no breaking changes");
        }
        global.printer().list(&changes, false)?;
        let refused = changes.iter().filter(|change| change.refused).count();
        if refused == 0 {
            return Ok(());
        }
        let text = format!("the policy refuses {refused} of the changes");
        Err(Failure::new(Exit::Conflict, "INCOMPATIBLE_TYPE", text).advice(
            "undo the changes; if they affect only the state, raise the state version and pass --migrates",
        ))
    }

    /// Reads the schemas at `path`. Returns `None` for the word `registered`.
    fn read(&self, path: &std::path::Path) -> Result<Option<Schemas>, Failure> {
        if path.as_os_str() == REGISTERED {
            return Ok(None);
        }
        let mut schemas = source::files(path, &self.includes)?;
        schemas.retain(|name, _| self.actor_type.as_ref().is_none_or(|wanted| wanted == name));
        Ok(Some(schemas))
    }

    fn compare(&self, name: &str, old: &Schema, new: Option<&Schema>) -> Vec<BreakingChange> {
        let breaks = match new {
            Some(new) => {
                let mut interface = new.interface.clone();
                // Fill in what proto files lack. They never contain the state version, and a service names its state
                // message only if it has Callboard's option.
                interface.state_version =
                    old.interface.state_version.wrapping_add(self.migrates.into());
                let mut before = old.interface.clone();
                if !new.names_state {
                    interface.state_type.clone_from(&before.state_type);
                } else if !old.names_state {
                    before.state_type.clone_from(&interface.state_type);
                }
                compat::diff((&before, &old.pool), (&interface, &new.pool)).breaks
            }
            None => [compat::BreakingChange {
                level: Level::Removal,
                subject: name.into(),
                change: "is removed".into(),
            }]
            .into(),
        };
        let policy = self.policy.map_or(old.policy, |policy| evolution::policy(policy.into()));
        let changes =
            breaks.into_iter().map(|compat::BreakingChange { level, subject, change }| {
                BreakingChange {
                    r#type: name.to_owned(),
                    level: level.name(),
                    refused: level.is_refused_by(policy),
                    subject,
                    change,
                }
            });
        changes.collect()
    }
}
