//! The output form of a quota.

use callboard_proto::control::v1 as control;
use serde::Serialize;

use crate::output::Printable;

/// A system's limits and current usage.
#[derive(Serialize)]
pub(super) struct Quota {
    system: String,
    limits: Amounts,
    used: Amounts,
}

/// An amount per resource. `None` means unlimited for a limit, and not measured for usage.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Amounts {
    calls_per_second: Option<u64>,
    concurrent_calls: Option<u64>,
    actors: Option<u64>,
    stored_bytes: Option<u64>,
    schedules: Option<u64>,
    streams: Option<u64>,
}

impl From<control::Quota> for Quota {
    fn from(quota: control::Quota) -> Self {
        let [limits, used] = [quota.limits, quota.used].map(|amounts| {
            let amounts = amounts.unwrap_or_default();
            Amounts {
                calls_per_second: amounts.calls_per_second,
                concurrent_calls: amounts.concurrent_calls,
                actors: amounts.actors,
                stored_bytes: amounts.stored_bytes,
                schedules: amounts.schedules,
                streams: amounts.streams,
            }
        });
        Self { system: quota.system, limits, used }
    }
}

impl Amounts {
    fn in_order(&self) -> [Option<u64>; 6] {
        let Self { calls_per_second, concurrent_calls, actors, stored_bytes, schedules, streams } =
            *self;
        [calls_per_second, concurrent_calls, actors, stored_bytes, schedules, streams]
    }
}

impl Printable for Quota {
    const KIND: &'static str = "Quota";
    const COLUMNS: &'static [&'static str] = &[
        "SYSTEM",
        "CALLS PER SECOND",
        "CONCURRENT CALLS",
        "ACTORS",
        "STORED BYTES",
        "SCHEDULES",
        "STREAMS",
    ];

    /// Formats each amount as `used of limit`.
    fn cells(&self) -> Vec<String> {
        let text = |amount: Option<u64>| amount.map_or("-".to_owned(), |amount| amount.to_string());
        let amounts = self.used.in_order().into_iter().zip(self.limits.in_order());
        let cells = amounts.map(|(used, limit)| match limit {
            Some(limit) => format!("{} of {limit}", text(used)),
            None => text(used),
        });
        std::iter::once(self.system.clone()).chain(cells).collect()
    }

    fn name(&self) -> String {
        self.system.clone()
    }
}
