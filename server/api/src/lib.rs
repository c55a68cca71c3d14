//! The users' own services on the wire.
