//! Builds and recognises the calls that carry a source actor's changes to projections.
//!
//! A change is an outbox row in the source's own commit, so it is delivered exactly once and in order. The source's row
//! lists the feeds to which it has sent a state. The first change for any other feed has no `before`. An actor is therefore
//! counted once, whether a turn or the projection's build reaches it first.

use std::collections::BTreeSet;

use callboard_query::{ChangeFormat, Document};
use callboard_types::{
    ActorId, CallError, ErrorKind, Millis, Revision, actor_id::check_key, limits::CHANGES_BYTES_MAX,
};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    call::{Call, Metadata, Payload},
    deliveries::{CallItem, Item, Output, result::is_rejected},
    derived::OutgoingFeed,
};

/// The text between the UUID and the generation in the request id of a change.
const ID_MARKER: &str = "/change-";
/// The metadata entry with the reason why a change could not be built. Such a change becomes a dead letter.
pub const PROBLEM_ENTRY: &str = "callboard-change-problem";
/// The length at which that reason is cut off.
const PROBLEM_CHARS_MAX: usize = 1_000;

/// Returns the projection's generation if this is the request id of a change.
#[must_use]
pub fn generation_of_id(request_id: &str) -> Option<u64> {
    request_id.get(uuid::fmt::Hyphenated::LENGTH..)?.strip_prefix(ID_MARKER)?.parse().ok()
}

/// Returns the projection's generation if the call is a change. A caller cannot forge one, because the call must come from
/// an actor's outbox, where the node chooses the id.
#[must_use]
pub fn generation_of(call: &Call) -> Option<u64> {
    call.lineage.as_ref().filter(|lineage| lineage.chain.is_empty())?;
    generation_of_id(&call.request_id)
}

/// Returns the retryable error for a change that the projection did not apply. Skipping the change would make the
/// projection wrong, so only an explicit request for a dead letter ends the retries.
#[must_use]
pub fn failed(cause: CallError) -> CallError {
    if is_rejected(&cause) {
        return cause;
    }
    CallError::new(
        ErrorKind::ProjectionFailed,
        format!("the projection did not apply the change ({cause})"),
    )
}

/// One committed step of a source actor.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The actor's system.
    pub system: &'a str,
    /// The actor's key.
    pub key: &'a str,
    /// The actor's revision after the step.
    pub revision: Revision,
    /// The action that ran.
    pub action: &'a str,
    /// The current time.
    pub now: Millis,
    /// The data before the step, or `None` if the actor had no state.
    pub before: Option<Document<'a>>,
    /// The data after the step, or `None` if the actor has no state.
    pub after: Option<Document<'a>>,
}

impl Change<'_> {
    /// Adds the calls for one feed. `is_known` is true if the feed has received the state `before`.
    pub fn send(self, feed: &OutgoingFeed, is_known: bool, outputs: &mut Vec<Output>) {
        let actions = &feed.source.source_actions;
        let is_event = !actions.is_empty();
        let before = self.before.filter(|_| is_known || is_event);
        let is_other_action = is_event && !actions.contains(self.action);
        if is_other_action || before.or(self.after).is_none() {
            return;
        }
        let format = match &feed.format {
            Ok(format) => format,
            // The build waits for a schema that fits, and sends the state then.
            Err(_) if feed.is_building && !is_known => return,
            Err(error) => return outputs.push(self.output(feed, self.key, Err(error.clone()))),
        };
        // An invalid key in the earlier state was reported when that state was new.
        let old_targets: BTreeSet<_> =
            targets(feed, format, before).into_iter().flatten().collect();
        let mut new_targets = BTreeSet::new();
        let mut problem = None;
        for target in targets(feed, format, self.after) {
            match target {
                Ok(key) => drop(new_targets.insert(key)),
                Err(error) => problem = problem.or(Some(error)),
            }
        }
        let batches = if is_event {
            vec![(
                Vec::from_iter(if new_targets.is_empty() { &old_targets } else { &new_targets }),
                self,
            )]
        } else {
            let mut kept = Vec::from_iter(old_targets.intersection(&new_targets));
            if !kept.is_empty()
                && before.zip(self.after).is_some_and(|(a, b)| format.is_unchanged(a, b))
            {
                kept.clear();
            }
            vec![
                (old_targets.difference(&new_targets).collect(), Self { after: None, ..self }),
                (new_targets.difference(&old_targets).collect(), Self { before: None, ..self }),
                (kept, self),
            ]
        };
        let mut calls = Vec::new();
        for (keys, change) in batches {
            if !keys.is_empty() && (change.after.is_some() || !feed.source.state_only) {
                let argument = change.encode(format, feed.bytes_max);
                calls.extend(keys.into_iter().map(|key| (key, argument.clone())));
            }
        }
        if let Err(error) = check_total_size(calls.iter().flat_map(|it| &it.1)) {
            problem = Some(error);
            calls.clear();
        }
        outputs.extend(problem.map(|error| self.output(feed, self.key, Err(error))));
        outputs.extend(calls.into_iter().map(|(key, argument)| self.output(feed, key, argument)));
    }

    fn encode(self, format: &ChangeFormat, bytes_max: usize) -> Result<Payload, CallError> {
        let change =
            format.encode(self.key, self.revision.0, self.action, self.before, self.after)?;
        if change.data.len() > bytes_max {
            let text = format!(
                "it has {} bytes, over the limit of {bytes_max}. Limit the source to the fields that the projection needs",
                change.data.len()
            );
            return Err(CallError::new(ErrorKind::PayloadTooLarge, text));
        }
        Ok(change.into())
    }

    /// Builds the call to the projection's actor `key`. If `argument` is an error, the call carries it as metadata.
    fn output(
        self,
        feed: &OutgoingFeed,
        key: &str,
        argument: Result<Payload, CallError>,
    ) -> Output {
        let mut metadata = Metadata::new();
        let argument = argument.unwrap_or_else(|error| {
            metadata.insert(
                PROBLEM_ENTRY.to_owned(),
                error.message.chars().take(PROBLEM_CHARS_MAX).collect(),
            );
            Payload::default()
        });
        // The id need not be random: only one commit per revision becomes durable, and only its rows are delivered.
        let unique =
            format!("{} {} {} {}\0{key}", feed.id, self.revision.0, metadata.len(), self.key);
        let [bits @ .., _, _, _, _, _, _] = xxh3_128(unique.as_bytes()).to_le_bytes();
        let id =
            uuid::Builder::from_unix_timestamp_millis(self.now.0.unsigned_abs(), &bits).into_uuid();
        let key = if feed.is_named { &feed.projection } else { key };
        let item = CallItem {
            target: ActorId {
                system: self.system.into(),
                actor_type: feed.projection.clone(),
                key: key.into(),
            },
            action: feed.source.action.clone(),
            argument,
            request_id: format!("{id}{ID_MARKER}{}", feed.generation),
            created_at: self.now,
            metadata,
            hops: Vec::new(),
            chain: Vec::new(),
        };
        Output { due_at: Millis(0), item: Item::Call(Box::new(item)) }
    }
}

/// Returns the keys of the projection's actors that a state belongs to.
fn targets(
    feed: &OutgoingFeed,
    format: &ChangeFormat,
    document: Option<Document<'_>>,
) -> Vec<Result<String, CallError>> {
    let Some(document) = document else { return Vec::new() };
    if feed.source.key.is_empty() {
        return vec![Ok(document.key.to_owned())];
    }
    let keys = format.target_keys(document).into_iter();
    keys.map(|key| key.and_then(|key| check_key(&key).map(|()| key))).collect()
}

/// Each key of a list gets a copy of the change, and all copies are stored in one commit.
fn check_total_size<'a>(changes: impl Iterator<Item = &'a Payload>) -> Result<(), CallError> {
    let bytes: usize = changes.map(|it| it.data.len()).sum();
    if bytes <= CHANGES_BYTES_MAX {
        return Ok(());
    }
    let text = format!(
        "its copies for all keys have {bytes} bytes, over the limit of {CHANGES_BYTES_MAX}. Limit the source to the \
         fields that the projection needs"
    );
    Err(CallError::new(ErrorKind::PayloadTooLarge, text))
}
