//! Defines the command tree and dispatches commands. Each command and subcommand has its own file.

mod access;
mod actors;
mod backup;
mod certs;
mod cluster;
mod completions;
mod config;
mod connectors;
mod context;
mod data;
mod dead_letters;
mod dev;
mod failures;
mod generate;
mod health;
mod hosts;
mod indexes;
mod invoke;
mod keys;
mod manpages;
mod new;
mod node;
mod projections;
mod proxy;
mod publish;
mod query;
mod quotas;
mod restore;
mod rollout;
mod schedule;
mod serve;
mod state;
mod store;
mod subscribe;
mod systems;
mod top;
mod trace;
mod turn;
mod types;
mod vacuum;
mod version;
mod workflows;

use std::{future::Future, process::ExitCode};

use callboard_sdk_gen::cli::GenArgs;
use clap::Subcommand;

use crate::{args::Global, failure::Failure};

/// The top-level commands.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a development node on the loopback interface, with its data in a local directory
    Dev(dev::DevArgs),
    /// Run a node as a service
    Serve(serve::ServeArgs),
    /// Run a host that relays turns to an HTTP endpoint or to a Spawn application
    Proxy(proxy::ProxyArgs),
    /// Create a project with an actor, a test and a Compose file
    New(new::NewArgs),
    /// Call an action on an actor
    Invoke(invoke::InvokeArgs),
    /// Query the stored states of a type's actors
    Query(query::QueryArgs),
    /// Inspect indexes and declared queries
    #[command(subcommand, alias = "index")]
    Indexes(indexes::IndexesCommand),
    /// Inspect and rebuild projections (actors that receive the changes of other actors)
    #[command(subcommand, alias = "projection")]
    Projections(projections::ProjectionsCommand),
    /// Publish a message to a channel
    Publish(publish::PublishArgs),
    /// Subscribe to channels and print their messages
    Subscribe(subscribe::SubscribeArgs),
    /// Inspect, save, delete and restore actors
    #[command(subcommand, alias = "actor")]
    Actors(actors::ActorsCommand),
    /// Show live counts, failures and latencies of turns (executions of an action), by type and action
    Top(top::TopArgs),
    /// Show recently failed turns (executions of an action) with their stack traces
    Failures(failures::FailuresArgs),
    /// Trace, record and replay turns (executions of an action)
    Trace(trace::TraceArgs),
    /// Start, inspect and control the runs of workflows
    #[command(subcommand, alias = "workflow")]
    Workflows(workflows::WorkflowsCommand),
    /// Manage schedules
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Manage connectors, which move events between brokers and actors
    #[command(subcommand, alias = "connector")]
    Connectors(connectors::ConnectorsCommand),
    /// Inspect, retry or drop dead letters (side effects and asynchronous calls that failed permanently)
    #[command(subcommand, alias = "dead-letter")]
    DeadLetters(dead_letters::DeadLettersCommand),
    /// Read the state of actors
    #[command(subcommand)]
    State(state::StateCommand),
    /// Inspect registered actor types
    #[command(subcommand)]
    Types(types::TypesCommand),
    /// Manage rollouts, which move actors between host versions
    #[command(subcommand)]
    Rollout(rollout::RolloutCommand),
    /// Inspect systems (named groups of actors)
    #[command(subcommand)]
    Systems(systems::SystemsCommand),
    /// Inspect connected host processes
    #[command(subcommand)]
    Hosts(hosts::HostsCommand),
    /// Manage API keys
    #[command(subcommand, alias = "key")]
    Keys(keys::KeysCommand),
    /// Manage access rules
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Manage system quotas and show usage
    #[command(subcommand, alias = "quota")]
    Quotas(quotas::QuotasCommand),
    /// Inspect the cluster and manage its nodes
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Export the state, tags and logs of actors as JSON Lines
    Export(data::ExportArgs),
    /// Import the state, tags and logs of actors from an `export` file, or from Spawn's database
    Import(data::ImportArgs),
    /// Delete actors by key or tag, with their history, logs, pending calls, schedules and dead letters
    Purge(data::PurgeArgs),
    /// Write a backup to a file, or list, verify and use the automatic backup
    Backup(backup::BackupArgs),
    /// Restore a lost node or cluster from a backup
    Restore(restore::RestoreArgs),
    /// Manage the store (the database that holds the state of actors)
    #[command(subcommand)]
    Store(store::StoreCommand),
    /// Reclaim free space in the SQLite store of a stopped node
    Vacuum(vacuum::VacuumArgs),
    /// Create certificates for nodes and clients
    Certs(certs::CertsArgs),
    /// Manage contexts (connection profiles that store a node's address and credentials)
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Check the health of a node
    Health(health::HealthArgs),
    /// Generate typed clients and actor classes from proto files
    // -o selects the output format in every command, so `--out` has no short form here.
    #[command(name = "gen", mut_arg("out", |out| out.short(None)))]
    Generate(GenArgs),
    /// Inspect a node's configuration
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Print a shell completion script
    Completions(completions::CompletionsArgs),
    /// Write the man pages of all commands to a directory
    Manpages(manpages::ManpagesArgs),
    /// Print the versions of this binary and of the protocol
    Version,
}

// === impl Command ===

impl Command {
    /// Returns true if the command connects to a running node.
    pub(crate) fn is_client(&self) -> bool {
        !matches!(
            self,
            Self::Dev(_)
                | Self::Serve(_)
                | Self::Restore(_)
                | Self::Store(store::StoreCommand::Check(_))
                | Self::Vacuum(_)
                | Self::Certs(_)
                | Self::Context(_)
                | Self::Generate(_)
                | Self::Config(_)
                | Self::Completions(_)
                | Self::Manpages(_)
                | Self::New(_)
                | Self::Version
        )
    }

    /// Runs the command. Only commands that run a child process return a custom exit code.
    pub(crate) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        match self {
            Self::Dev(args) => return args.run(global),
            Self::Serve(args) => return args.run(global),
            Self::Proxy(args) => return args.run(global),
            Self::Invoke(args) => client(args.run(global)),
            Self::Query(args) => client(args.run(global)),
            Self::Indexes(command) => client(command.run(global)),
            Self::Projections(command) => client(command.run(global)),
            Self::Publish(args) => client(args.run(global)),
            Self::Subscribe(args) => client(args.run(global)),
            Self::Actors(command) => client(command.run(global)),
            Self::Workflows(command) => client(command.run(global)),
            Self::Schedule(command) => client(command.run(global)),
            Self::Connectors(command) => client(command.run(global)),
            Self::DeadLetters(command) => client(command.run(global)),
            Self::State(command) => client(command.run(global)),
            Self::Types(command) => client(command.run(global)),
            Self::Rollout(command) => client(command.run(global)),
            Self::Systems(command) => client(command.run(global)),
            Self::Hosts(command) => client(command.run(global)),
            Self::Keys(command) => client(command.run(global)),
            Self::Access(command) => client(command.run(global)),
            Self::Quotas(command) => client(command.run(global)),
            Self::Cluster(command) => return command.run(global),
            Self::Export(args) => client(args.run(global)),
            Self::Import(args) => client(args.run(global)),
            Self::Purge(args) => client(args.run(global)),
            Self::Store(command) => command.run(global),
            Self::Vacuum(args) => args.run(global),
            Self::Backup(args) => client(args.run(global)),
            Self::Restore(args) => args.run(global),
            Self::Certs(args) => args.run(global),
            Self::Context(command) => command.run(global),
            Self::Health(args) => client(args.run(global)),
            Self::Generate(args) => generate::run(&args, global),
            Self::Config(command) => command.run(global),
            Self::Completions(args) => args.run(global),
            Self::Manpages(args) => args.run(global),
            Self::New(args) => args.run(global),
            Self::Top(args) => client(args.run(global)),
            Self::Failures(args) => client(args.run(global)),
            Self::Trace(args) => client(args.run(global)),
            Self::Version => version::run(global),
        }?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Runs a client command on a new runtime until it completes or the user interrupts it.
fn client(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            // Poll the signal first, so that its handler is installed before the command starts.
            biased;
            interrupted = tokio::signal::ctrl_c() => {
                interrupted?;
                Err(crate::signals::interrupted())
            }
            result = command => result,
        }
    })
}
