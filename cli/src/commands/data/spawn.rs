//! `callboard import --from-spawn`: reads Spawn's state table as batches of actors.

mod cipher;
mod database;
mod parents;

use std::collections::{BTreeMap, HashMap};

use callboard_proto::{
    control::v1::{ActorData, ListActorTypesRequest},
    types::v1::{ActorId, Kind},
};
use callboard_proxy::spawn::{DIRECTORY_TYPE, directory_entry, to_payload};
use callboard_statestore_sql::{
    spawn_snapshots::{Snapshot, Snapshots},
    without_password,
};
use clap::Args;
use prost::Message as _;
use prost_types::Any;

use super::{
    input::{Batch, Input},
    selection::Selection,
};
use crate::{
    connection::Connection,
    failure::{Exit, Failure},
};
use cipher::Cipher;
use parents::Parent;

#[derive(Args, Default)]
#[command(next_help_heading = "Spawn options")]
pub(super) struct SpawnArgs {
    /// Read Spawn's PostgreSQL, MariaDB or MySQL database instead of a file. Without a URL, Spawn's PROXY_DATABASE_*
    /// variables are used. The states are decrypted with SPAWN_STATESTORE_KEY
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "",
        conflicts_with_all = ["file", "from_line", "into_system"])]
    pub(super) from_spawn: Option<String>,

    /// Unnamed actor from which the matching actors were spawned, repeatable. PATTERN is an actor name with an optional
    /// *, or the full name of the state's message. The first match applies
    #[arg(long, value_name = "TYPE[=PATTERN]", requires = "from_spawn", conflicts_with = "file")]
    parent: Vec<Parent>,

    /// Leave out the rows that are neither a registered actor nor matched by --parent
    #[arg(long, requires = "from_spawn", conflicts_with = "file")]
    skip_unmatched: bool,
}

/// One pass over Spawn's table.
pub(super) struct SpawnReader<'a> {
    args: &'a SpawnArgs,
    selection: &'a Selection,
    /// The URL without its password.
    database: String,
    snapshots: Snapshots,
    cipher: Cipher,
    /// The kinds of the registered types, by system and name.
    kinds: HashMap<String, BTreeMap<String, Kind>>,
    /// The types under which each name has occurred, by system and name.
    seen: HashMap<(String, String), Vec<String>>,
    page: std::vec::IntoIter<Snapshot>,
    batch: Batch,
    rows: u64,
    pub(super) unmatched: u64,
}

impl<'a> SpawnReader<'a> {
    /// Connects to Spawn's database, or returns `None` if the input is a file.
    pub(super) async fn open(
        args: &'a SpawnArgs,
        input: &'a Input,
    ) -> Result<Option<Self>, Failure> {
        let url = match args.from_spawn.as_deref().map(str::trim) {
            None => return Ok(None),
            Some("") => database::url_from_env()?,
            Some(url) => url.to_owned(),
        };
        let selection = &input.selection;
        let cipher = Cipher::from_env()?;
        let database = without_password(&url);
        selection.check()?;
        let snapshots =
            Snapshots::open(&url).await.map_err(|cause| unreadable(&database, &cause))?;
        let (kinds, page, batch) = Default::default();
        Ok(Some(Self {
            args,
            selection,
            database,
            snapshots,
            cipher,
            kinds,
            seen: HashMap::new(),
            page,
            batch,
            rows: 0,
            unmatched: 0,
        }))
    }

    /// Returns the next batch. With a `system` other than `default`, reads only that system's rows.
    pub(super) async fn next(
        &mut self,
        connection: &Connection,
        system: &str,
    ) -> Result<Option<Batch>, Failure> {
        while let Some(row) = self.next_row().await? {
            if system != "default" && row.system != system {
                continue;
            }
            if !self.kinds.contains_key(&row.system) {
                self.kinds
                    .insert(row.system.clone(), registered_kinds(connection, &row.system).await?);
            }
            let place = place(&row.system, &row.actor);
            let actors = self.convert(row).map_err(|failure| failure.at(&place))?;
            let bytes = actors.iter().map(ActorData::encoded_len).sum();
            let full = (!self.batch.has_capacity(actors.len(), bytes))
                .then(|| std::mem::take(&mut self.batch));
            for actor in actors {
                self.batch.push(self.rows, actor.encoded_len(), actor);
            }
            if full.is_some() {
                return Ok(full);
            }
        }
        Ok(Some(std::mem::take(&mut self.batch)).filter(|batch| !batch.actors.is_empty()))
    }

    async fn next_row(&mut self) -> Result<Option<Snapshot>, Failure> {
        if self.page.len() == 0 {
            let page = self.snapshots.next_page().await;
            self.page = page.map_err(|cause| unreadable(&self.database, &cause))?.into_iter();
        }
        self.rows += 1;
        Ok(self.page.next())
    }

    /// Returns the row's actor and, for a spawned actor, its directory entry.
    fn convert(&mut self, row: Snapshot) -> Result<Vec<ActorData>, Failure> {
        let kinds = &self.kinds[&row.system];
        let mut parents =
            self.args.parent.iter().filter(|rule| rule.matches(&row.actor, &row.data_type));
        let parent =
            parents.next().map(|rule| &rule.actor_type).filter(|_| !kinds.contains_key(&row.actor));
        let actor_type = parent.unwrap_or(&row.actor);
        if !kinds.contains_key(actor_type) {
            self.unmatched += 1;
            let is_skipped = self.args.skip_unmatched && (parent.is_none() || kinds.is_empty());
            return if is_skipped { Ok(Vec::new()) } else { Err(unmatched(kinds, parent)) };
        }
        let tags: Option<HashMap<String, String>> = match row.tags.as_str() {
            "" => None,
            text => serde_json::from_str(text)
                .map_err(|error| Failure::usage(format!("the tags are invalid: {error}")))?,
        };
        let id = ActorId { system: row.system, r#type: actor_type.clone(), key: row.actor };
        let tags = tags.unwrap_or_default();
        if !self.selection.has(&id, &tags) {
            return Ok(Vec::new());
        }
        let types = self.seen.entry((id.system.clone(), id.key.clone())).or_default();
        if types.contains(&id.r#type) {
            let message = "the table has several rows for this actor, from different parents";
            return Err(Failure::new(Exit::Conflict, "DUPLICATE_ACTOR", message).advice(
                "separate them by their state's message with --parent, or delete the outdated row in a copy of the table",
            ));
        }
        types.push(id.r#type.clone());
        let needs_directory_entry = types.len() == 1 && kinds.contains_key(DIRECTORY_TYPE);
        let value = self.cipher.decrypt(row.data).map_err(Failure::usage)?;
        let state = to_payload(Any { type_url: row.data_type, value });
        let entry = parent.filter(|_| needs_directory_entry).map(|parent| ActorData {
            actor: Some(ActorId { r#type: DIRECTORY_TYPE.to_owned(), ..id.clone() }),
            state: Some(directory_entry(parent)),
            tags: HashMap::new(),
            ..ActorData::default()
        });
        Ok([ActorData { actor: Some(id), state, tags, ..ActorData::default() }]
            .into_iter()
            .chain(entry)
            .collect())
    }
}

/// Names a row in an error.
pub(super) fn place(system: &str, actor: &str) -> String {
    format!("actor {actor:?} in Spawn's system {system:?}")
}

async fn registered_kinds(
    connection: &Connection,
    system: &str,
) -> Result<BTreeMap<String, Kind>, Failure> {
    let request = ListActorTypesRequest { system: system.to_owned() };
    let list = async || connection.types().list_actor_types(request.clone()).await;
    let types = match connection.call_with_retry(list).await {
        Err(failure) if failure.exit() == Exit::NotFound => Vec::new(),
        listed => listed?.types,
    };
    Ok(types
        .into_iter()
        .filter_map(|it| it.definition)
        .map(|it| (it.name.clone(), it.kind()))
        .collect())
}

fn unmatched(kinds: &BTreeMap<String, Kind>, parent: Option<&String>) -> Failure {
    if kinds.is_empty() {
        return Failure::new(
            Exit::NotFound,
            "UNKNOWN_SYSTEM",
            "the system has no registered types",
        )
        .advice("register them with `callboard proxy --spawn --register-only -- COMMAND`");
    }
    let unnamed =
        kinds.iter().filter(|(name, kind)| **kind == Kind::Unnamed && *name != DIRECTORY_TYPE);
    let unnamed: Vec<_> = unnamed.map(|(name, _)| name).collect();
    let message = match parent {
        Some(parent) => format!("the parent {parent:?} is not registered"),
        None => {
            "the actor is not registered, and Spawn does not store from which parent it was spawned"
                .to_owned()
        }
    };
    Failure::new(Exit::NotFound, "UNKNOWN_TYPE", message).advice(format!(
        "add --parent TYPE=PATTERN with one of the unnamed actors {unnamed:?}, or --skip-unmatched"
    ))
}

fn unreadable(database: &str, cause: &str) -> Failure {
    Failure::new(
        Exit::Other,
        "SPAWN_DATABASE",
        format!("cannot read Spawn's table `snapshots` in {database}: {cause}"),
    )
}
