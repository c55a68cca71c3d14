//! The output of the commands that change a cluster.

use serde::Serialize;

use crate::{
    args::Global,
    failure::Failure,
    output::{Format, Printable},
};

/// The result of a change. Fields that do not apply to its action are omitted.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Change {
    /// The name of the subcommand.
    pub(super) action: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) node_id: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) shards_owned: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) shards_moving: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) log_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) term: Option<u64>,
}

impl Change {
    pub(super) fn of_node(action: &'static str, node: u64) -> Self {
        Self { action, node_id: Some(node), ..Self::default() }
    }
}

impl Printable for Change {
    const KIND: &'static str = "ClusterChange";
    const COLUMNS: &'static [&'static str] = &["ACTION"];

    fn cells(&self) -> Vec<String> {
        vec![self.action.to_owned()]
    }

    fn name(&self) -> String {
        self.node_id.map(|node| node.to_string()).unwrap_or_default()
    }

    fn names(&self) -> Vec<String> {
        self.node_id.iter().map(ToString::to_string).collect()
    }
}

/// Prints the result of a command. With table output, the command's message on stderr has already said it all.
pub(in crate::commands) fn print(global: &Global, result: &impl Printable) -> Result<(), Failure> {
    if global.output != Format::Table {
        global.printer().one(result)?;
    }
    Ok(())
}
