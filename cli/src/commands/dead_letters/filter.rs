//! The flags that select dead letters.

use std::time::{Duration, SystemTime};

use callboard_proto::control::v1::DeadLetterFilter;
use clap::{Args, builder::NonEmptyStringValueParser};

use crate::{connection::Connection, failure::Failure};

/// Filters for dead letters. Empty values are rejected, so that an unset shell variable cannot select every dead
/// letter.
#[derive(Args)]
pub(super) struct FilterArgs {
    /// Select only dead letters from actors of this type
    #[arg(long, value_name = "TYPE")]
    source: Option<String>,
    /// Select only dead letters for calls to actors of this type
    #[arg(long, value_name = "TYPE", value_parser = type_name)]
    target: Option<String>,
    /// Select only dead letters for calls of this action
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    action: Option<String>,
    /// Select only dead letters for messages to this channel
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    channel: Option<String>,
    /// Select only dead letters with this error reason, as shown in the REASON column of `list`
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    reason: Option<String>,
    /// Maximum age of the dead letters to select. For example, 2h selects failures of the last two hours
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    since: Option<Duration>,
    /// Minimum age of the dead letters to select. For example, 7d selects failures that are more than seven days old
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    older_than: Option<Duration>,
}

impl FilterArgs {
    /// Fails if the system or a type is unknown. Call it only if nothing matched: a dead letter can outlive its types.
    pub(super) async fn check_names(
        &self,
        connection: &Connection,
        system: &str,
    ) -> Result<(), Failure> {
        connection.check_system(system).await?;
        for name in self.source.iter().chain(&self.target).filter(|name| !name.is_empty()) {
            connection.check_type(system, name).await?;
        }
        Ok(())
    }

    pub(super) fn source_type(&self) -> String {
        self.source.clone().unwrap_or_default()
    }

    /// Returns true for `--source ''`, which `list` treats as all types.
    pub(super) fn has_empty_source(&self) -> bool {
        self.source.as_deref() == Some("")
    }

    pub(super) fn to_proto(&self) -> DeadLetterFilter {
        DeadLetterFilter {
            target_type: self.target.clone().unwrap_or_default(),
            action: self.action.clone().unwrap_or_default(),
            channel: self.channel.clone().unwrap_or_default(),
            reason: self.reason.clone().unwrap_or_default(),
            died_since_ms: self.since.map_or(0, ago),
            died_before_ms: self.older_than.map_or(0, ago),
        }
    }
}

/// Parses a type name. Rejects TYPE/KEY, which users may copy from `list` but which would match nothing.
fn type_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('/') {
        return Err("expected a type name without a key");
    }
    Ok(text.to_owned())
}

/// Returns the time `duration` ago in Unix milliseconds. The result is at least 1, because 0 means no bound.
fn ago(duration: Duration) -> i64 {
    let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(duration);
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX).max(1)
}
