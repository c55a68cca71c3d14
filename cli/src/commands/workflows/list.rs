//! `callboard workflows list [WORKFLOW]`.

use std::io::{self, IsTerminal as _, Write};

use callboard_proto::control::v1::ListActorTypesRequest;
use callboard_types::limits;
use clap::{Args, value_parser};
use futures::TryStreamExt as _;
use serde::Serialize;

use super::run_query::{ListedRun, Page, RunQuery};
use crate::{
    args::Global,
    connection::Connection,
    failure::Failure,
    output::{self, Format, Printable},
};

const STATUSES: [&str; 7] =
    ["running", "blocked", "compensating", "completed", "failed", "cancelled", "terminated"];

/// The arguments of `callboard workflows list`.
#[derive(Args)]
#[command(after_help = "Examples:\n  callboard workflows list --status blocked,failed\n  \
    callboard workflows list Onboard --watch")]
pub(crate) struct ListArgs {
    /// Name of the workflow. Default: all workflows of the system
    workflow: Option<String>,

    /// Comma-separated statuses to list. Default: all
    #[arg(long, value_delimiter = ',', value_parser = STATUSES, default_values = STATUSES, hide_default_value = true)]
    status: Vec<String>,

    /// List only the runs in which a step or a compensation has failed at least three times and is still retried
    #[arg(long, conflicts_with = "status")]
    failing: bool,

    /// Number of runs per page
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = value_parser!(u16).range(1..=limits::QUERY_PAGE_ROWS_MAX as i64))]
    page_size: u16,

    /// Continue after the page that returned this cursor
    #[arg(long)]
    cursor: Option<ListedRun>,

    /// Print all pages. Each page is read at a different moment
    #[arg(long, conflicts_with = "watch")]
    all: bool,

    /// Print the page again whenever it changes. Reconnects if the connection breaks
    #[arg(short, long)]
    watch: bool,
}

impl Printable for ListedRun {
    const KIND: &'static str = "WorkflowRun";
    const COLUMNS: &'static [&'static str] = &["RUN", "STATUS", "STARTED", "FINISHED", "WARNINGS"];

    fn cells(&self) -> Vec<String> {
        let finished = output::time(self.finished_at.unwrap_or(0));
        let mark = if self.failing == Some(true) { " (failing)" } else { "" };
        let status = format!("{}{mark}", self.status);
        let reasons: Vec<_> = self.warnings.iter().flatten().map(|it| &*it.reason).collect();
        vec![self.name(), status, output::time(self.started_at), finished, reasons.join(",")]
    }

    fn name(&self) -> String {
        self.run().to_string()
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RunList<'a> {
    items: &'a [ListedRun],
    truncated: bool,
    next_cursor: Option<String>,
}

impl<'a> From<&'a Page> for RunList<'a> {
    fn from(page: &'a Page) -> Self {
        let next_cursor = page.runs.last().filter(|_| page.has_more).map(ListedRun::cursor);
        Self { items: &page.runs, truncated: page.has_more, next_cursor }
    }
}

impl Printable for RunList<'_> {
    const KIND: &'static str = "WorkflowRunList";
    const COLUMNS: &'static [&'static str] = &[];

    fn cells(&self) -> Vec<String> {
        Vec::new()
    }

    fn name(&self) -> String {
        String::new()
    }

    fn names(&self) -> Vec<String> {
        self.items.iter().map(Printable::name).collect()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        output::columns(out, ListedRun::COLUMNS, self.items.iter().map(Printable::cells))
    }
}

impl ListArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let workflows = self.workflows(&connection, &global.system).await?;
        let mut query = match self.failing {
            true => RunQuery::new(
                global,
                &connection,
                &workflows,
                &["running", "blocked", "compensating"],
            ),
            false => RunQuery::new(global, &connection, &workflows, &self.status),
        };
        query.only_failing = self.failing;
        query.page_size = self.page_size.into();
        query.after = self.cursor;
        if workflows.is_empty() {
            global.reporter().note("no workflow is registered: start a host");
        } else if self.watch {
            return print_changes(global, &query).await;
        }
        let page = match self.all {
            true => Page { runs: query.all().await?, has_more: false },
            false => query.next_page().await?,
        };
        let list = RunList::from(&page);
        match global.output {
            Format::Jsonl => global.printer().list(list.items, list.truncated)?,
            _ => global.printer().one(&list)?,
        }
        if let Some(cursor) = list.next_cursor {
            let text =
                format!("more runs may follow; add --all, or continue with --cursor {cursor}");
            global.reporter().note(&text);
        }
        Ok(())
    }

    async fn workflows(
        &self,
        connection: &Connection,
        system: &str,
    ) -> Result<Vec<String>, Failure> {
        if let Some(name) = &self.workflow {
            super::require(connection, system, name).await?;
            return Ok(vec![name.clone()]);
        }
        let request = ListActorTypesRequest { system: system.into() };
        let types = connection.call(connection.types().list_actor_types(request)).await?.types;
        let definitions = types.into_iter().filter_map(|it| it.definition);
        Ok(definitions.filter(super::is_workflow).map(|it| it.name).collect())
    }
}

async fn print_changes(global: &Global, query: &RunQuery<'_>) -> Result<(), Failure> {
    let mut pages = query.watch();
    let mut shown = None;
    while let Some(page) = pages.try_next().await? {
        let Some(page) = page.filter(|page| shown.as_ref() != Some(page)) else { continue };
        match global.output {
            Format::Table if io::stdout().is_terminal() => global.printer().clear_screen()?,
            Format::Table | Format::Name if shown.is_some() => global.printer().text("\n")?,
            _ => {}
        }
        global.printer().one(&RunList::from(&page))?;
        if page.has_more {
            global.reporter().note("more runs may follow; only this page is watched");
        }
        shown = Some(page);
    }
    Ok(())
}
