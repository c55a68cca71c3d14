//! Latency histograms that a single thread updates, and that can be merged across workers and nodes.

use std::collections::BTreeMap;

use callboard_proto::control::v1::{ActionActivity, Timing, TypeActivity};

/// The upper bounds of the buckets, ranging from a loopback call to a long job. They must never change, because
/// histograms from nodes of different releases are merged.
pub const BOUNDS_MICROS: [u64; 17] = [
    100,
    250,
    500,
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    10_000_000,
    60_000_000,
    600_000_000,
];

/// The number of samples in each bucket.
#[derive(Clone, Debug, Default)]
pub struct Histogram {
    buckets: [u64; BOUNDS_MICROS.len() + 1],
    sum_micros: u64,
}

impl Histogram {
    /// Records a duration.
    pub fn record(&mut self, micros: u64) {
        self.buckets[BOUNDS_MICROS.partition_point(|bound| *bound < micros)] += 1;
        self.sum_micros = self.sum_micros.saturating_add(micros);
    }

    /// Converts the histogram to its protocol form.
    #[must_use]
    pub fn to_proto(&self) -> Timing {
        let count = self.buckets.iter().sum();
        let buckets = if count == 0 { Vec::new() } else { self.buckets.to_vec() };
        Timing { count, sum_micros: self.sum_micros, buckets }
    }
}

/// Merges the statistics from workers and nodes into one entry per type, sorted by system and name.
#[must_use]
pub fn merge_activity(shares: impl IntoIterator<Item = TypeActivity>) -> Vec<TypeActivity> {
    let mut types = BTreeMap::<_, (TypeActivity, BTreeMap<String, ActionActivity>)>::new();
    for share in shares {
        let (all, actions) = types.entry((share.system, share.r#type)).or_default();
        all.active += share.active;
        all.busy += share.busy;
        all.running += share.running;
        all.waiting += share.waiting;
        all.stuck += share.stuck;
        all.mailbox_calls += share.mailbox_calls;
        all.stored_calls += share.stored_calls;
        all.waiting_tells += share.waiting_tells;
        all.oldest_tell_age_ms = all.oldest_tell_age_ms.max(share.oldest_tell_age_ms);
        all.sessions += share.sessions;
        for ActionActivity { action, wait, host, commit, failures } in share.actions {
            let total = actions.entry(action).or_default();
            add(&mut total.wait, wait);
            add(&mut total.host, host);
            add(&mut total.commit, commit);
            for (reason, count) in failures {
                *total.failures.entry(reason).or_default() += count;
            }
        }
    }
    let activities = types.into_iter().map(|((system, r#type), (all, actions))| {
        let actions = actions.into_iter().map(|(action, all)| ActionActivity { action, ..all });
        TypeActivity { system, r#type, actions: actions.collect(), ..all }
    });
    activities.collect()
}

fn add(all: &mut Option<Timing>, share: Option<Timing>) {
    let total = all.get_or_insert_default();
    let share = share.unwrap_or_default();
    total.count += share.count;
    total.sum_micros = total.sum_micros.saturating_add(share.sum_micros);
    total.buckets.resize(total.buckets.len().max(share.buckets.len()), 0);
    total.buckets.iter_mut().zip(share.buckets).for_each(|(total, share)| *total += share);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_bucket_by_bucket_and_a_bound_belongs_to_its_bucket() {
        let share = |times: &[u64]| {
            let mut host = Histogram::default();
            times.iter().for_each(|micros| host.record(*micros));
            let action = ActionActivity {
                action: "add".into(),
                host: Some(host.to_proto()),
                failures: [("NO".to_owned(), 1)].into(),
                ..ActionActivity::default()
            };
            TypeActivity { active: 2, actions: vec![action], ..TypeActivity::default() }
        };
        let all = merge_activity([share(&[]), share(&[100, 101]), share(&[0, 700_000_000])]);
        let action = &all[0].actions[0];
        let host = action.host.as_ref().expect("it is filled in");
        assert_eq!((all.len(), all[0].active, action.failures["NO"]), (1, 6, 3));
        assert_eq!((host.count, host.sum_micros), (4, 700_000_201));
        assert_eq!((host.buckets[0], host.buckets[1], host.buckets[17]), (2, 1, 1));
    }
}
