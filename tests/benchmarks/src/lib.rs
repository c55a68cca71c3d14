//! Callboard's benchmark. `callboard-bench run` starts a node, a bench host and a load generator as separate processes
//! on loopback, and prints a table of performance targets and measurements.
//!
//! # Layout
//!
//! - [`driver`] starts and stops the processes of each row and prints the table;
//! - [`load`] is the load generator, [`host`] the bench host, [`echo`] the baseline, and [`store`] the state store
//!   alone. Each is a subcommand, so that the driver can start it as a process;
//! - [`measure`] and [`wire`] contain shared code.

#![allow(
    rustdoc::private_intra_doc_links,
    reason = "these docs are only for developers of this binary"
)]

mod auth;
mod cli;
mod driver;
mod echo;
mod error;
mod host;
mod load;
mod measure;
mod payload;
mod store;
mod wire;

use std::process::ExitCode;

use clap::Parser;

use crate::{
    cli::{Args, Command},
    error::Error,
};

/// Runs the subcommand given on the command line and returns the exit code.
pub fn main() -> ExitCode {
    match dispatch(Args::parse().command) {
        Ok(code) => code,
        Err(error) => {
            measure::print_stderr(&error);
            ExitCode::FAILURE
        }
    }
}

/// Runs one subcommand. All except the baseline use a current-thread runtime, because the processes of a row share one
/// machine, and with few cores one thread per process is faster than a thread pool.
fn dispatch(command: Command) -> Result<ExitCode, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match command {
        Command::Run(args) => runtime.block_on(driver::run(&args)),
        Command::EchoServer(args) => {
            // The baseline represents a typical tonic server, so it uses tokio's default runtime.
            let runtime = if args.one_thread { runtime } else { tokio::runtime::Runtime::new()? };
            serve(runtime, echo::serve(&args), args.until_stdin_closes)
        }
        Command::Host(args) => serve(runtime, host::run(&args), args.until_stdin_closes),
        Command::Load(args) => {
            let report = runtime.block_on(load::run(&args))?;
            measure::emit(&measure::Event::Done(Box::new(report)))?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Store(args) => {
            let report = runtime.block_on(store::run(&args))?;
            measure::emit(&measure::Event::Done(Box::new(report)))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Runs a server until it finishes or its standard input closes, which means that the driver has exited.
fn serve(
    runtime: tokio::runtime::Runtime,
    server: impl Future<Output = Result<(), Error>>,
    until_stdin_closes: bool,
) -> Result<ExitCode, Error> {
    runtime.block_on(async {
        tokio::select! {
            ended = server => ended?,
            () = measure::stdin_closed(), if until_stdin_closes => {}
        }
        Ok::<(), Error>(())
    })?;
    // A read of standard input cannot be cancelled, and would keep the process alive.
    runtime.shutdown_background();
    Ok(ExitCode::SUCCESS)
}
