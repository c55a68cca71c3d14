//! The status actor, which collects the processes' reports and divides the work among the processes that report.

use std::{collections::BTreeMap, time::Duration};

use callboard::raw::{CHECK_ACTION, TurnInput, TurnOutput};
use callboard_connect_api::{ConnectorStatus, Instance, State, Status};
use serde::{Deserialize, Serialize};

use super::{json, json_argument, json_state, no_reply};
use crate::monitor::sum_partitions;

/// How long after its last report a process loses its work to the others.
pub(crate) const INSTANCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The argument of `report`. The reply is a [`Share`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) instance: String,
    /// `None` if the process is stopping.
    pub(crate) connectors: Option<BTreeMap<String, ConnectorStatus>>,
}

/// A process's part of the work. The default owns nothing.
///
/// Two processes may briefly both believe that they own a partition. That wastes work, but the cursor accepts each event
/// only once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    usual: Place,
    /// The places for the connectors that only some of the processes can run.
    exceptions: BTreeMap<String, Place>,
}

/// A process's index among the processes that share a connector, and their number.
type Place = Option<(usize, usize)>;

impl Share {
    pub(crate) fn place(&self, connector: &str) -> Place {
        *self.exceptions.get(connector).unwrap_or(&self.usual)
    }

    pub(crate) fn owns(&self, connector: &str, partition: u32) -> bool {
        let first: usize = connector.bytes().map(usize::from).sum();
        self.place(connector).is_some_and(|(index, count)| {
            (first + partition as usize).checked_rem(count) == Some(index)
        })
    }

    fn new(instance: &str, status: &Status) -> Self {
        let place = |names: Vec<&String>| {
            names.iter().position(|name| *name == instance).zip(Some(names.len()))
        };
        let exceptions = status.connectors.keys().filter_map(|connector| {
            let candidates = status
                .instances
                .iter()
                .filter(|(_, it)| !it.connectors.get(connector).is_some_and(cannot_connect));
            let candidates: Vec<_> = candidates.map(|(name, _)| name).collect();
            (1..status.instances.len())
                .contains(&candidates.len())
                .then(|| (connector.clone(), place(candidates)))
        });
        Self { usual: place(status.instances.keys().collect()), exceptions: exceptions.collect() }
    }
}

/// Returns true if a process cannot run a connector at all, for example because it lacks a secret or a route.
pub(crate) fn cannot_connect(status: &ConnectorStatus) -> bool {
    status.state == State::Failing && status.partitions.is_empty()
}

pub(super) fn turn(input: &TurnInput) -> callboard::Result<TurnOutput> {
    if input.handle.turn().action == CHECK_ACTION {
        return Ok(no_reply());
    }
    // The next reports rebuild a status that another version wrote.
    let mut status: Status = json_state(input).unwrap_or_default();
    // The node sets this time, so the clocks of the processes do not matter.
    let share = record(&mut status, json_argument(input)?, input.handle.turn().created_at_ms);
    Ok(TurnOutput { state: Some(json(&status)), ..TurnOutput::reply(json(&share)) })
}

fn record(status: &mut Status, report: Report, now_ms: i64) -> Share {
    status.updated_at_ms = now_ms;
    status.instances.retain(|name, it| {
        *name != report.instance
            && Duration::from_millis(now_ms.abs_diff(it.seen_at_ms)) < INSTANCE_TIMEOUT
    });
    if let Some(connectors) = report.connectors {
        status
            .instances
            .insert(report.instance.clone(), Instance { seen_at_ms: now_ms, connectors });
    }
    status.connectors.clear();
    let mut instances: Vec<_> = status.instances.values().collect();
    instances.sort_by_key(|instance| instance.seen_at_ms);
    for (name, part) in instances.into_iter().flat_map(|instance| &instance.connectors) {
        let entry = status.connectors.entry(name.clone());
        entry.and_modify(|all| combine(all, part.clone())).or_insert_with(|| part.clone());
    }
    Share::new(&report.instance, status)
}

fn combine(all: &mut ConnectorStatus, newer: ConnectorStatus) {
    if newer.state > all.state {
        all.state = newer.state;
        all.cause = newer.cause;
    }
    all.generation = all.generation.min(newer.generation);
    all.rate += newer.rate;
    all.counts += newer.counts;
    all.last_error = all.last_error.take().max(newer.last_error);
    all.partitions.extend(newer.partitions);
    sum_partitions(all);
}

#[cfg(test)]
mod tests {

    use super::*;

    fn report(instance: &str, state: State) -> Report {
        let status = ConnectorStatus { state, ..ConnectorStatus::default() };
        Report { instance: instance.into(), connectors: Some([("in".into(), status)].into()) }
    }

    #[test]
    fn a_silent_process_loses_its_partitions_and_its_part_of_the_status() {
        let mut status = Status::default();
        record(&mut status, report("a", State::Running), 0);
        let b = record(&mut status, report("b", State::Waiting), 0);
        let a = record(&mut status, report("a", State::Running), 9_999);
        assert!((0..8).all(|partition| a.owns("in", partition) != b.owns("in", partition)));
        assert_eq!(status.connectors["in"].state, State::Waiting);

        let a = record(&mut status, report("a", State::Running), 10_000);
        assert!((0..8).all(|partition| a.owns("in", partition)));
        assert_eq!(status.connectors["in"].state, State::Running);
    }
}
