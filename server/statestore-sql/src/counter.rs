//! Conversions for storing unsigned numbers in databases that have only signed integers.

/// Converts a counter for storage. Saturates at `i64::MAX`, which no counter reaches in practice.
pub(crate) fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Converts a stored counter back.
pub(crate) fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

/// Converts an id for storage, keeping its bits unchanged.
pub(crate) fn bits(id: u64) -> i64 {
    id.cast_signed()
}

/// The reverse of [`bits`].
pub(crate) fn id(bits: i64) -> u64 {
    bits.cast_unsigned()
}
