//! The dialect of PostgreSQL, and of the databases that speak its protocol.

mod classify;
mod session;
mod settings;
mod sql;

use async_trait::async_trait;
use callboard_statestore::Error;
use sea_orm::ConnectOptions;
use sqlx::{Executor, postgres::PgConnectOptions};

use crate::shared::{
    Dialect,
    address::Modes,
    dialect::{Session, Target, Unusable},
};

/// Prepared statements per connection: those of `sql.rs`, of which some exist per spill table.
const STATEMENTS: usize = 256;

#[derive(Debug)]
pub(crate) struct Postgres;

#[async_trait]
impl Dialect for Postgres {
    async fn connect(&self, target: &Target) -> Result<Box<dyn Session>, Unusable> {
        let options = target.url.parse().map_err(|error| classify::connecting(&error))?;
        Ok(Box::new(settings::open(&adjusted(options, target.modes), target).await?))
    }

    /// A `begin` that is cancelled can give a connection with an open transaction back to the pool, and what the next user
    /// writes is then acknowledged and lost; so every connection that comes back is rolled back first.
    fn pool(&self, target: &Target) -> ConnectOptions {
        let (mut options, modes) = (ConnectOptions::new(&target.url), target.modes);
        options
            .map_sqlx_postgres_opts(move |options| adjusted(options, modes))
            .map_sqlx_postgres_pool_opts(|pool| {
                pool.after_release(|connection, _| {
                    Box::pin(async move { connection.execute("ROLLBACK").await.map(|_| true) })
                })
            });
        options
    }

    fn migrating(&self, error: &sqlx::Error) -> Error {
        classify::migrating(error)
    }
}

/// PgBouncer refuses settings at the start of a connection, and in transaction mode loses what was prepared.
fn adjusted(options: PgConnectOptions, modes: Modes) -> PgConnectOptions {
    let name = options.get_application_name().unwrap_or("callboard").to_owned();
    options
        .application_name(&name)
        .extra_float_digits(None)
        .statement_cache_capacity(if modes.pooled { 0 } else { STATEMENTS })
}

#[cfg(test)]
mod tests;
