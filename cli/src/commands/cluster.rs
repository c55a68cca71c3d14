//! `callboard cluster …`.

pub(super) mod change;
mod health;
mod join;
mod leader;
mod log;
mod maintenance;
mod node;
mod node_ref;
pub(super) mod recover;
mod status;
mod token;
mod watch;

use std::process::ExitCode;

use clap::Subcommand;

use crate::{args::Global, commands::client, failure::Failure};

/// The subcommands of `callboard cluster`.
#[derive(Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the connected node's health report, and the nodes with their shards and leases
    Status(status::StatusArgs),
    /// Run a node that joins a cluster (same as `callboard serve --join`)
    Join(join::JoinArgs),
    /// Create a temporary token that lets new nodes join without the cluster secret
    Token(token::TokenArgs),
    /// Move all shards off a node without failing any calls. The node receives no shards until you run `undrain`
    Drain(node::DrainArgs),
    /// Allow a drained node to own shards again
    Undrain(node::UndrainArgs),
    /// Remove a node permanently. A running node is drained first
    Remove(node::RemoveArgs),
    /// Remove the connected node permanently, which then exits (same as `callboard cluster remove self`)
    Leave,
    /// Spread the shards evenly over the nodes
    Rebalance,
    /// Take a snapshot of the cluster metadata on the connected node, and truncate that node's Raft log
    Snapshot,
    /// Transfer leadership of the control plane to another voting node
    TransferLeader(leader::TransferArgs),
    /// Show or change the log filter of the connected node
    Log(log::LogArgs),
    /// Rebuild lost cluster metadata from the state store and an optional backup
    Recover(recover::RecoverArgs),
}

// === impl ClusterCommand ===

impl ClusterCommand {
    /// Runs the subcommand.
    pub(super) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        match self {
            Self::Status(args) => client(args.run(global)),
            Self::Join(args) => return args.run(global),
            Self::Token(args) => client(args.run(global)),
            Self::Drain(args) => client(args.run(global)),
            Self::Undrain(args) => client(args.run(global)),
            Self::Remove(args) => client(args.run(global)),
            Self::Leave => client(node::RemoveArgs::CONNECTED.run(global)),
            Self::Rebalance => client(maintenance::rebalance(global)),
            Self::Snapshot => client(maintenance::snapshot(global)),
            Self::TransferLeader(args) => client(args.run(global)),
            Self::Log(args) => client(args.run(global)),
            Self::Recover(args) => args.run(global),
        }?;
        Ok(ExitCode::SUCCESS)
    }
}
