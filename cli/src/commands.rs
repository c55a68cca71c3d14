//! The command tree: which commands there are, and who runs them. One file per noun and verb.

mod access;
mod actors;
mod backup;
mod certs;
mod cluster;
mod completions;
mod config;
mod context;
mod data;
mod dead_letters;
mod dev;
mod failures;
mod generate;
mod health;
mod hosts;
mod invoke;
mod keys;
mod manpages;
mod new;
mod node;
mod publish;
mod quotas;
mod restore;
mod rollout;
mod schedule;
mod serve;
mod state;
mod subscribe;
mod systems;
mod top;
mod trace;
mod turn;
mod types;
mod vacuum;
mod version;

use std::{future::Future, process::ExitCode};

use callboard_sdk_gen::cli::GenArgs;
use clap::Subcommand;

use crate::{
    args::Global,
    failure::{Exit, Failure},
};

/// What can be asked of the binary.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a node for development: on loopback, with its data in a folder
    Dev(dev::DevArgs),
    /// Run a node as a service
    Serve(serve::ServeArgs),
    /// Make a project with an actor, a test and a compose file
    New(new::NewArgs),
    /// Call an action of an actor
    Invoke(invoke::InvokeArgs),
    /// Say something on a channel
    Publish(publish::PublishArgs),
    /// Hear what is said on channels
    Subscribe(subscribe::SubscribeArgs),
    /// Look at actors, and save, delete or restore them
    #[command(subcommand, alias = "actor")]
    Actors(actors::ActorsCommand),
    /// Show turns, failures and times by type and action, again and again
    Top(top::TopArgs),
    /// Show the newest turns that failed, with their stack traces
    Failures(failures::FailuresArgs),
    /// Show the turns of actors as they end; record them, and play them again
    Trace(trace::TraceArgs),
    /// Have actions called by the clock
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Look at effects and accepted calls that were given up, and retry or drop them
    #[command(subcommand, alias = "dead-letter")]
    DeadLetters(dead_letters::DeadLettersCommand),
    /// Look at the state of actors
    #[command(subcommand)]
    State(state::StateCommand),
    /// Look at the actor types that hosts registered
    #[command(subcommand)]
    Types(types::TypesCommand),
    /// Move actors from one version of their hosts to another
    #[command(subcommand)]
    Rollout(rollout::RolloutCommand),
    /// Look at systems, the groups that actors belong to
    #[command(subcommand)]
    Systems(systems::SystemsCommand),
    /// Look at the host processes that are connected
    #[command(subcommand)]
    Hosts(hosts::HostsCommand),
    /// Make and revoke API keys
    #[command(subcommand, alias = "key")]
    Keys(keys::KeysCommand),
    /// Say who may do what
    #[command(subcommand)]
    Access(access::AccessCommand),
    /// Limit how much systems may use, and see what they use
    #[command(subcommand, alias = "quota")]
    Quotas(quotas::QuotasCommand),
    /// Look at the cluster, and change who belongs to it
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Write the states and tags of actors as JSON Lines
    Export(data::ExportArgs),
    /// Give actors the states and tags that `export` wrote
    Import(data::ImportArgs),
    /// Delete actors by key or tag, with their history, schedules and dead letters
    Purge(data::PurgeArgs),
    /// Write down what the cluster agreed on, or with --full all its data, for `restore`
    Backup(backup::BackupArgs),
    /// Begin a lost cluster anew from a backup
    Restore(restore::RestoreArgs),
    /// Rewrite the SQLite store of a stopped node without its free space
    Vacuum(vacuum::VacuumArgs),
    /// Make certificates for nodes and clients
    Certs(certs::CertsArgs),
    /// Give names to ways to nodes, so that nobody types addresses and keys
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Ask whether a node serves
    Health(health::HealthArgs),
    /// Generate typed clients and actor classes from proto files
    // -o means the output format in every command, so the folder has only its long name here.
    #[command(name = "gen", mut_arg("out", |out| out.short(None)))]
    Generate(GenArgs),
    /// Look at a node's settings
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Print a completion script for a shell
    Completions(completions::CompletionsArgs),
    /// Write the manual pages of all commands into a folder
    Manpages(manpages::ManpagesArgs),
    /// Print the versions of this binary and of the protocol
    Version,
}

// === impl Command ===

impl Command {
    /// True if it talks to a node that somebody else runs.
    pub(crate) fn is_client(&self) -> bool {
        !matches!(
            self,
            Self::Dev(_)
                | Self::Serve(_)
                | Self::Restore(_)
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

    /// Runs the command to its end. Only a command that runs another one has an exit code of its own.
    pub(crate) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        match self {
            Self::Dev(args) => return args.run(global),
            Self::Serve(args) => return args.run(global),
            Self::Invoke(args) => client(args.run(global)),
            Self::Publish(args) => client(args.run(global)),
            Self::Subscribe(args) => client(args.run(global)),
            Self::Actors(command) => client(command.run(global)),
            Self::Schedule(command) => client(command.run(global)),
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

/// Runs a client command on a runtime of its own, until it ends or the user interrupts it.
fn client(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            // First, so that the signal is caught before the command does anything.
            biased;
            interrupted = tokio::signal::ctrl_c() => {
                interrupted?;
                Err(Failure::new(Exit::Interrupted, "INTERRUPTED", "interrupted"))
            }
            result = command => result,
        }
    })
}
