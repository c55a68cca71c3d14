//! Classifies PostgreSQL errors.

use std::{error::Error as _, io};

use callboard_migrations::Engine;
use callboard_statestore::Error;
use tokio_postgres::error::{Severity, SqlState};

use crate::shared::dialect::{CommitError, ConnectError, Failure};

/// Classifies the error of a statement.
pub(super) fn statement_error(error: &tokio_postgres::Error, engine: Engine) -> Failure {
    let Some(answer) = error.as_db_error() else {
        let cause = error.source().unwrap_or(error);
        return Failure::Lost(format!("the connection to the database was lost: {cause}"));
    };
    let ends_session = matches!(answer.parsed_severity(), Some(Severity::Fatal | Severity::Panic));
    let code = answer.code().code();
    classify_code(code, ends_session || is_cluster_error(code, engine), answer.message())
}

/// Returns true if another member of a distributed database may have failed. These databases report an unreachable member
/// as a system error or an internal error, which on PostgreSQL would mean damaged data.
fn is_cluster_error(code: &str, engine: Engine) -> bool {
    engine.is_distributed() && (code.starts_with("58") || matches!(code, "XX000" | "XXUUU"))
}

/// Decides whether the failure of a COMMIT proves a rollback.
pub(super) fn commit_error(failure: Failure, engine: Engine) -> CommitError {
    match failure {
        Failure::Conflict(_) => CommitError::RolledBack(failure),
        // PostgreSQL never responds with an error to a commit that was applied. In a distributed database, other members may
        // complete a commit for which this one has stopped waiting.
        Failure::Server(Error::Unavailable(_)) if !engine.is_distributed() => {
            CommitError::RolledBack(failure)
        }
        Failure::Server(_) | Failure::Lost(_) => CommitError::Unknown(failure),
    }
}

/// Classifies an error that arrived instead of the result row of a single-statement commit.
///
/// The server queues that row before it commits, so its own errors prove a rollback. A pooler's errors prove nothing,
/// because it may have lost the server's response. Only the codes of known server errors are therefore trusted.
pub(super) fn error_before_result(error: &tokio_postgres::Error) -> CommitError {
    // Invalid data, a constraint, a read-only server, conflicts, the schema or a privilege, disk and memory, a size limit,
    // timeouts, and a terminated session.
    const ROLLED_BACK: [&str; 13] = [
        "22", "23", "25006", "40001", "40P01", "42", "53100", "53200", "54", "55P03", "57014",
        "57P01", "57P05",
    ];
    let code = error.code().map_or("", SqlState::code);
    match ROLLED_BACK.iter().any(|known| code.starts_with(known)) {
        true => CommitError::RolledBack(statement_error(error, Engine::Postgres)),
        false => CommitError::Unknown(statement_error(error, Engine::Postgres)),
    }
}

/// Classifies the error of a connection attempt.
pub(super) fn connect_error(error: &tokio_postgres::Error) -> ConnectError {
    let Some(answer) = error.as_db_error() else {
        return match error.source().map(|cause| (cause, cause.downcast_ref::<io::Error>())) {
            None => ConnectError::Unavailable(error.to_string()),
            Some((_, Some(cause))) => ConnectError::io(cause),
            // For example, the server has no TLS, or it asks for a password and the URL has none.
            Some((cause, None)) => ConnectError::Refused(format!("{error}: {cause}")),
        };
    };
    let text = answer.message().to_owned();
    let pooler_refuses =
        ["authentication failed", "no such", "unsupported startup", "SSL required"];
    match answer.code().code() {
        // pg_hba.conf can have different rules for connections with and without TLS.
        "28000" => ConnectError::Tls(text),
        // Wrong password, unknown database, no CONNECT privilege, or an unknown or invalid setting.
        "28P01" | "3D000" | "42501" | "42704" | "22023" => ConnectError::Refused(text),
        // PgBouncer uses one code for all errors, so the message has to be checked.
        "08P01" if pooler_refuses.iter().any(|words| text.contains(words)) => {
            ConnectError::Refused(text)
        }
        _ => ConnectError::Unavailable(text),
    }
}

/// Classifies the error of a migration, which runs on sea-orm's driver.
pub(super) fn sqlx_migration_error(error: &sqlx::Error) -> Error {
    let Some(answer) = error.as_database_error() else {
        return Failure::from_driver_error(error).into_error();
    };
    let code = answer.code().unwrap_or_default();
    may_not_migrate(&code, answer.message())
        .unwrap_or_else(|| classify_code(&code, false, answer.message()).into_error())
}

/// Returns the error for a role that lacks the privileges for a migration, if that is what the server reported.
pub(super) fn may_not_migrate(code: &str, text: &str) -> Option<Error> {
    matches!(code, "42501" | "3F000").then(|| {
        Error::Refused(format!(
            "the role may not change the schema: {text}. Make the role the database's owner, or grant it CREATE on \
             the schema"
        ))
    })
}

fn classify_code(code: &str, ends_session: bool, message: &str) -> Failure {
    let text = format!("{message} (SQLSTATE {code})");
    let transient = |what: &str| Failure::transient(what, &text);
    match code {
        _ if ends_session => Failure::Lost(text),
        // The server is stopping, starting or recovering, or the session was terminated.
        "57P01" | "57P02" | "57P03" | "57P05" => Failure::Lost(text),
        "40001" | "40P01" => Failure::Conflict(text),
        // CockroachDB does not know whether the statement was applied, just as if its response had been lost.
        "40003" => Failure::Lost(text),
        "55P03" | "57014" => transient("the database is busy"),
        "53100" => transient("the database's disk is full"),
        // The server is read-only, so another host may have become the primary.
        "25006" => Failure::Lost(format!("the database does not accept writes: {text}")),
        _ if code.starts_with("53") => transient("the database is out of resources"),
        // A missing table or privilege is treated as transient: an administrator is probably changing the database.
        "42501" => transient("the database role lacks a privilege"),
        _ if code.starts_with("42") => transient("the database's schema has changed unexpectedly"),
        // This connection has a stale plan or a bad transaction state. Reconnecting fixes that.
        "0A000" => Failure::Lost(text),
        _ if ["08", "25", "26"].iter().any(|class| code.starts_with(class)) => Failure::Lost(text),
        "23505" => Failure::duplicate_key(&text),
        // The request is invalid or touches a damaged page. Other requests are unaffected.
        _ => Failure::Server(Error::Rejected(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn class(code: &str, ends_session: bool) -> &'static str {
        match classify_code(code, ends_session, "") {
            Failure::Lost(_) => "lost",
            Failure::Conflict(_) => "conflict",
            Failure::Server(Error::Unavailable(_)) => "unavailable",
            Failure::Server(Error::Fatal(_)) => "fatal",
            Failure::Server(Error::Rejected(_)) => "rejected",
            Failure::Server(_) => "other",
        }
    }

    #[test]
    fn transient_errors_are_retryable() {
        for code in ["55P03", "57014", "53100", "53200", "53300", "42P01", "42703", "42501"] {
            assert_eq!(class(code, false), "unavailable", "{code}");
        }
        for code in ["40001", "40P01"] {
            assert_eq!(class(code, false), "conflict", "{code}");
        }
    }

    #[test]
    fn a_terminated_or_broken_session_is_lost() {
        for code in ["57P01", "57P02", "25P03", "08006", "53300", "40P01", "XX001"] {
            assert_eq!(class(code, true), "lost", "{code}");
        }
        for code in ["25006", "25P02", "26000", "0A000", "08006", "40003"] {
            assert_eq!(class(code, false), "lost", "{code}");
        }
    }

    #[test]
    fn only_a_conflict_proves_the_rollback_of_a_distributed_commit() {
        let is_unknown = |code, engine| {
            matches!(commit_error(classify_code(code, false, ""), engine), CommitError::Unknown(_))
        };
        for engine in [Engine::Cockroach, Engine::Yugabyte] {
            assert!(!is_unknown("40001", engine));
            for code in ["40003", "57014", "53200", "XX000"] {
                assert!(is_unknown(code, engine), "{code}");
            }
        }
        assert!(!is_unknown("53200", Engine::Postgres));
    }

    #[test]
    fn bad_requests_are_rejected_and_only_a_duplicate_key_is_fatal() {
        // A NUL, a text that is too long, a number out of range, a row too wide, a damaged page, an unknown code.
        for code in ["22021", "22001", "22003", "54000", "XX001", "XX002", "58030", "XX000", "?"] {
            assert_eq!(class(code, false), "rejected", "{code}");
        }
        assert_eq!(class("23505", false), "fatal");
    }
}
