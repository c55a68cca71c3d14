//! The times of an actor's creation and last change, and their stored format.
//!
//! They follow the tags in the actor's row. Every release ignores what follows the tags, and scans, encryption and backups
//! already cover that column, so the times need no change of the schema.

use bytes::Bytes;
use callboard_types::Millis;

/// The encoding of an empty list of tags.
const NO_TAGS: &[u8] = &[0];
/// The most bytes of two encoded times.
const TIMES_BYTES_MAX: usize = 20;

/// The values of `_created` and `_updated`. Zero means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times {
    /// When the actor was created.
    pub created: Millis,
    /// When its state or its tags last changed.
    pub updated: Millis,
}

impl Times {
    /// Splits the stored column into the tags and the times. A row of an earlier release has no times, so it counts as
    /// updated when it was written.
    #[must_use]
    pub fn split(stored: &[u8], written_at: Millis) -> (&[u8], Self) {
        let rest =
            postcard::take_from_bytes::<Vec<(&str, &str)>>(stored).map_or(&[][..], |it| it.1);
        let tags = &stored[..stored.len() - rest.len()];
        let (created, updated) = postcard::from_bytes(rest).unwrap_or((Millis(0), written_at));
        (if tags == NO_TAGS { &[] } else { tags }, Self { created, updated })
    }

    /// Returns the column to store.
    #[must_use]
    pub fn after(self, tags: &[u8]) -> Bytes {
        let mut stored = Vec::with_capacity(tags.len() + NO_TAGS.len() + TIMES_BYTES_MAX);
        stored.extend(if tags.is_empty() { NO_TAGS } else { tags });
        let times = (self.created, self.updated);
        postcard::serialize_with_flavor(&times, stored).expect("plain data always encodes").into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::tags_to_proto;

    #[test]
    fn the_stored_format_is_frozen_and_rows_of_earlier_releases_have_no_creation_time() {
        let times = Times { created: Millis(1), updated: Millis(300) };
        let tagged = b"\x01\x01a\x01b";
        for (tags, stored) in
            [(&b""[..], &b"\x00\x02\xd8\x04"[..]), (tagged, b"\x01\x01a\x01b\x02\xd8\x04")]
        {
            assert_eq!(times.after(tags), stored);
            assert_eq!(Times::split(stored, Millis(7)), (tags, times));
            assert_eq!(tags_to_proto(&times.after(tags)), tags_to_proto(&Bytes::from_static(tags)));
            let earlier = Times { created: Millis(0), updated: Millis(7) };
            assert_eq!(Times::split(tags, Millis(7)), (tags, earlier));
        }
    }
}
