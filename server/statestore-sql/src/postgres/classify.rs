//! Classifies PostgreSQL errors.

use callboard_statestore::Error;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::shared::dialect::{Failure, Unusable};

fn answer(error: &sqlx::Error) -> Option<&PgDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}

/// Classifies the error of a statement.
pub(super) fn statement(error: &sqlx::Error) -> Failure {
    match answer(error) {
        Some(answer) => answered(answer.code(), answer.severity(), answer.message()),
        None => Failure::unanswered(error),
    }
}

/// Classifies the error of a connection attempt.
pub(super) fn connecting(error: &sqlx::Error) -> Unusable {
    let Some(answer) = answer(error) else { return Unusable::unanswered(error) };
    let text = answer.message().to_owned();
    let pooler_refuses =
        ["authentication failed", "no such", "unsupported startup", "SSL required"];
    match answer.code() {
        // pg_hba.conf can have different rules for connections with and without TLS.
        "28000" => Unusable::Tls(text),
        // Wrong password, unknown database, no CONNECT privilege, or an unknown or invalid setting.
        "28P01" | "3D000" | "42501" | "42704" | "22023" => Unusable::Refused(text),
        // PgBouncer uses one code for all errors, so the message has to be checked.
        "08P01" if pooler_refuses.iter().any(|words| text.contains(words)) => {
            Unusable::Refused(text)
        }
        _ => Unusable::Away(text),
    }
}

/// Classifies the error of a migration.
pub(super) fn migrating(error: &sqlx::Error) -> Error {
    match answer(error).map(|answer| (answer.code(), answer.message())) {
        Some(("42501" | "3F000", text)) => Error::Refused(format!(
            "the role may not change the schema: {text}. Make it the database's owner, or grant it CREATE on the schema"
        )),
        _ => statement(error).into_error(),
    }
}

fn answered(code: &str, severity: PgSeverity, message: &str) -> Failure {
    let text = format!("{message} (SQLSTATE {code})");
    let passing = |what: &str| Failure::passing(what, &text);
    match code {
        _ if matches!(severity, PgSeverity::Fatal | PgSeverity::Panic) => Failure::Lost(text),
        // The server is stopping, starting or recovering, or the session was terminated.
        "57P01" | "57P02" | "57P03" | "57P05" => Failure::Lost(text),
        "40001" | "40P01" => Failure::Conflict(text),
        "55P03" | "57014" => passing("the database is busy"),
        "53100" => passing("the database's disk is full"),
        // The server is read-only, so another host may have become the primary.
        "25006" => Failure::Lost(format!("the database does not accept writes: {text}")),
        _ if code.starts_with("53") => passing("the database is out of resources"),
        // A missing table or privilege is treated as transient: an administrator is probably changing the database.
        "42501" => passing("the database role lacks a privilege"),
        _ if code.starts_with("42") => passing("the database's schema has changed unexpectedly"),
        // This connection has a stale plan or a bad transaction state. Reconnecting fixes that.
        "0A000" => Failure::Lost(text),
        _ if ["08", "25", "26"].iter().any(|class| code.starts_with(class)) => Failure::Lost(text),
        "23505" => Failure::taken(&text),
        // The request is invalid or touches a damaged page. Other requests are unaffected.
        _ => Failure::Answered(Error::Rejected(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn class(code: &str, severity: PgSeverity) -> &'static str {
        match answered(code, severity, "") {
            Failure::Lost(_) => "lost",
            Failure::Conflict(_) => "conflict",
            Failure::Answered(Error::Unavailable(_)) => "unavailable",
            Failure::Answered(Error::Fatal(_)) => "fatal",
            Failure::Answered(Error::Rejected(_)) => "rejected",
            Failure::Answered(_) => "other",
        }
    }

    #[test]
    fn what_passes_can_be_tried_again() {
        for code in ["55P03", "57014", "53100", "53200", "53300", "42P01", "42703", "42501"] {
            assert_eq!(class(code, PgSeverity::Error), "unavailable", "{code}");
        }
        for code in ["40001", "40P01"] {
            assert_eq!(class(code, PgSeverity::Error), "conflict", "{code}");
        }
    }

    #[test]
    fn a_session_that_the_server_ended_or_that_is_in_disorder_is_lost() {
        for code in ["57P01", "57P02", "25P03", "08006", "53300", "40P01", "XX001"] {
            assert_eq!(class(code, PgSeverity::Fatal), "lost", "{code}");
        }
        for code in ["25006", "25P02", "26000", "0A000", "08006"] {
            assert_eq!(class(code, PgSeverity::Error), "lost", "{code}");
        }
    }

    #[test]
    fn what_a_request_holds_is_rejected_and_only_a_place_that_is_taken_ends_the_store() {
        // A NUL, a text that is too long, a number out of range, a row too wide, a damaged page, an unknown code.
        for code in ["22021", "22001", "22003", "54000", "XX001", "XX002", "58030", "XX000", "?"] {
            assert_eq!(class(code, PgSeverity::Error), "rejected", "{code}");
        }
        assert_eq!(class("23505", PgSeverity::Error), "fatal");
    }
}
