//! Reads the table `snapshots` of a Spawn installation, for `callboard import`. It never writes.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use sea_orm::{
    ConnectOptions, ConnectionTrait as _, Database, DatabaseConnection, DbErr, QueryResult,
    Statement,
};

use crate::shared::address::{Address, Family};

/// The number of rows in a page. It is small because a state can have megabytes.
const PAGE_ROWS: usize = 100;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The stored state of one Spawn actor.
#[derive(Debug)]
pub struct Snapshot {
    /// The actor's system.
    pub system: String,
    /// The actor's name. Spawn does not store its parent.
    pub actor: String,
    /// The tags as JSON text, or empty.
    pub tags: String,
    /// The type URL of the state.
    pub data_type: String,
    /// The encrypted state. It is empty if the state's message has only default values.
    pub data: Vec<u8>,
}

/// A cursor over the table, in the order of the primary key.
#[derive(Debug)]
pub struct Snapshots {
    database: DatabaseConnection,
    columns: &'static str,
    last_id: i64,
}

impl Snapshots {
    /// Connects to a PostgreSQL, MariaDB or MySQL database. The URL has the form of the setting `store.url`.
    ///
    /// # Errors
    /// Returns the cause, without the password.
    #[boxed]
    pub async fn open(url: &str) -> Result<Self, String> {
        let address = Address::parse(url)?;
        let columns = match address.family {
            Family::Postgres => r#"id, "system", actor, tags::text, data_type, data"#,
            Family::MySql => {
                "id, CAST(`system` AS CHAR), CAST(actor AS CHAR), CAST(tags AS CHAR), CAST(data_type AS CHAR), data"
            }
        };
        let mut options = ConnectOptions::new(address.url(0, false));
        options.max_connections(1).connect_timeout(CONNECT_TIMEOUT).sqlx_logging(false);
        let database = Database::connect(options).await.map_err(|error| {
            let cause = error.to_string().replace(&address.url(0, false), "URL");
            match cause.contains("timed out") {
                true => format!("the server accepted no connection within {CONNECT_TIMEOUT:?}"),
                false => cause,
            }
        })?;
        // Spawn's ids are hashes, which are never negative.
        Ok(Self { database, columns, last_id: -1 })
    }

    /// Returns the next rows, or none at the end of the table.
    ///
    /// # Errors
    /// Returns the database's error.
    #[boxed]
    pub async fn next_page(&mut self) -> Result<Vec<Snapshot>, String> {
        let Self { database, columns, last_id } = &*self;
        let sql = format!(
            "SELECT {columns} FROM snapshots WHERE id > {last_id} ORDER BY id LIMIT {PAGE_ROWS}"
        );
        let rows = database
            .query_all_raw(Statement::from_string(database.get_database_backend(), sql))
            .await;
        rows.and_then(|rows| rows.iter().map(|row| self.read(row)).collect())
            .map_err(|error| error.to_string())
    }

    fn read(&mut self, row: &QueryResult) -> Result<Snapshot, DbErr> {
        let text =
            |index| row.try_get_by_index::<Option<String>>(index).map(Option::unwrap_or_default);
        self.last_id = row.try_get_by_index(0)?;
        let data = row.try_get_by_index::<Option<Vec<u8>>>(5)?.unwrap_or_default();
        Ok(Snapshot {
            system: text(1)?,
            actor: text(2)?,
            tags: text(3)?,
            data_type: text(4)?,
            data,
        })
    }
}
