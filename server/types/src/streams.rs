//! The names of the actions that the node defines for every stream type.

/// Having this action makes a type a stream type, because the encoding of a definition is frozen. A stream's timer calls
/// it.
pub const MARKER: &str = "$stream";
/// Appends values.
pub const WRITE: &str = "write";
/// Completes the stream, or marks it as failed.
pub const END: &str = "end";
/// Reads a page.
pub const READ: &str = "read";
/// Ends the stream at a caller's request.
pub const STOP: &str = "stop";
/// The first index of a turn's writes among its nested calls.
pub const FIRST_WRITE_INDEX: u32 = 1 << 31;
