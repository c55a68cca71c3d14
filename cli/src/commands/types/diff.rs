//! `callboard types diff OLD NEW`: what registration would say, before a deploy.

mod source;

use std::path::PathBuf;

use callboard_schema::compat::{self, Break, Level};
use clap::Args;
use serde::Serialize;

use self::source::{Schema, Schemas};
use super::evolution::{self, PolicyArg};
use crate::{
    args::Global,
    failure::{Exit, Failure},
    output::Noun,
};

/// Stands for what the cluster has, in place of a path.
const REGISTERED: &str = "registered";

/// What to compare.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard types diff registered proto/\n  \
    callboard types diff released.binpb cart.proto --policy json -o json\n\n\
    The exit code is 6 if the policy refuses a change.")]
pub(crate) struct DiffArgs {
    /// A proto file, a folder of them, a descriptor set, or the word `registered`
    old: PathBuf,

    /// The same, for the new version
    new: PathBuf,

    /// A further folder that imports start from; may be repeated
    #[arg(short = 'I', long = "include", value_name = "DIR")]
    includes: Vec<PathBuf>,

    /// Compare only this type
    #[arg(long = "type", value_name = "TYPE")]
    actor_type: Option<String>,

    /// What is refused [default: the registered type's policy, else wire]
    #[arg(long, value_enum)]
    policy: Option<PolicyArg>,

    /// Leave states out: the new hosts raise the state's version and migrate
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

impl Noun for BreakingChange {
    const KIND: &'static str = "BreakingChange";
    const COLUMNS: &'static [&'static str] = &["TYPE", "LEVEL", "VERDICT", "CHANGE"];

    fn cells(&self) -> Vec<String> {
        let verdict = if self.refused { "refused" } else { "admitted" };
        let change = format!("{} {}", self.subject, self.change);
        vec![self.r#type.clone(), self.level.into(), verdict.into(), change]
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
            (None, None) => return Err(Failure::usage("only one side can be `registered`")),
        };
        if old.is_empty() && new.is_empty() {
            let which = self.actor_type.map(|name| format!(" named {name}")).unwrap_or_default();
            return Err(Failure::usage(format!("the protos have no service{which} to compare")));
        }
        for name in new.keys().filter(|name| !old.contains_key(*name)) {
            global.talk().note(&format!("type {name} is new"));
        }
        let changes = old.iter().flat_map(|(name, old)| self.compare(name, old, new.get(name)));
        let changes: Vec<BreakingChange> = changes.collect();
        if changes.is_empty() {
            global.talk().note("no breaking changes");
        }
        global.printer().list(&changes, false)?;
        let refused = changes.iter().filter(|change| change.refused).count();
        if refused == 0 {
            return Ok(());
        }
        let text = format!("the policy refuses {refused} of the changes");
        Err(Failure::new(Exit::Conflict, "INCOMPATIBLE_TYPE", text).advice(
            "undo them; if they are in the state only, raise its version and give --migrates",
        ))
    }

    /// `None` for what is registered.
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
                // Protos do not say the state's version, and a service without Callboard's option not even its message.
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
            None => {
                [Break { level: Level::Removal, subject: name.into(), change: "is removed".into() }]
                    .into()
            }
        };
        let policy = self.policy.map_or(old.policy, |policy| evolution::policy(policy.into()));
        let changes = breaks.into_iter().map(|Break { level, subject, change }| BreakingChange {
            r#type: name.to_owned(),
            level: level.name(),
            refused: level.is_refused_by(policy),
            subject,
            change,
        });
        changes.collect()
    }
}
