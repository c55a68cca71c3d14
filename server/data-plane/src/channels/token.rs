//! Resume tokens, with which a subscriber continues after its last message.

use std::{fmt, str::FromStr};

use callboard_types::{CallError, ErrorKind, Millis};

/// A position in the messages that one node has received. That node resumes from the sequence number. Any other node
/// resumes from the arrival time, because each node numbers messages independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumeToken {
    /// The node incarnation that assigned the sequence number.
    pub incarnation: u64,
    /// The sequence number of the last message that the subscriber received.
    pub sequence: u64,
    /// When that message arrived at the node.
    pub at: Millis,
}

impl fmt::Display for ResumeToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.incarnation, self.sequence, self.at.0)
    }
}

impl FromStr for ResumeToken {
    type Err = CallError;

    fn from_str(text: &str) -> Result<Self, CallError> {
        let mut parts = text.splitn(3, '-').map(|part| u64::from_str_radix(part, 16));
        let (Some(Ok(incarnation)), Some(Ok(sequence)), Some(Ok(at))) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                "the resume token is invalid; omit it to receive only new messages",
            ));
        };
        Ok(Self { incarnation, sequence, at: Millis(i64::try_from(at).unwrap_or(i64::MAX)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_and_anything_else_is_refused() {
        let token =
            ResumeToken { incarnation: u64::MAX, sequence: 17, at: Millis(1_700_000_000_000) };
        assert_eq!(token.to_string().parse(), Ok(token));
        for wrong in ["", "1-2", "x-1-2", "1-2-3-4", "-1-2-3"] {
            assert!(wrong.parse::<ResumeToken>().is_err(), "{wrong}");
        }
    }
}
