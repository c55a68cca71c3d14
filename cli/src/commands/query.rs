//! `callboard query SQL` and `callboard query TYPE NAME`.

mod declared;
mod page;
mod plan;
mod text;

use std::{
    collections::{BTreeMap, HashMap},
    io::{self, IsTerminal as _},
};

use callboard_proto::{json::Json, types::v1::ActorId};
use callboard_query::Query;
use callboard_types::{
    limits,
    queries::{
        EXPLAIN_ENTRY, INCOMPLETE_ENTRY, Incomplete, PLAN_ENTRY, QUERY_ACTION, RUN_AS_ENTRY,
    },
};
use clap::{Args, builder::NonEmptyStringValueParser, value_parser};

use crate::{args::Global, failure::Failure, output::Format, payload, read_call::ReadCall, shell};
use declared::{FieldNames, RowsField};
use page::{Fields, Page};

/// The most bytes of rows that `--all` collects for one table or one JSON document.
const COLLECTED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The arguments of `callboard query`.
#[derive(Args)]
#[command(
    after_help = "A query reads stored states. It needs no host and activates no actor.\n\nExamples:\n  \
    callboard query \"SELECT _key, price FROM Lot WHERE status = 'open' ORDER BY endsAt\"\n  \
    callboard query Lot openLots -p maxPrice=100 --watch\n  \
    callboard query @report.sql --scan --all -o jsonl"
)]
pub(crate) struct QueryArgs {
    /// Query text, @FILE to read it from a file, or - for stdin. For a declared query, the actor type
    #[arg(value_name = "SQL|TYPE")]
    query: String,

    /// Name of a query that the type declares
    #[arg(value_name = "NAME")]
    name: Option<String>,

    /// Value of the parameter :NAME, repeatable. VALUE is read as JSON if it is valid JSON, and as text otherwise
    #[arg(short, long = "param", value_name = "NAME=VALUE", value_parser = parameter)]
    parameters: Vec<(String, Json)>,

    /// Parameters as a JSON object, @FILE to read it from a file, or - for stdin. -p overrides its fields
    #[arg(short, long, value_name = "JSON")]
    data: Option<String>,

    /// Number of rows per page. Default: 100, or the query's LIMIT
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=limits::QUERY_PAGE_ROWS_MAX as u64))]
    page_size: Option<u64>,

    /// Read this many rows from one snapshot, which may be more than a page can have
    #[arg(long, value_name = "N", conflicts_with = "page_size")]
    #[arg(value_parser = value_parser!(u64).range(1..=limits::QUERY_LIST_ROWS_MAX as u64))]
    list_size: Option<u64>,

    /// Continue after the page that returned this cursor
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    cursor: Option<String>,

    /// Print all pages. Each page is read at a different moment
    #[arg(long, conflicts_with = "watch")]
    all: bool,

    /// Allow reading all actors of the type if no index supports the query
    #[arg(long, conflicts_with = "name")]
    scan: bool,

    /// Maximum number of actors to read for one page. Default: 100000
    #[arg(long, value_name = "N", conflicts_with = "name")]
    #[arg(value_parser = value_parser!(u64).range(1..=limits::QUERY_SCAN_ROWS_MAX))]
    scan_budget: Option<u64>,

    /// Also print the plan: the indexes that were used, and how much was read. Needs the viewer role
    #[arg(long, conflicts_with_all = ["watch", "all"])]
    explain: bool,

    /// Run the query with the parameters and access rules of a principal, such as jwt:ada, or of
    /// '{"principal": "jwt:ada", "groups": [...], "claims": {...}}'. Needs the admin role
    #[arg(long = "as", value_name = "PRINCIPAL", value_parser = NonEmptyStringValueParser::new())]
    run_as: Option<String>,

    /// Print the page again whenever it changes. Reconnects if the connection breaks
    #[arg(short, long)]
    watch: bool,

    /// With --watch, exit after this many results
    #[arg(long, value_name = "N", requires = "watch")]
    count: Option<u64>,
}

/// A query that is ready to be sent.
struct Prepared<'a> {
    call: ReadCall<'a>,
    argument: BTreeMap<String, Json>,
    names: FieldNames,
    actor_type: String,
}

// === impl QueryArgs ===

impl QueryArgs {
    /// Runs the query and prints its rows.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        if self.query == "-" && self.data.as_deref() == Some("-") {
            return Err(Failure::usage("the query and -d cannot both be read from stdin"));
        }
        let sql = self.name.is_none().then(|| text::read(&self.query)).transpose()?;
        let mut argument = self.argument(sql.as_deref())?;
        let connection = global.connect().await?;
        let actor = ActorId { system: global.system.clone(), ..ActorId::default() };
        let action = self.name.as_deref().unwrap_or(QUERY_ACTION);
        let mut metadata =
            HashMap::from_iter(self.run_as.clone().map(|it| (RUN_AS_ENTRY.to_owned(), it)));
        metadata.extend(self.explain.then(|| (EXPLAIN_ENTRY.to_owned(), "true".to_owned())));
        let mut call = ReadCall { global, connection: &connection, actor, action, metadata };
        let (names, actor_type) = match &sql {
            // Only `-o name` needs the type. The node, which may be newer, decides whether the query is valid.
            Some(sql) => {
                let from =
                    Query::parse(sql).ok().and_then(|query| query.from_type().map(str::to_owned));
                (FieldNames::default(), from.unwrap_or_default())
            }
            None => {
                call.actor.r#type.clone_from(&self.query);
                (FieldNames::look_up(&call).await?, self.query.clone())
            }
        };
        // `-p id=7` is parsed as a number. Send it as text if the request message declares a string.
        for (name, value) in self.parameters.iter().filter(|it| names.strings.contains(&it.0)) {
            if matches!(value, Json::Number(_) | Json::Bool(_)) {
                argument.insert(name.clone(), Json::String(value.to_string()));
            }
        }
        argument.extend(self.page_size.map(|size| ("pageSize".into(), number(size))));
        argument.extend(self.list_size.map(|size| ("listSize".into(), number(size))));
        argument.extend(self.cursor.clone().map(|at| (names.cursor.into(), Json::String(at))));
        let query = Prepared { call, argument, names, actor_type };
        let printed = match self.watch {
            true => self.print_changes(query).await,
            false => self.print_pages(query).await,
        };
        printed.map_err(|failure| match &sql {
            Some(sql) => text::explain(failure, sql),
            None => failure,
        })
    }

    fn argument(&self, sql: Option<&str>) -> Result<BTreeMap<String, Json>, Failure> {
        let data = payload::argument(self.data.as_deref())?;
        let mut parameters = match data.as_deref().map(payload::parse_inline).transpose()? {
            None => BTreeMap::new(),
            Some(Json::Object(fields)) => fields,
            Some(_) => {
                return Err(Failure::usage(
                    "-d must be a JSON object with one field for each parameter",
                ));
            }
        };
        for (at, (name, value)) in self.parameters.iter().enumerate() {
            if self.parameters[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(Failure::usage(format!("-p {name} is given twice"))
                    .advice(format!(r#"write a list as JSON: -p '{name}=["a","b"]'"#)));
            }
            parameters.insert(name.clone(), value.clone());
        }
        let Some(sql) = sql else { return Ok(parameters) };
        let mut argument = BTreeMap::from([
            ("sql".into(), Json::String(sql.to_owned())),
            ("parameters".into(), Json::Object(parameters)),
            ("allowScan".into(), Json::Bool(self.scan)),
        ]);
        argument.extend(self.scan_budget.map(|budget| ("scanBudget".into(), number(budget))));
        Ok(argument)
    }

    async fn print_pages(&self, mut query: Prepared<'_>) -> Result<(), Failure> {
        let global = query.call.global;
        let is_streamed = matches!(global.output, Format::Jsonl | Format::Name);
        let mut page = Page::new(query.actor_type);
        let mut collected = Vec::new();
        let mut bytes = 0;
        loop {
            let (reply, mut metadata): (Fields, _) =
                query.call.get_with_metadata(&query.argument).await?;
            let earlier_mark = page.incomplete.take();
            page.update(&reply, &query.names)?;
            page.incomplete = metadata.remove(INCOMPLETE_ENTRY).or(earlier_mark);
            page.plan = metadata.get(PLAN_ENTRY).and_then(|it| serde_json::from_str(it).ok());
            page.partial |= page.incomplete.is_some();
            // Without access to the declaration, only the reply shows that a protobuf query uses page tokens.
            if query.names.rows == RowsField::Unknown && reply.text("nextPageToken").is_some() {
                query.names.cursor = "pageToken";
            }
            bytes += page.rows.iter().map(|row| row.get().len()).sum::<usize>();
            if is_streamed {
                page.print_rows(global)?;
            } else if bytes > COLLECTED_BYTES_MAX {
                return Err(Failure::usage("the result is too large for one table or document")
                    .advice("use -o jsonl, which prints each page as it arrives"));
            } else {
                collected.append(&mut page.rows);
            }
            let Some(cursor) = page.next_cursor.clone().filter(|_| self.all) else { break };
            query.argument.insert(query.names.cursor.into(), Json::String(cursor));
        }
        if !is_streamed {
            page.rows = collected;
            global.printer().one(&page)?;
        }
        self.print_notes(global, &page, bytes == 0, &query.argument);
        Ok(())
    }

    async fn print_changes(&self, query: Prepared<'_>) -> Result<(), Failure> {
        let global = query.call.global;
        let mut messages = query.call.subscribe();
        let mut page = Page::new(query.actor_type);
        let mut left = self.count.unwrap_or(u64::MAX);
        let mut shown = None;
        while left > 0 {
            page.update(&messages.next(&query.argument).await?, &query.names)?;
            // A reopened stream starts with the current page, even if it has not changed.
            if shown.as_ref().is_some_and(|shown| page.has_same_rows(shown)) {
                continue;
            }
            match global.output {
                Format::Table if io::stdout().is_terminal() => global.printer().clear_screen()?,
                Format::Table | Format::Name if shown.is_some() => global.printer().text("\n")?,
                _ => {}
            }
            match global.output {
                Format::Name => page.print_rows(global)?,
                _ => global.printer().one(&page)?,
            }
            self.print_notes(global, &page, page.rows.is_empty(), &query.argument);
            (left, shown) = (left - 1, Some(page.clone()));
        }
        Ok(())
    }

    fn print_notes(
        &self,
        global: &Global,
        page: &Page,
        is_empty: bool,
        sent: &BTreeMap<String, Json>,
    ) {
        let reporter = global.reporter();
        page.plan.iter().for_each(|it| reporter.note(&plan::describe(it)));
        if page.incomplete.as_deref() == Some(Incomplete::NotANumber.name()) {
            reporter.warn("a value that is not a number was left out; run the query without --watch to see its actor");
        } else if let Some(status) = &page.incomplete {
            reporter.warn(&format!(
                "these rows may differ from the projection's sources; its status is \"{status}\". See `callboard \
                 projections list`"
            ));
        } else if page.partial {
            reporter.warn(
                "this page is partial: the scan budget ran out before all its rows were known",
            );
        }
        match &page.next_cursor {
            Some(_) if self.watch => {
                reporter.note("more rows may follow; only this page is watched");
            }
            Some(cursor) => reporter.note(&format!(
                "more rows may follow; add --all, or continue with --cursor {}",
                shell::word(cursor)
            )),
            None if is_empty && !page.partial => {
                reporter.note("no rows");
                let is_converted = |name| matches!(sent.get(name), Some(Json::String(_)));
                let mut parameters = self.parameters.iter().filter(|it| !is_converted(&it.0));
                if let Some((name, value)) = parameters.find(|it| matches!(it.1, Json::Number(_))) {
                    reporter.note(&format!(
                        r#"{name} was sent as a number; for text, write -p '{name}="{value}"'"#
                    ));
                }
            }
            None => {}
        }
    }
}

fn parameter(text: &str) -> Result<(String, Json), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let value = match Json::parse(value) {
        Ok(json) => json,
        // As text, a mistyped list would silently match nothing.
        Err(error) if value.starts_with(['[', '{', '"']) => {
            return Err(format!(
                "the value is not valid JSON: {error}; write text that starts this way as a JSON string"
            ));
        }
        Err(_) => Json::String(value.to_owned()),
    };
    Ok((name.trim_start_matches(':').to_owned(), value))
}

fn number(value: u64) -> Json {
    Json::Number(serde_json::value::to_raw_value(&value).expect("a number always encodes"))
}
