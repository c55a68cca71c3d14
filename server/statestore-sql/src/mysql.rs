//! The dialect for MariaDB and MySQL: a single server, a primary with replicas, or a Galera cluster.

mod classify;
mod session;
mod settings;
mod sql;

use async_trait::async_trait;
use callboard_statestore::Error;
use sea_orm::{ConnectOptions, DbBackend};
use sqlx::Executor;

use crate::shared::{
    Dialect,
    dialect::{ConnectError, Session, Target},
};

/// Session settings that override the server's defaults.
const POOL_SETTINGS: &str =
    "SET autocommit = ON, sql_mode = STRICT_ALL_TABLES, default_storage_engine = InnoDB";

/// Turns off the time limits of a session. Limits that cannot be turned off are set to one day. The statement has two
/// executable SQL comments: only MariaDB runs the first, and only MySQL runs the second.
const NO_TIME_LIMITS: &str = "SET net_read_timeout = 86400, net_write_timeout = 86400, wait_timeout = 86400 \
    /*M! , max_statement_time = 0, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0, \
    idle_write_transaction_timeout = 0 */ /*!80000 , max_execution_time = 0 */";

#[derive(Debug)]
pub(crate) struct MySql;

#[async_trait]
impl Dialect for MySql {
    fn backend(&self) -> DbBackend {
        DbBackend::MySql
    }

    async fn connect(&self, target: &Target) -> Result<Box<dyn Session>, ConnectError> {
        Ok(Box::new(settings::open(target).await?))
    }

    fn pool(&self, target: &Target) -> ConnectOptions {
        let mut options = ConnectOptions::new(&target.url);
        options.map_sqlx_mysql_pool_opts(|pool| {
            pool.after_connect(|connection, _| {
                Box::pin(async move {
                    connection.execute(POOL_SETTINGS).await?;
                    connection.execute(NO_TIME_LIMITS).await.map(drop)
                })
            })
        });
        options
    }

    fn classify_migration_error(&self, error: &sqlx::Error) -> Error {
        classify::migration_error(error)
    }
}
