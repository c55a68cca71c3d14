//! What PostgreSQL's errors mean.

use callboard_statestore::Error;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::shared::dialect::{Failure, Unusable};

fn answer(error: &sqlx::Error) -> Option<&PgDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}

/// Classifies what the driver returned for a statement.
pub(super) fn statement(error: &sqlx::Error) -> Failure {
    match answer(error) {
        Some(answer) => answered(answer.code(), answer.severity(), answer.message()),
        None => Failure::unanswered(error),
    }
}

/// Classifies what kept a connection from being made.
pub(super) fn connecting(error: &sqlx::Error) -> Unusable {
    let Some(answer) = answer(error) else { return Unusable::unanswered(error) };
    let text = answer.message().to_owned();
    let pooler_refuses =
        ["authentication failed", "no such", "unsupported startup", "SSL required"];
    match answer.code() {
        // pg_hba.conf has other lines for connections with TLS than for those without.
        "28000" => Unusable::Tls(text),
        // Wrong password; no such database; no right to connect; a setting that the server does not know.
        "28P01" | "3D000" | "42501" | "42704" | "22023" => Unusable::Refused(text),
        // PgBouncer has one code for everything.
        "08P01" if pooler_refuses.iter().any(|words| text.contains(words)) => {
            Unusable::Refused(text)
        }
        _ => Unusable::Away(text),
    }
}

/// Classifies what kept the schema from being changed.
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
        // The server is stopping, starting or recovering; the session was ended from outside.
        "57P01" | "57P02" | "57P03" | "57P05" => Failure::Lost(text),
        "40001" | "40P01" => Failure::Conflict(text),
        "55P03" | "57014" => passing("the database is busy"),
        "53100" => passing("the database's disk is full"),
        // Another host may be the primary by now.
        "25006" => Failure::Lost(format!("the database takes no writes: {text}")),
        _ if code.starts_with("53") => passing("the database is short of something"),
        // A table or a right is gone: somebody is at work on the database.
        "42501" => passing("the database's role lacks a right"),
        _ if code.starts_with("42") => passing("the database's schema is not what it was"),
        // A plan or a transaction that this connection should not have; the next one has not.
        "0A000" => Failure::Lost(text),
        _ if ["08", "25", "26"].iter().any(|class| code.starts_with(class)) => Failure::Lost(text),
        "23505" => Failure::taken(&text),
        // What was asked is not to the database's taste, or touches a damaged page; everything else goes on.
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
