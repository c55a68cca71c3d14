//! The rows of `store_meta` that decide which database a cluster uses.
//!
//! | Step | Old database | New database |
//! |---|---|---|
//! | Begin | The row `move` has the move's id. | The cluster id is a *reservation*. |
//! | Switch | `move` says so, and the cluster id names the new database. | |
//! | Activate | | The cluster id is the real one. |
//!
//! The switch is the commit point. It succeeds only while `move` has the id, so any node can *settle* a move: it deletes the
//! row, or learns that the move has switched. No release accepts a store with a foreign cluster id, so the two databases are
//! never usable at the same time.

use async_recursion::async_recursion as boxed;
use callboard_migrations::entities::store_meta::{Column, Entity};
use callboard_statestore::Error;
use sea_orm::{
    ColumnTrait as _, DbBackend,
    sea_query::{Condition, Query},
};
use serde::{Deserialize, Serialize};

use crate::{
    SqlStore,
    maintenance::{Executor, Task, set_meta},
    marks::{CLUSTER_ROW, RESTORED_ROW},
    requests::WriteRequest,
    select::{Select, from},
};

const MOVE_ROW: &str = "move";
const SWITCHED: &str = "switched ";
const RESERVED: &str = "(unfinished move ";
const MOVED: &str = "(moved to ";

/// Identifies a move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// A random id.
    pub id: String,
    /// The id of the cluster whose store moves.
    pub cluster: String,
}

/// An idempotent transaction on the old database. Its result is true if this move has switched.
#[derive(Debug)]
pub(crate) enum Step {
    Begin,
    /// Has the URL of the new database, without its password.
    Switch(String),
    Settle,
    /// Has the cluster id.
    Undo(String),
}

impl Move {
    pub(super) fn reservation(&self) -> String {
        format!("{RESERVED}{} of cluster {})", self.id, self.cluster)
    }

    pub(super) fn is_of_same_cluster(&self, owner: &str) -> bool {
        owner.starts_with(RESERVED) && owner.ends_with(&format!(" of cluster {})", self.cluster))
    }

    /// Stands for whichever move a store records.
    #[must_use]
    pub fn any(cluster: &str) -> Self {
        Self { id: String::new(), cluster: cluster.to_owned() }
    }

    /// Records the move, in place of any other that has not switched.
    #[boxed]
    pub async fn begin(&self, source: &SqlStore) -> Result<(), Error> {
        self.run(source, Step::Begin).await.map(drop)
    }

    /// Retires the old database. Returns false if the move was settled first.
    #[boxed]
    pub async fn switch(&self, source: &SqlStore, shown_url: &str) -> Result<bool, Error> {
        self.run(source, Step::Switch(shown_url.to_owned())).await
    }

    /// Returns true if the move has switched, and otherwise makes sure that it never will.
    #[boxed]
    pub async fn settle(&self, source: &SqlStore) -> Result<bool, Error> {
        self.run(source, Step::Settle).await
    }

    /// Makes a restored copy of the old database usable again, even if the move has switched.
    #[boxed]
    pub async fn undo(&self, copy: &SqlStore) -> Result<(), Error> {
        self.run(copy, Step::Undo(self.cluster.clone())).await.map(drop)
    }

    /// Gives the new database to the cluster, after the switch.
    #[boxed]
    pub async fn activate(&self, target: &SqlStore) -> Result<(), Error> {
        target.replace_cluster(&self.reservation(), &self.cluster).await
    }

    async fn run(&self, source: &SqlStore, step: Step) -> Result<bool, Error> {
        let task = Task::Move(self.id.clone(), step);
        source.monitor(|reply| WriteRequest::Maintain(task, reply)).await
    }
}

impl Step {
    pub(crate) async fn run<E: Executor>(&self, db: &mut E, id: &str) -> Result<bool, E::Error> {
        let stored = lock_meta(db, MOVE_ROW).await?.unwrap_or_default();
        let mut delete = Query::delete().from_table(Entity).take();
        delete.and_where(Column::Name.eq(MOVE_ROW));
        if let Self::Undo(cluster) = self {
            set_meta(db, CLUSTER_ROW, cluster).await?;
            return db.execute(delete).await.map(|()| false);
        }
        if let Some(switched) = stored.strip_prefix(SWITCHED) {
            return Ok(switched == id || id.is_empty());
        }
        match self {
            Self::Begin => set_meta(db, MOVE_ROW, id).await.map(|()| false),
            _ if stored.is_empty() || stored != id && !id.is_empty() => Ok(false),
            Self::Switch(url) => {
                set_meta(db, MOVE_ROW, &format!("{SWITCHED}{id}")).await?;
                set_meta(db, CLUSTER_ROW, &format!("{MOVED}{url})")).await.map(|()| true)
            }
            Self::Settle | Self::Undo(_) => db.execute(delete).await.map(|()| false),
        }
    }
}

/// Returns why a store with this cluster id cannot be used, if a move is the reason.
pub(crate) fn explain(cluster: &str) -> Option<String> {
    if let Some(url) = cluster.strip_prefix(MOVED).and_then(|rest| rest.strip_suffix(')')) {
        return Some(format!("its data was moved to {url}; set store.url to that database"));
    }
    let text = "it holds the copy of a `callboard store move` that did not finish; set store.url to the old database";
    cluster.starts_with(RESERVED).then(|| text.to_owned())
}

/// Reads the rows of `marks.rs`.
pub(super) fn marks(backend: DbBackend) -> Select<(String, String)> {
    let mut select = from(Entity);
    select.columns([Column::Name, Column::Value]);
    select.cond_where(
        Condition::any().add(Column::Name.starts_with("mark")).add(Column::Name.eq(RESTORED_ROW)),
    );
    Select::new(backend, &select, |row| Ok((row.text(0)?.to_owned(), row.text(1)?.to_owned())))
}

pub(super) async fn lock_meta<E: Executor>(
    db: &mut E,
    name: &str,
) -> Result<Option<String>, E::Error> {
    let mut lock = from(Entity);
    lock.column(Column::Value).and_where(Column::Name.eq(name)).lock_exclusive();
    Ok(db.select(Select::new(db.backend(), &lock, |row| Ok(row.text(0)?.to_owned()))).await?.pop())
}
