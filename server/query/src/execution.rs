//! Runs one page of a query as a state machine: the caller performs the reads and feeds their results back.
//!
//! | Stage | Work |
//! |---|---|
//! | `choice` | If there are several plans, counts their entries and picks one |
//! | `actors` or `entries` | Reads the plan's ranges, and passes the matching rows to the `collector` |
//! | `boundaries` | For a live query with `:now`, reads the entries that the clock reaches next |
//! | `lookups` | Reads the actors that the page's rows refer to |

mod actors;
mod aggregate;
mod boundaries;
mod choice;
mod collector;
mod entries;
mod explain;
mod groups;
mod lookups;
mod prepared;
mod read;
mod scanner;
mod top_rows;

use std::sync::Arc;

use callboard_types::{Millis, access::Principal};

use crate::{
    document::Document, error::Result, page::Page, plan::Interest, request::Request, table::Table,
};
use actors::ActorScan;
use boundaries::Boundaries;
use choice::Choice;
use collector::Collector;
use entries::EntryScan;
use lookups::Lookups;
use prepared::Prepared;
pub use read::{Answer, Read, Span};

/// The computation of one page.
#[derive(Debug)]
pub struct Execution {
    prepared: Prepared,
    /// The position of the chosen plan among the candidates.
    chosen: usize,
    stage: Stage,
    collector: Collector,
    lookups: Lookups,
}

#[derive(Debug)]
enum Stage {
    Choice(Choice),
    Actors(ActorScan),
    Entries(EntryScan),
    Boundaries(Boundaries),
    Lookups,
}

impl Execution {
    /// Binds the parameters and finds the possible plans.
    ///
    /// # Errors
    /// Fails if the query, a parameter or the cursor does not fit the table, or if no ready index supports the query.
    pub fn new(
        table: &Arc<Table>,
        request: &Request,
        caller: Option<&Principal>,
        now: Millis,
    ) -> Result<Self> {
        let prepared = Prepared::new(table, request, caller, now)?;
        Ok(Self {
            chosen: 0,
            stage: Stage::Choice(Choice::new(&prepared.plans)),
            collector: Collector::new(&prepared),
            lookups: Lookups::new(&prepared.bound),
            prepared,
        })
    }

    /// Returns the ids of the indexes that may be read.
    #[must_use]
    pub fn indexes(&self) -> Vec<u64> {
        let sources = self.prepared.plans.candidates.iter().flat_map(|it| &it.sources);
        sources.filter_map(|it| Some(it.index.as_ref()?.id)).collect()
    }

    /// Returns the commits of the queried type that can change the result.
    #[must_use]
    pub fn interest(&self) -> Interest {
        self.prepared.plans.interest()
    }

    /// Returns the read to perform next, or `None` if the page can be finished. All reads must use one snapshot.
    ///
    /// # Errors
    /// Fails if the budget was too small for a correct page.
    pub fn next_read(&mut self) -> Result<Option<Read>> {
        loop {
            let Self { prepared, collector, .. } = self;
            let plan = &prepared.plans.candidates[self.chosen];
            let read = match &mut self.stage {
                Stage::Choice(choice) => choice.next_read(&prepared.plans),
                Stage::Actors(scan) => scan.next_read(prepared, plan, collector),
                Stage::Entries(scan) => scan.next_read(prepared, plan, collector),
                Stage::Boundaries(boundaries) => boundaries.next_read(),
                Stage::Lookups => return self.lookups.next_read(prepared, plan, collector),
            };
            if read.is_some() {
                return Ok(read);
            }
            self.stage = self.next_stage().or_else(|error| self.fall_back().ok_or(error))?;
        }
    }

    /// Starts again with the baseline after another plan has exceeded the budget. The number of its entries did not show
    /// the size of their actors.
    fn fall_back(&mut self) -> Option<Stage> {
        let candidates = &self.prepared.plans.candidates;
        let baseline = candidates.len() - 1;
        if self.chosen == baseline || !candidates[baseline].scales(self.prepared.is_ordered()) {
            return None;
        }
        self.chosen = baseline;
        self.collector = Collector::new(&self.prepared);
        Some(self.scan())
    }

    /// Starts to read the chosen plan.
    fn scan(&self) -> Stage {
        let plan = &self.prepared.plans.candidates[self.chosen];
        match plan.covering {
            Some(_) => Stage::Entries(EntryScan::new(plan)),
            None => Stage::Actors(ActorScan::new(&self.prepared, plan, &self.collector)),
        }
    }

    fn next_stage(&mut self) -> Result<Stage> {
        let Self { prepared, collector, .. } = self;
        let plan = &prepared.plans.candidates[self.chosen];
        match &mut self.stage {
            Stage::Choice(choice) => {
                self.chosen = choice.result(&prepared.plans);
                return Ok(self.scan());
            }
            Stage::Actors(scan) => scan.finish(prepared, plan, collector)?,
            Stage::Entries(scan) => collector.finish_groups(prepared, plan, scan.is_complete())?,
            Stage::Boundaries(_) | Stage::Lookups => return Ok(Stage::Lookups),
        }
        Ok(Stage::Boundaries(Boundaries::new(prepared, plan, &mut collector.clock)))
    }

    /// Takes the result of [`next_read`](Self::next_read). Actors whose key `is_visible` rejects are ignored.
    ///
    /// # Errors
    /// Fails if an aggregate cannot be computed, or if the cursor turns out to be stale.
    pub fn feed(&mut self, answer: Answer<'_>, is_visible: &dyn Fn(&str) -> bool) -> Result<()> {
        let Self { prepared, collector, .. } = self;
        let plan = &prepared.plans.candidates[self.chosen];
        match (&mut self.stage, answer) {
            (Stage::Choice(choice), Answer::Count(count)) => choice.feed(count),
            (Stage::Actors(scan), Answer::Actors(rows, more)) => {
                scan.feed(prepared, plan, collector, (rows, more), is_visible)?;
            }
            (Stage::Entries(scan), answer) => {
                scan.feed(prepared, plan, collector, answer, is_visible)?;
            }
            (Stage::Boundaries(boundaries), Answer::Entries(entries, _)) => {
                boundaries.feed(entries.first().map(|it| it.0), &mut collector.clock);
            }
            (Stage::Lookups, Answer::Actors(rows, more)) => {
                let documents: Vec<Document<'_>> = rows.iter().map(|it| it.1).collect();
                self.lookups.feed(prepared, (&documents, more), is_visible)?;
            }
            _ => return Err(read::unexpected_answer()),
        }
        Ok(())
    }

    /// Returns the keys that each join has asked for, whether or not their actors exist.
    #[must_use]
    pub fn looked_up_keys(&self) -> Vec<Vec<&str>> {
        self.lookups.keys()
    }

    /// Returns the number of milliseconds after which the clock alone may have changed a live query's result.
    #[must_use]
    pub fn changes_in_ms(&self) -> Option<i64> {
        self.collector.clock.changes_in_ms()
    }

    /// Describes the plan and its cost as JSON that has only ASCII characters.
    #[must_use]
    pub fn explain(&self) -> String {
        let plan = &self.prepared.plans.candidates[self.chosen];
        explain::json(&self.prepared, plan, self.collector.scanned() + self.lookups.scanned)
    }

    /// Returns the page.
    ///
    /// # Errors
    /// Fails if the budget was too small for a correct page, or if a row does not fit the reply.
    pub fn finish(self) -> Result<Page> {
        let Self { prepared, chosen, mut collector, lookups, .. } = self;
        lookups.complete(&prepared, &mut collector);
        let page = collector.into_page(&prepared, &prepared.plans.candidates[chosen])?;
        Ok(Page { scanned: page.scanned + lookups.scanned, ..page })
    }
}
