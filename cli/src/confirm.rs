//! Asks for confirmation before a command deletes data.

use std::io::{self, IsTerminal as _};

use crate::{
    failure::{Exit, Failure},
    output,
};

/// Describes the deletion and waits for the user to type yes. Without a terminal, fails with `advice`.
pub(crate) async fn confirm(what: &str, advice: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!("{what}, and there is no terminal to confirm it"))
            .advice(advice));
    }
    output::print_stderr(&format!("{}. Type yes to continue:", output::visible(what)));
    // Read on a detached thread, so that Ctrl-C can end the command.
    let (to, typed) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || to.send(io::stdin().lines().next()));
    match typed.await {
        Ok(Some(Ok(answer))) if answer.trim().eq_ignore_ascii_case("yes") => Ok(()),
        _ => Err(Failure::new(Exit::Interrupted, "INTERRUPTED", "nothing was deleted")),
    }
}
