//! Stores the events of a queue or webhook, each id once.
//!
//! The cursor checks the newest ids. This module keeps a copy of the older ones in memory, so that a message costs no
//! lookup in the store.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::UNIX_EPOCH,
};

use callboard_connect_api::Counts;
use futures::{StreamExt as _, stream};

use super::{
    target::Target,
    writer::{Writer, batch_length},
};
use crate::{
    actors::cursor::{
        self, Batch, Committed, Item,
        ids::{self, IdHash, Segment},
    },
    error::{Error, Result},
    event::Event,
    routing::Schemas,
};

/// The number of segments that are read concurrently.
const READS_MAX: usize = 16;
/// How often a batch is sent again because other processes keep sealing segments.
const CONFLICTS_MAX: usize = 100;

pub(super) struct Deduplicator {
    pub(super) writer: Writer,
    known: KnownIds,
}

impl Deduplicator {
    /// Reads the stored ids. This also proves that the cursor can commit, before any message is fetched.
    pub(super) async fn load(target: Arc<Target>) -> Result<Self> {
        let key = target.task.stored_as().to_owned();
        let mut this = Self { writer: Writer::new(target, key, 0, 1), known: KnownIds::default() };
        this.commit(&[]).await?;
        Ok(this)
    }

    pub(super) fn route(&self, events: Vec<Event>) -> Result<Vec<Item>> {
        let router = self.writer.target.router()?;
        Ok(events
            .into_iter()
            .flat_map(|event| self.writer.route(&router, event, &Schemas::default()))
            .collect())
    }

    /// Commits items in order, and removes them from the list. After a failure, the list has the remaining items.
    pub(super) async fn store(&mut self, items: &mut Vec<Item>) -> Result<()> {
        while !items.is_empty() {
            let length = batch_length(&*items);
            self.commit(&items[..length]).await?;
            items.drain(..length);
        }
        self.writer.target.task.monitor().progress(0);
        Ok(())
    }

    async fn commit(&mut self, items: &[Item]) -> Result<()> {
        let limits = self.writer.target.settings.deduplication.unwrap_or_default();
        let seconds = |time: std::time::Duration| u32::try_from(time.as_secs()).unwrap_or(u32::MAX);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let window_start = seconds(now.saturating_sub(limits.window.0));
        let now = seconds(now);
        for _ in 0..CONFLICTS_MAX {
            let new = items.iter().filter(|item| !self.known.contains(item.id(), window_start));
            let batch = Batch {
                items: new.cloned().collect(),
                next_segment: self.known.next_segment,
                now,
                window_start,
                max_ids: limits.max_ids,
                ..Batch::default()
            };
            let reply = self.writer.commit(&batch).await?;
            let caught_up = self.catch_up(&reply).await;
            if reply.accepted {
                // The items are stored. If a segment could not be read, the cursor refuses the next batch.
                let duplicates = (items.len() - batch.items.len()) as u64;
                self.writer.target.task.monitor().count(Counts { duplicates, ..Counts::default() });
                return Ok(());
            }
            caught_up?;
        }
        Err(Error::Node(format!(
            "other processes changed the source's cursor {CONFLICTS_MAX} times in a row"
        )))
    }

    async fn catch_up(&mut self, cursor: &Committed) -> Result<()> {
        if cursor.next_segment < self.known.next_segment {
            // The store was restored from a backup, or an operator has deleted the cursor.
            self.known = KnownIds::default();
        }
        self.known.forget_before(cursor.first_segment);
        let cluster = &self.writer.target.task.process.cluster;
        let id = &self.writer.cursor;
        let missing = stream::iter(self.known.next_segment..cursor.next_segment);
        let mut segments =
            missing.map(|number| cluster.state(cursor::segment_of(id, number))).buffered(READS_MAX);
        while let Some(segment) = segments.next().await {
            self.known.push(segment?);
        }
        Ok(())
    }
}

/// The ids of consecutive segments.
#[derive(Default)]
struct KnownIds {
    /// The time at which each id was last recorded.
    times: HashMap<IdHash, u32>,
    segments: VecDeque<(u64, Box<[u8]>)>,
    next_segment: u64,
}

impl KnownIds {
    fn contains(&self, id: Option<IdHash>, window_start: u32) -> bool {
        id.and_then(|id| self.times.get(&id)).is_some_and(|time| *time >= window_start)
    }

    /// Adds the next segment. It is empty if it has expired in the meantime.
    fn push(&mut self, Segment { ids, .. }: Segment) {
        self.times.extend(ids::entries(&ids));
        // Copy the bytes, which share a larger network buffer.
        self.segments.push_back((self.next_segment, ids[..].into()));
        self.next_segment += 1;
    }

    fn forget_before(&mut self, first: u64) {
        while let Some((_, ids)) = self.segments.pop_front_if(|(number, _)| *number < first) {
            for (id, time) in ids::entries(&ids) {
                if self.times.get(&id) == Some(&time) {
                    self.times.remove(&id);
                }
            }
        }
        self.next_segment = self.next_segment.max(first);
    }
}
