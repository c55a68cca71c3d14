//! Sends signals to child processes. The standard library can only send SIGKILL.
#![expect(unsafe_code, reason = "the standard library sends no signal but SIGKILL")]

use std::io;

use tokio::process::Child;

/// Sends a signal to a child. Returns its process id, or `None` if there is no child or it has been reaped.
///
/// # Errors
/// Returns the error of `kill`.
pub fn send(child: Option<&Child>, signal: i32) -> io::Result<Option<i32>> {
    let Some(id) = child.and_then(Child::id) else {
        return Ok(None);
    };
    let id = i32::try_from(id).map_err(io::Error::other)?;
    // SAFETY: no memory is involved. The child has not been reaped, so its id cannot have been reused.
    match unsafe { libc::kill(id, signal) } {
        0 => Ok(Some(id)),
        _ => Err(io::Error::last_os_error()),
    }
}
