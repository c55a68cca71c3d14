//! `callboard indexes list|prune`.

use std::{
    fmt,
    io::{self, Write},
    time::Duration,
};

use callboard_proto::control::v1::{
    BuildProgress, ListIndexesRequest, ListIndexesResponse, PruneIndexesRequest,
};
use clap::{Subcommand, builder::NonEmptyStringValueParser};
use serde::Serialize;

use crate::{
    args::Global,
    connection::Connection,
    failure::Failure,
    output::{self, Confirmation, Format, Printable},
    progress::Progress,
};

/// How often `--wait` asks for the status.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often a change of a rollout asks whether the queries have followed it.
const CHANGE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The subcommands of `callboard indexes`.
#[derive(Subcommand)]
pub(crate) enum IndexesCommand {
    /// List indexes with their build progress, and declared queries
    List {
        /// Actor type. Default: all types of the system
        #[arg(value_name = "TYPE")]
        actor_type: Option<String>,
        /// Wait until all listed indexes are ready. --timeout does not limit the wait
        #[arg(long)]
        wait: bool,
    },
    /// Apply the changes that otherwise wait for a minute: a rollback, the removal of indexes and queries that no
    /// connected host declares, and a shorter log retention
    Prune {
        /// Actor type. One of its hosts must be connected
        #[arg(value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
        actor_type: String,
    },
}

#[derive(Serialize)]
struct IndexList {
    items: Vec<Index>,
    queries: Vec<DeclaredQuery>,
    declarations: Vec<Declarations>,
    truncated: bool,
}

#[derive(Serialize)]
struct Index {
    r#type: String,
    name: String,
    fields: String,
    ready: bool,
    build: Option<Build>,
}

#[derive(Serialize)]
struct DeclaredQuery {
    r#type: String,
    name: String,
    sql: String,
}

/// The host version whose declarations are in effect.
#[derive(Serialize)]
struct Declarations {
    r#type: String,
    version: String,
    #[serde(skip)]
    changing: bool,
}

/// The progress of a scan over a type's actors.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Build {
    actors_done: u64,
    actors_total: u64,
    shards_waiting: u32,
    error: String,
}

// === impl IndexesCommand ===

impl IndexesCommand {
    /// Runs the subcommand.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let system = global.system.clone();
        match self {
            Self::List { actor_type, wait } => {
                if actor_type.is_none() {
                    connection.check_system(&system).await?;
                }
                let request = ListIndexesRequest { system, r#type: actor_type.unwrap_or_default() };
                list(global, &connection, &request, wait).await
            }
            Self::Prune { actor_type } => {
                let request = PruneIndexesRequest { system, r#type: actor_type.clone() };
                connection.call(connection.queries().prune_indexes(request)).await?;
                global.reporter().note(&format!(
                    "{actor_type} now has only the indexes and queries that its hosts declare"
                ));
                global.confirm(&Confirmation::new("pruned", "type", &actor_type))
            }
        }
    }
}

/// Waits until a change of the rollout has reached a type's queries, so that the next command sees them. The rollout has
/// changed in any case, so an error only ends the wait.
pub(super) async fn await_declarations(global: &Global, connection: &Connection, name: &str) {
    let request = ListIndexesRequest { system: global.system.clone(), r#type: name.to_owned() };
    let wait = async {
        while let Ok(listed) =
            connection.call(connection.queries().list_indexes(request.clone())).await
            && listed.declarations.iter().any(|status| status.changing)
        {
            tokio::time::sleep(CHANGE_POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(global.timeout, wait).await.is_err() {
        global.reporter().warn(&format!(
            "the queries of {name} have not followed the rollout yet; see `callboard indexes list {name}`"
        ));
    }
}

async fn list(
    global: &Global,
    connection: &Connection,
    request: &ListIndexesRequest,
    wait: bool,
) -> Result<(), Failure> {
    let mut progress = Progress::new(global.reporter());
    let indexes = loop {
        let list_indexes = async || connection.queries().list_indexes(request.clone()).await;
        let listed = IndexList::from(connection.call_with_retry(list_indexes).await?);
        if let Some(index) = listed.items.iter().find(|index| wait && !index.ready) {
            progress.report(&format!("{} of {} is {}", index.name, index.r#type, index.status()));
        } else if let Some(status) = listed.declarations.iter().find(|it| wait && it.changing) {
            progress.report(&format!("the declarations of {} are changing", status.r#type));
        } else {
            break listed;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let mut printer = global.printer();
    match global.output {
        Format::Table | Format::Json => printer.one(&indexes)?,
        Format::Name => printer.list(&indexes.items, false)?,
        Format::Jsonl => {
            printer.list(&indexes.items, false)?;
            printer.list(&indexes.queries, false)?;
        }
    }
    Ok(())
}

impl From<ListIndexesResponse> for IndexList {
    fn from(listed: ListIndexesResponse) -> Self {
        let items = listed.indexes.into_iter().map(|index| {
            let declared = index.definition.unwrap_or_default();
            Index {
                r#type: index.r#type,
                name: declared.name,
                fields: declared.fields,
                ready: index.build.is_none(),
                build: index.build.map(Build::from),
            }
        });
        let queries = listed.queries.into_iter().map(|query| {
            let declared = query.definition.unwrap_or_default();
            DeclaredQuery { r#type: query.r#type, name: declared.name, sql: declared.sql }
        });
        let declarations = listed.declarations.into_iter().map(|status| Declarations {
            r#type: status.r#type,
            version: status.version,
            changing: status.changing,
        });
        Self {
            items: items.collect(),
            queries: queries.collect(),
            declarations: declarations.collect(),
            truncated: false,
        }
    }
}

impl Printable for IndexList {
    const KIND: &'static str = "IndexList";
    const COLUMNS: &'static [&'static str] = &[];

    fn cells(&self) -> Vec<String> {
        Vec::new()
    }

    fn name(&self) -> String {
        String::new()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        output::columns(out, Index::COLUMNS, self.items.iter().map(Printable::cells))?;
        if !self.queries.is_empty() {
            writeln!(out)?;
            output::columns(
                out,
                DeclaredQuery::COLUMNS,
                self.queries.iter().map(Printable::cells),
            )?;
        }
        if self.declarations.iter().all(|status| status.version.is_empty()) {
            return Ok(());
        }
        writeln!(out)?;
        let rows = self.declarations.iter().map(|it| vec![it.r#type.clone(), it.version.clone()]);
        output::columns(out, &["TYPE", "VERSION IN EFFECT"], rows)
    }
}

impl Index {
    fn status(&self) -> String {
        self.build.as_ref().map_or_else(|| "ready".into(), |build| format!("building: {build}"))
    }
}

impl Printable for Index {
    const KIND: &'static str = "Index";
    const COLUMNS: &'static [&'static str] = &["TYPE", "INDEX", "FIELDS", "STATUS"];

    fn cells(&self) -> Vec<String> {
        vec![self.r#type.clone(), self.name(), self.fields.clone(), self.status()]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

impl Printable for DeclaredQuery {
    const KIND: &'static str = "DeclaredQuery";
    const COLUMNS: &'static [&'static str] = &["TYPE", "QUERY", "SQL"];

    fn cells(&self) -> Vec<String> {
        let lines: Vec<_> = self.sql.trim().lines().map(str::trim).collect();
        vec![self.r#type.clone(), self.name(), lines.join(" ")]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

// === impl Build ===

impl From<BuildProgress> for Build {
    fn from(progress: BuildProgress) -> Self {
        let BuildProgress { actors_done, actors_total, shards_waiting, error } = progress;
        Self { actors_done, actors_total, shards_waiting, error }
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actors_done = self.actors_done;
        match (self.shards_waiting, self.actors_total) {
            (0, 0) => write!(f, "{actors_done} actors done")?,
            (0, total) => write!(f, "{actors_done} of {} actors done", total.max(actors_done))?,
            (shards, _) => write!(f, "waiting for {shards} shards")?,
        }
        if !self.error.is_empty() {
            write!(f, "; retrying after an error: {}", self.error)?;
        }
        Ok(())
    }
}
