//! Classifies MariaDB and MySQL errors. It uses error numbers, because the SQLSTATE is mostly HY000.

use callboard_statestore::Error;
use sqlx::mysql::MySqlDatabaseError;

use crate::shared::dialect::{ConnectError, Failure};

/// The error number for a deadlock, or for a transaction that failed Galera's certification.
pub(super) const DEADLOCK: u16 = 1213;

/// Returns the error's number and text, if it came from the server.
pub(super) fn server_error(error: &sqlx::Error) -> Option<(u16, String)> {
    let answer: &MySqlDatabaseError = error.as_database_error()?.try_downcast_ref()?;
    Some((answer.number(), format!("{} (error {})", answer.message(), answer.number())))
}

/// Classifies the error of a statement.
pub(super) fn statement_error(error: &sqlx::Error) -> Failure {
    let Some((number, text)) = server_error(error) else {
        return Failure::from_driver_error(error);
    };
    match number {
        DEADLOCK | 1020 | 3101 => Failure::Conflict(text),
        // The server is read-only, so another host may have become the primary.
        1290 | 1792 | 1836 => Failure::Lost(format!("the database does not accept writes: {text}")),
        // A Galera member lost its cluster, the server is shutting down, or the session was killed or timed out.
        1047 | 1053 | 1152..=1161 | 1180 | 1181 | 1184 | 1927 | 2006 | 2013 | 3169 | 4031 => {
            Failure::Lost(text)
        }
        1205 | 1317 | 1969 | 3024 => Failure::transient("the database is busy", &text),
        3 | 1021 | 1026 | 1030 | 1114 => {
            Failure::transient("the database's disk is full or failing", &text)
        }
        5 | 1037 | 1041 | 1135 | 1206 | 1226 | 1637 => {
            Failure::transient("the database is out of resources", &text)
        }
        // A missing table or privilege is treated as transient: an administrator is probably changing the database.
        1044 | 1142 => Failure::transient("the database user lacks a privilege", &text),
        1049 | 1054 | 1146 | 1176 | 1412 => {
            Failure::transient("the database's schema has changed unexpectedly", &text)
        }
        1062 => Failure::duplicate_key(&text),
        _ => Error::Rejected(text).into(),
    }
}

/// Classifies the error of a connection attempt.
pub(super) fn connect_error(error: &sqlx::Error) -> ConnectError {
    match server_error(error) {
        // The user, password or database is wrong, the host may not connect, the password has expired, or TLS is
        // required.
        Some((
            1044 | 1045 | 1049 | 1130 | 1251 | 1698 | 1820 | 1862 | 3118 | 3159 | 4151,
            text,
        )) => ConnectError::Refused(text),
        Some((_, text)) => ConnectError::Unavailable(text),
        None if needs_unsupported_plugin(error) => ConnectError::Refused(format!(
            "the database user's authentication plugin is not supported ({error}). Give the user a password with \
             caching_sha2_password, sha256_password or mysql_native_password"
        )),
        None => match error {
            sqlx::Error::Tls(why) => ConnectError::tls(&why.to_string(), ""),
            sqlx::Error::Io(why) => ConnectError::io(why),
            sqlx::Error::Configuration(why) => ConnectError::Refused(why.to_string()),
            _ => ConnectError::Unavailable(error.to_string()),
        },
    }
}

/// Returns true if the server requests an authentication method that the driver lacks, such as ed25519, PARSEC, PAM or
/// LDAP.
fn needs_unsupported_plugin(error: &sqlx::Error) -> bool {
    let texts = ["unknown authentication plugin", "mysql_cleartext_plugin disabled"];
    matches!(error, sqlx::Error::Protocol(why) if texts.iter().any(|text| why.contains(text)))
}

/// Classifies the error of a migration.
pub(super) fn migration_error(error: &sqlx::Error) -> Error {
    match server_error(error) {
        Some((1044 | 1142, text)) => Error::Refused(format!(
            "the user may not change the schema: {text}. Grant it CREATE, ALTER and INDEX on the database"
        )),
        // Two nodes can migrate at the same time if they use different members of a Galera cluster, because the schema
        // lock is local to one member. The node that fails can safely retry.
        Some((1050 | 1060..=1062, text)) => {
            Error::Unavailable(format!("another node is migrating the schema: {text}"))
        }
        _ => statement_error(error).into_error(),
    }
}
