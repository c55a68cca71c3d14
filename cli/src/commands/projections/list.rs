//! `callboard projections list [TYPE]`.

use std::time::Duration;

use callboard_proto::control::v1::{ListProjectionsRequest, ProjectionStatus, SourceStatus};
use clap::Args;
use serde::Serialize;
use tokio::time::Instant;

use crate::{
    args::Global,
    commands::indexes::{Build, POLL_INTERVAL},
    connection::Connection,
    failure::{Exit, Failure},
    output::{self, Format, Printable},
    progress::Progress,
};

/// The lag in milliseconds from which the status suggests that the projection is failing.
const BEHIND_MS: u64 = 10_000;

/// The arguments of `callboard projections list`.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// Actor type of the projection. Default: all projections of the system
    #[arg(value_name = "TYPE")]
    actor_type: Option<String>,

    /// Wait until the projections have processed all earlier changes. Exits with code 6 if one has dead letters or a
    /// source that sends no changes, or needs a rebuild. --timeout does not limit the wait
    #[arg(long)]
    wait: bool,
}

/// One source of a projection, with the status of the projection itself.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Source {
    projection: String,
    generation: u64,
    needs_rebuild: bool,
    rebuild_cause: String,
    rebuilding: bool,
    clearing: Option<Build>,
    switching: Option<Build>,
    source: String,
    action: String,
    build: Option<Build>,
    pending: u64,
    lag_ms: u64,
    dead_letters: u64,
    /// True if the three figures above are lower bounds.
    truncated: bool,
    problem: String,
    failure: String,
    /// The status in one or two words.
    status: &'static str,
}

/// Waits until a projection has applied all earlier changes. Returns the reason if it is not up to date even then.
pub(crate) async fn catch_up(
    global: &Global,
    connection: &Connection,
    projection: &str,
) -> Result<Option<Failure>, Failure> {
    let args = ListArgs { actor_type: Some(projection.to_owned()), wait: true };
    Ok(args.poll(global, connection, false).await?.1)
}

// === impl ListArgs ===

impl ListArgs {
    /// Prints one row for each source.
    pub(super) async fn run(self, global: &Global, connection: &Connection) -> Result<(), Failure> {
        if self.actor_type.is_none() {
            connection.check_system(&global.system).await?;
        }
        let (mut sources, obstacle) = self.poll(global, connection, true).await?;
        if global.output == Format::Name {
            sources.dedup_by(|one, other| one.projection == other.projection);
        }
        global.printer().list(&sources, false)?;
        obstacle.map_or(Ok(()), Err)
    }

    /// Returns the sources after any wait, and any obstacle that keeps them from being up to date.
    async fn poll(
        &self,
        global: &Global,
        connection: &Connection,
        ends_at_obstacle: bool,
    ) -> Result<(Vec<Source>, Option<Failure>), Failure> {
        let mut progress = Progress::new(global.reporter());
        let mut since = None::<Instant>;
        loop {
            let waited = since.map(|since| since.elapsed()).unwrap_or_default();
            let sources = self.read(global, connection).await?;
            let obstacle = sources.iter().find_map(Source::obstacle).filter(|_| self.wait);
            let can_catch_up = |source: &&Source| source.problem.is_empty();
            match sources.iter().filter(can_catch_up).find(|it| !it.has_caught_up(waited)) {
                Some(source) if self.wait && !(ends_at_obstacle && obstacle.is_some()) => {
                    progress.report(&format!(
                        "{} is {}; {} changes are pending",
                        source.projection,
                        source.describe_status(),
                        source.pending
                    ));
                }
                _ => return Ok((sources, obstacle)),
            }
            // Only changes older than the wait must be applied. Restart the wait during a build, to include its changes.
            let is_building = sources.iter().any(Source::is_building);
            since = (!is_building).then(|| since.unwrap_or_else(Instant::now));
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn read(&self, global: &Global, connection: &Connection) -> Result<Vec<Source>, Failure> {
        let request = ListProjectionsRequest {
            system: global.system.clone(),
            r#type: self.actor_type.clone().unwrap_or_default(),
        };
        let send_request = async || connection.queries().list_projections(request.clone()).await;
        let projections = connection.call_with_retry(send_request).await?.projections;
        if projections.is_empty()
            && let Some(name) = &self.actor_type
        {
            return Err(Failure::new(
                Exit::NotFound,
                "UNKNOWN_TYPE",
                format!("{name} is not a projection"),
            )
            .advice("list the projections with `callboard projections list`"));
        }
        Ok(projections.into_iter().flat_map(Source::all_of).collect())
    }
}

// === impl Source ===

impl Source {
    fn all_of(mut projection: ProjectionStatus) -> impl Iterator<Item = Self> {
        // A projection is listed even while none of its sources is in effect.
        if projection.sources.is_empty() {
            projection.sources.push(SourceStatus::default());
        }
        projection.sources.into_iter().map(move |source| {
            let declared = source.definition.unwrap_or_default();
            let mut row = Self {
                projection: projection.r#type.clone(),
                generation: projection.generation,
                needs_rebuild: projection.needs_rebuild,
                rebuild_cause: projection.rebuild_cause.clone(),
                rebuilding: projection.rebuilding,
                clearing: projection.clearing.clone().map(Build::from),
                switching: projection.switching.clone().map(Build::from),
                source: declared.r#type,
                action: declared.action,
                build: source.build.map(Build::from),
                pending: source.pending,
                lag_ms: source.lag_ms,
                dead_letters: source.dead_letters,
                truncated: source.truncated,
                problem: source.problem,
                failure: source.failure,
                status: "",
            };
            row.status = row.status_with_detail().0;
            row
        })
    }

    fn is_building(&self) -> bool {
        self.rebuilding || self.clearing.is_some() || self.build.is_some()
    }

    /// Returns true if no pending change is older than the wait. Under load, some changes are always pending.
    fn has_caught_up(&self, waited: Duration) -> bool {
        let has_only_new_changes = self.pending > 0 && Duration::from_millis(self.lag_ms) < waited;
        !self.is_building() && (has_only_new_changes || self.pending == 0)
    }

    /// Returns the reason why waiting cannot bring the projection up to date, if there is one.
    fn obstacle(&self) -> Option<Failure> {
        let name = &self.projection;
        let advice = match self {
            Self { clearing: Some(_), .. } => return None,
            Self { needs_rebuild: true, .. } => {
                format!(
                    "run `callboard projections rebuild {name}`. To keep the data as it is, run `callboard projections \
                     prune {name}` if you only removed a source, and otherwise `callboard projections accept {name}`"
                )
            }
            Self { problem, .. } if !problem.is_empty() => {
                format!("check the source {}", self.source)
            }
            Self { dead_letters: 1.., .. } => {
                "inspect the changes with `callboard dead-letters list`".into()
            }
            _ => return None,
        };
        let text = format!("projection {name} is not up to date: {}", self.describe_status());
        Some(Failure::new(Exit::Conflict, "PROJECTION_INCOMPLETE", text).advice(advice))
    }

    fn status_with_detail(&self) -> (&'static str, String) {
        let step = if self.rebuilding { "rebuilding" } else { "building" };
        match self {
            Self { clearing: Some(build), .. } => ("clearing", build.to_string()),
            Self { needs_rebuild: true, .. } => ("needs rebuild", self.rebuild_cause.clone()),
            Self { problem, .. } if !problem.is_empty() => ("stopped", problem.clone()),
            Self { failure, projection, .. } if !failure.is_empty() => {
                let error = failure.lines().next().unwrap_or_default();
                ("failing", format!("{error}; see `callboard failures {projection}`"))
            }
            Self { dead_letters: 1.., .. } => ("missing changes", String::new()),
            Self { build: Some(build), .. } => (step, build.to_string()),
            Self { switching: Some(build), .. } => (step, format!("switching, {build}")),
            Self { rebuilding: true, .. } => (step, String::new()),
            Self { lag_ms: BEHIND_MS.., .. } => {
                ("behind", "check its hosts and `callboard failures`".into())
            }
            Self { pending: 1.., .. } => ("catching up", String::new()),
            _ => ("up to date", String::new()),
        }
    }

    fn describe_status(&self) -> String {
        match self.status_with_detail() {
            (status, detail) if detail.is_empty() => status.to_owned(),
            (status, detail) => format!("{status}: {detail}"),
        }
    }
}

impl Printable for Source {
    const KIND: &'static str = "ProjectionSource";
    const COLUMNS: &'static [&'static str] =
        &["PROJECTION", "SOURCE", "ACTION", "PENDING", "LAG", "DEAD LETTERS", "STATUS"];

    fn cells(&self) -> Vec<String> {
        let suffix = if self.truncated { "+" } else { "" };
        let lag = match self.pending {
            0 => "-".into(),
            _ => output::micros(self.lag_ms.saturating_mul(1_000)) + suffix,
        };
        vec![
            self.name(),
            self.source.clone(),
            self.action.clone(),
            format!("{}{suffix}", self.pending),
            lag,
            format!("{}{suffix}", self.dead_letters),
            self.describe_status(),
        ]
    }

    fn name(&self) -> String {
        self.projection.clone()
    }
}
