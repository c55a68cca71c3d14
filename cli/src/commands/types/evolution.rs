//! `callboard types policy` and `callboard types prune`, and the requests that they share with `diff` and `rollout`.

use callboard_proto::control::v1::{
    CompatibilityPolicy, Evolution, ListEvolutionsRequest, PruneActorTypeRequest,
    UpdateEvolutionRequest, update_evolution_request::Change,
};
use callboard_types::evolution::Policy;
use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::{args::Global, connection::Connection, failure::Failure, output::Printable};

/// A compatibility policy, which selects the breaking changes to reject.
#[derive(Clone, Copy, ValueEnum)]
pub(super) enum PolicyArg {
    /// Accept every schema change
    None,
    /// Reject changes that make encoded messages decode incorrectly
    Wire,
    /// Like `wire`, but also reject changes to names or the JSON form
    Json,
    /// Like `json`, but also reject removals from the schema
    Strict,
}

impl From<PolicyArg> for CompatibilityPolicy {
    fn from(policy: PolicyArg) -> Self {
        match policy {
            PolicyArg::None => Self::None,
            PolicyArg::Wire => Self::Wire,
            PolicyArg::Json => Self::Json,
            PolicyArg::Strict => Self::Strict,
        }
    }
}

pub(super) fn policy(policy: CompatibilityPolicy) -> Policy {
    match policy {
        CompatibilityPolicy::None => Policy::None,
        CompatibilityPolicy::Wire | CompatibilityPolicy::Unspecified => Policy::Wire,
        CompatibilityPolicy::Json => Policy::Json,
        CompatibilityPolicy::Strict => Policy::Strict,
    }
}

/// The arguments of `callboard types policy`.
#[derive(Args)]
pub(crate) struct PolicyArgs {
    /// Name of the type
    #[arg(value_name = "TYPE")]
    actor_type: String,
    /// New compatibility policy. Omit it to show the current policy
    #[arg(value_enum)]
    policy: Option<PolicyArg>,
}

/// The arguments of `callboard types prune`.
#[derive(Args)]
pub(crate) struct PruneArgs {
    /// Name of the type
    #[arg(value_name = "TYPE")]
    actor_type: String,
}

#[derive(Serialize)]
struct Compatibility {
    r#type: String,
    policy: &'static str,
    removed: Vec<String>,
}

impl From<Evolution> for Compatibility {
    fn from(evolution: Evolution) -> Self {
        Self {
            policy: policy(evolution.policy()).name(),
            r#type: evolution.r#type,
            removed: evolution.removed,
        }
    }
}

impl Printable for Compatibility {
    const KIND: &'static str = "Compatibility";
    const COLUMNS: &'static [&'static str] = &["TYPE", "POLICY", "REMOVED, STILL DESCRIBED"];

    fn cells(&self) -> Vec<String> {
        let removed = if self.removed.is_empty() { "-".into() } else { self.removed.join(", ") };
        vec![self.name(), self.policy.into(), removed]
    }

    fn name(&self) -> String {
        self.r#type.clone()
    }
}

impl PolicyArgs {
    /// Sets the policy if one is given, and shows it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let name = self.actor_type;
        let evolution = match self.policy.map(CompatibilityPolicy::from) {
            Some(policy) => {
                update(&connection, &global.system, name, Change::Policy(policy.into())).await?
            }
            None => get(&connection, &global.system, &name).await?,
        };
        Ok(global.printer().one(&Compatibility::from(evolution))?)
    }
}

impl PruneArgs {
    /// Prunes the type, and shows what is left.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let name = self.actor_type;
        let request = PruneActorTypeRequest { system: global.system.clone(), r#type: name.clone() };
        connection.call(connection.evolution().prune_actor_type(request)).await?;
        let left = get(&connection, &global.system, &name).await?;
        Ok(global.printer().one(&Compatibility::from(left))?)
    }
}

/// Fetches the policy and rollout of the type `name`. If `name` is empty, the result covers every type that has a
/// policy or a rollout.
pub(crate) async fn list(
    connection: &Connection,
    system: &str,
    name: &str,
) -> Result<Vec<Evolution>, Failure> {
    let request = ListEvolutionsRequest { system: system.to_owned(), r#type: name.to_owned() };
    let evolutions =
        connection.call(connection.evolution().list_evolutions(request)).await?.evolutions;
    if evolutions.is_empty() {
        connection.check_system(system).await?;
    }
    Ok(evolutions)
}

/// Fetches the policy and rollout of one type.
pub(crate) async fn get(
    connection: &Connection,
    system: &str,
    name: &str,
) -> Result<Evolution, Failure> {
    let evolution = list(connection, system, name).await?.into_iter().find(|it| it.r#type == name);
    evolution.ok_or_else(|| Failure::usage("the type's name is empty"))
}

/// Applies a change and returns the type's resulting policy and rollout.
pub(crate) async fn update(
    connection: &Connection,
    system: &str,
    name: String,
    change: Change,
) -> Result<Evolution, Failure> {
    let request =
        UpdateEvolutionRequest { system: system.to_owned(), r#type: name, change: Some(change) };
    let answer = connection.call(connection.evolution().update_evolution(request)).await?;
    Ok(answer.evolution.unwrap_or_default())
}
