//! `callboard backup verify|restore-actors`. Both export the actors of a temporary node that runs on a restored backup.

use std::{fs::File, io};

use callboard_proto::{control::v1::ImportLogRequest, types::v1::ActorId};
use callboard_server::backup::{TemporaryCopy, show_time};
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;

use super::{
    ImportArgs,
    export::writer::Writer,
    input::Input,
    log::{CONCURRENT_LOGS, StoredLog},
    projections::Projections,
    selection::Selection,
};
use crate::{
    actor_ref::name_of,
    args::Global,
    commands::backup::source::{Location, Time, failure},
    confirm::confirm,
    connection::Connection,
    failure::{Exit, Failure},
    output::{Printable, Reporter},
    security::Route,
};

/// The arguments of `callboard backup verify`.
#[derive(Args)]
#[command(
    after_help = "Checks the checksums, the database's structure and the cluster metadata, and reads every actor's state \
                  and log.\nThe copy is written to TMPDIR, which needs space for the whole database."
)]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    time: Time,
}

/// The arguments of `callboard backup restore-actors`.
#[derive(Args)]
#[command(mut_arg("at", |at| at.required(true).help("Time to restore, such as 2027-01-31T09:00:00Z or \"10m ago\"")))]
#[command(
    after_help = "Each actor is replaced between two turns. Its timers and pending calls stay as they are. Actors that did not \
                  exist at the time are not changed.\nThe backup is first restored to TMPDIR, which needs space for the whole \
                  database.\n\nExample:\n  callboard backup restore-actors s3://acme/shop --at \"2h ago\" --type Cart --key u1"
)]
pub(crate) struct RestoreActorsArgs {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    time: Time,
    #[command(flatten)]
    selection: Selection,
    /// Print the actors as they are in the backup, in the format of `callboard export`, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// The result of either command.
#[derive(Serialize)]
struct Summary {
    result: &'static str,
    time: String,
    actors: usize,
}

impl Printable for Summary {
    const KIND: &'static str = "BackupActors";
    const COLUMNS: &'static [&'static str] = &["RESULT", "TIME", "ACTORS"];

    fn cells(&self) -> Vec<String> {
        vec![self.result.to_owned(), self.time.clone(), self.actors.to_string()]
    }

    fn name(&self) -> String {
        self.time.clone()
    }
}

async fn open(
    location: &Location,
    time: &Time,
    global: &Global,
) -> Result<(TemporaryCopy, Connection), Failure> {
    let (url, config) = location.load()?;
    global.reporter().note("restoring the backup into a temporary directory");
    let copy = TemporaryCopy::open(&config, &time.request(url)).await.map_err(failure)?;
    global.reporter().note(&format!("reading the state of {}", show_time(copy.time)));
    let bearer = Some(format!("Bearer {}", copy.key()).parse().map_err(failure)?);
    let route = Route { address: copy.address().to_string(), tls: None, identity: None, bearer };
    Ok((copy, Connection::open(route, global.timeout).await?))
}

impl VerifyArgs {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let (copy, past) = Box::pin(open(&self.location, &self.time, global)).await?;
        copy.check_integrity().await.map_err(failure)?;
        let scan = Selection::default().scan(&past, "").await?;
        let actors =
            Writer::new(&past, global.reporter(), Box::new(io::sink()), true).copy(scan).await?;
        Ok(global.printer().one(&Summary {
            result: "verified",
            time: show_time(copy.time),
            actors,
        })?)
    }
}

impl RestoreActorsArgs {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let Selection { types, keys, prefix, tags } = &self.selection;
        if types.is_empty() && keys.is_empty() && prefix.is_none() && tags.is_empty() {
            return Err(Failure::usage("select the actors with --type, --key, --prefix or --tag"));
        }
        let live = if self.dry_run { None } else { Some(global.connect().await?) };
        let (copy, past) = Box::pin(open(&self.location, &self.time, global)).await?;
        let time = show_time(copy.time);
        let file = copy.directory().join("actors.jsonl");
        let out: Box<dyn io::Write + Send> = match live {
            Some(_) => Box::new(File::create(&file)?),
            None => super::export::stdout(),
        };
        let scan = self.selection.scan(&past, &global.system).await?;
        let writer = Writer::new(&past, global.reporter(), out, true).with_times(!self.dry_run);
        let count = writer.copy(scan).await?;
        if count == 0 {
            let text = format!("none of the selected actors existed at {time}");
            return Err(Failure::new(Exit::NotFound, "UNKNOWN_ACTOR", text));
        }
        let Some(live) = live else { return Ok(()) };
        if !self.yes {
            let what = format!("this replaces {count} actors with their state of {time}");
            confirm(&what, "check the actors with --dry-run, and then add --yes").await?;
        }
        let restore = async {
            let actors = ImportArgs::replace_all(
                Input::of_file(file, self.selection.clone()),
                &live,
                global,
            )
            .await?;
            self.clear_later_logs(&past, &live, global).await.map(|()| actors)
        };
        let again = "some actors may have been restored; it is safe to run the command again";
        let actors = restore.await.map_err(|failure| failure.advice_also(again))?;
        Ok(global.printer().one(&Summary { result: "restored", time, actors })?)
    }

    /// An import keeps the log of an actor that has none in the file. Also reports the keys that the backup lacks.
    async fn clear_later_logs(
        &self,
        past: &Connection,
        live: &Connection,
        global: &Global,
    ) -> Result<(), Failure> {
        let mut missing = self.selection.keys.clone();
        let mut projections = Projections::default();
        let mut scan = self.selection.scan(past, &global.system).await?;
        while let Some(page) = scan.next_page(past).await? {
            let mut restored = Vec::new();
            for actor in page.into_iter().filter_map(|data| data.actor) {
                missing.retain(|key| *key != actor.key);
                // The import has already warned of the projections that it skips.
                if self.selection.types.len() == 1
                    || !projections.has(live, &actor, Reporter { level: -1 }).await?
                {
                    restored.push(clear_later_log(past, live, actor));
                }
            }
            stream::iter(restored).buffer_unordered(CONCURRENT_LOGS).try_collect::<()>().await?;
        }
        for key in missing {
            global.reporter().warn(&format!(
                "no actor with the key {key:?} existed at that time, so none was changed"
            ));
        }
        Ok(())
    }
}

async fn clear_later_log(
    past: &Connection,
    live: &Connection,
    actor: ActorId,
) -> Result<(), Failure> {
    let first_page =
        async |connection| StoredLog { connection, actor: actor.clone() }.page(0).await;
    if first_page(live).await?.is_empty() || !first_page(past).await?.is_empty() {
        return Ok(());
    }
    let request = ImportLogRequest { actor: Some(actor.clone()), entries: Vec::new(), after: 0 };
    live.call(live.data().import_log(request))
        .await
        .map(drop)
        .map_err(|failure| failure.at(&name_of(&actor)))
}
