//! Implements the `callboard` binary: the node (`dev`, `serve`), the code generator (`gen`) and the client commands.
//!
//! The client commands use only the public APIs: `callboard.gateway.v1`, `callboard.control.v1` and `grpc.health.v1`.
//! Data goes to stdout and status messages go to stderr. The exit code identifies the kind of failure (see `failure`).

mod actor_ref;
mod args;
mod commands;
mod confirm;
mod connection;
mod contexts;
mod duration;
mod failure;
mod name;
mod new_file;
mod output;
mod payload;
mod progress;
mod read_call;
mod security;
mod shell;
mod signals;

use std::{ffi::OsString, process::ExitCode};

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser};

use crate::{args::Global, commands::Command, failure::Exit};

/// Durable virtual actors in any language
///
/// Callboard runs actors written in TypeScript, Python, Java, Go, Rust, Elixir and C#. It places each actor on a node,
/// routes calls to it, and manages its mailbox and durable state.
///
/// Exit codes: 0 ok, 1 other, 2 usage, 3 not found, 4 unavailable, 5 deadline exceeded, 6 conflict or precondition, 7
/// denied, 8 the actor's own code returned an error, 130 interrupted.
#[derive(Parser)]
#[command(name = "callboard", version, max_term_width = 100, arg_required_else_help = true)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

/// Runs the command given by the process's arguments and returns its exit code.
pub fn main() -> ExitCode {
    // Disable transparent huge pages. They cost an idle node 30 MiB, because the node touches memory sparsely. If
    // disabling them fails, the node only uses more memory, so the error is ignored.
    let _ = nix::sys::prctl::set_thp_disable(true);
    let matches = parse(&std::env::args_os().map(name::decode).collect::<Vec<_>>());
    let Cli { mut global, command } = Cli::from_arg_matches(&matches)
        .unwrap_or_else(|error| error.format(&mut Cli::command()).exit());
    let settled = match command.is_client() {
        true => contexts::apply(&mut global, &matches),
        false => Ok(()),
    };
    match settled.and_then(|()| command.run(&global)) {
        Ok(code) => code,
        Err(failure) if failure.is_closed_pipe() => ExitCode::SUCCESS,
        Err(failure) => {
            if failure.exit() != Exit::Interrupted {
                failure.report(global.output, global.color.on_stderr());
            }
            ExitCode::from(failure.exit() as u8)
        }
    }
}

/// Parses the arguments, or exits with a usage error.
fn parse(arguments: &[OsString]) -> ArgMatches {
    Cli::command().try_get_matches_from(arguments).unwrap_or_else(|error| {
        let texts = || arguments.iter().map(|argument| argument.to_string_lossy());
        if !texts().any(|text| text.contains(output::escape::is_hidden)) {
            error.exit();
        }
        // clap's errors quote arguments without escaping control characters. To get an error that is safe to print,
        // escape the arguments and parse them again.
        let escaped = Cli::command().try_get_matches_from(texts().map(|it| output::visible(&it)));
        let unquoted = || clap::Error::new(error.kind()).with_cmd(&Cli::command());
        escaped.err().unwrap_or_else(unquoted).exit()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_tree_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_and_flag_is_explained() {
        fn check(command: &clap::Command, path: &str) {
            assert!(command.get_about().is_some(), "{path} has no help");
            for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
                assert!(argument.get_help().is_some(), "{path} {} has no help", argument.get_id());
            }
            for sub in command.get_subcommands() {
                check(sub, &format!("{path} {}", sub.get_name()));
            }
        }
        check(&Cli::command(), "callboard");
    }
}
