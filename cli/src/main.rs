//! The binary `callboard`.

use std::{env, path::Path, process::ExitCode};

use callboard_server::config::clean_env_value;

/// Replaces the system allocator, which would cost at least 10% of throughput because a node makes many small
/// allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The environment variables that client commands read. At startup, stray quotes and white space from env files are
/// stripped from their values. A node does the same for its own settings when it loads them.
const CLIENT_VARIABLES: [&str; 7] = [
    "CALLBOARD_SERVER",
    "CALLBOARD_CONTEXT",
    "CALLBOARD_TOKEN",
    "CALLBOARD_CA",
    "CALLBOARD_CERT",
    "CALLBOARD_CERT_KEY",
    "CALLBOARD__LISTEN__TLS_CERT",
];

fn main() -> ExitCode {
    for name in CLIENT_VARIABLES {
        let Ok(raw) = env::var(name) else { continue };
        let clean = clean_env_value(&raw);
        if clean != raw && !Path::new(&raw).exists() {
            #[expect(
                unsafe_code,
                clippy::disallowed_methods,
                reason = "clap reads the environment itself"
            )]
            // SAFETY: the process has no other thread yet.
            unsafe {
                env::set_var(name, clean);
            }
        }
    }
    callboard_cli::main()
}
