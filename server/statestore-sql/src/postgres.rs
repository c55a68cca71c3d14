//! The dialect for PostgreSQL and for databases that use its protocol.

mod classify;
mod connection;
mod login;
mod session;
mod settings;
mod single_statement;
mod sql;

use async_trait::async_trait;
use callboard_statestore::Error;
use sea_orm::{ConnectOptions, DbBackend};
use sqlx::{Executor, postgres::PgConnectOptions};

use crate::shared::{
    Dialect,
    address::Modes,
    dialect::{ConnectError, Session, Target},
};

/// The name of the node's sessions, unless the URL sets one.
const APPLICATION_NAME: &str = "callboard";

/// Builds a statement that turns off the time limits. It applies to the transaction if `$local` is true, and otherwise
/// to the session. Selecting from `pg_settings` skips the settings that an older server does not have.
macro_rules! no_time_limits {
    ($local:literal) => {
        concat!(
            "SELECT set_config(name, '0', ",
            $local,
            ") FROM pg_settings WHERE name IN ('statement_timeout', 'lock_timeout', 'transaction_timeout', \
             'idle_in_transaction_session_timeout', 'idle_session_timeout')"
        )
    };
}

/// Turns off the time limits for the current transaction only. Behind a pooler in transaction mode, a session-level
/// setting would affect other clients.
pub(crate) const NO_TIME_LIMITS_IN_TRANSACTION: &str = no_time_limits!(true);
const NO_TIME_LIMITS_IN_SESSION: &str = no_time_limits!(false);

#[derive(Debug)]
pub(crate) struct Postgres;

#[async_trait]
impl Dialect for Postgres {
    fn backend(&self) -> DbBackend {
        DbBackend::Postgres
    }

    async fn connect(&self, target: &Target) -> Result<Box<dyn Session>, ConnectError> {
        Ok(Box::new(settings::open(target).await?))
    }

    /// Configures the pool to roll back every connection that is released. A cancelled `begin` can return a connection
    /// with an open transaction, and the next user's writes would then be acknowledged but lost.
    fn pool(&self, target: &Target) -> ConnectOptions {
        let mut options = ConnectOptions::new(&target.url);
        let modes = target.modes;
        let url = target.url.clone();
        options
            .map_sqlx_postgres_opts(move |options| adjusted(options, &url, modes))
            .map_sqlx_postgres_pool_opts(move |pool| {
                pool.after_connect(move |connection, _| {
                    Box::pin(async move {
                        if !modes.pooled {
                            connection.execute(NO_TIME_LIMITS_IN_SESSION).await?;
                        }
                        Ok(())
                    })
                })
                .after_release(|connection, _| {
                    Box::pin(async move { connection.execute("ROLLBACK").await.map(|_| true) })
                })
            });
        options
    }

    fn classify_migration_error(&self, error: &sqlx::Error) -> Error {
        classify::sqlx_migration_error(error)
    }
}

/// Adjusts the options of sea-orm's connections to work with PgBouncer, which rejects startup parameters and, in
/// transaction mode, loses prepared statements.
fn adjusted(mut options: PgConnectOptions, url: &str, modes: Modes) -> PgConnectOptions {
    if !url.contains("&sslrootcert=") {
        // Clear the CA file that the driver took from PGSSLROOTCERT, because the driver would treat the value `system`
        // as a file name. Whenever the variable applies, its value has already been added to the URL.
        options = options.ssl_root_cert_from_pem(Vec::new());
    }
    let name = options.get_application_name().unwrap_or(APPLICATION_NAME).to_owned();
    let options = options.application_name(&name).extra_float_digits(None);
    if modes.pooled { options.statement_cache_capacity(0) } else { options }
}

#[cfg(test)]
mod tests;
