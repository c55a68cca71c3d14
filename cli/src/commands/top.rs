//! `callboard top [TYPE]`: shows cluster activity, computed from consecutive samples of its counters.

use std::{
    collections::HashMap,
    io::{self, IsTerminal as _, Write},
    time::Duration,
};

use callboard_proto::control::v1::{
    ActionActivity, GetActivityRequest, GetActivityResponse, Timing, TypeActivity,
};
use clap::{Args, value_parser};
use serde::Serialize;
use tokio::time::Instant;

use crate::{
    args::Global,
    commands::trace::node_gone,
    failure::{Exit, Failure},
    output::{self, Format, Printable},
};

/// The maximum rows per table on a terminal, so that the first rows do not scroll off the screen.
const ROWS_MAX: usize = 20;

/// The arguments of `callboard top`.
#[derive(Args)]
#[command(
    after_help = "WAIT, HOST and COMMIT show how long calls spent in the mailbox, in your code and in the store,\nas \
                  p50/p99 for the last refresh interval. TURNS and FAILED are totals since the nodes started.\nWAITING \
                  TELLS counts the tells that a type's actors have sent and that are due but not delivered yet."
)]
pub(crate) struct TopArgs {
    /// Show only this type. Default: all types in the system
    #[arg(value_name = "TYPE")]
    actor_type: Option<String>,

    /// Refresh interval
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = crate::duration::parse)]
    every: Duration,

    /// Number of refresh intervals after which to exit [default: unlimited on a terminal, otherwise 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Activity {
    at_ms: i64,
    types: Vec<Type>,
    actions: Vec<Action>,
    #[serde(skip)]
    rows_max: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Type {
    r#type: String,
    sessions: u32,
    active: u64,
    busy: u64,
    stuck: u64,
    mailbox_calls: u64,
    stored_calls: u64,
    waiting_tells: u64,
    oldest_tell_age_ms: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Action {
    r#type: String,
    action: String,
    turns_per_second: f64,
    failures_per_second: f64,
    wait: Option<Percentiles>,
    host: Option<Percentiles>,
    commit: Option<Percentiles>,
    turns: u64,
    failures: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Percentiles {
    p50_micros: u64,
    p99_micros: u64,
}

// === impl TopArgs ===

impl TopArgs {
    /// Prints the activity of each interval.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = GetActivityRequest {
            system: global.system.clone(),
            r#type: self.actor_type.unwrap_or_default(),
        };
        let sample = async || {
            let counters =
                connection.call(connection.insight().get_activity(request.clone())).await?;
            Ok::<_, Failure>((counters, Instant::now()))
        };
        let is_screen = global.output == Format::Table && io::stdout().is_terminal();
        let count = self.count.unwrap_or(if is_screen { u64::MAX } else { 1 });
        let clears_screen = is_screen && count > 1;
        let mut printer = global.printer();
        let mut before = sample().await?;
        if before.0.types.is_empty() {
            connection.check_system(&global.system).await?;
        }
        for _ in 0..count {
            tokio::time::sleep(self.every).await;
            let now = sample().await.map_err(|failure| match failure.exit() {
                Exit::Unavailable => node_gone(&connection),
                _ => failure,
            })?;
            // Two samples are comparable only if the same nodes responded to both. If a node responded only to the
            // second sample, its totals since startup would appear as the activity of one interval.
            let comparable = before.0.silent_nodes == now.0.silent_nodes;
            let then = if comparable { &before.0 } else { &now.0 };
            let mut activity = Activity::between(then, &now.0, (now.1 - before.1).as_secs_f64());
            if clears_screen {
                activity.rows_max = ROWS_MAX;
                printer.clear_screen()?;
            }
            match global.output {
                Format::Name => {
                    activity
                        .types
                        .iter()
                        .try_for_each(|it| printer.text(&format!("{}\n", it.r#type)))?;
                }
                _ => printer.one(&activity)?,
            }
            global.reporter().warn_unresponsive_nodes(&now.0.silent_nodes);
            before = now;
        }
        Ok(())
    }
}

impl Activity {
    /// Computes the activity between two samples. Stuck types and failing actions come first, then the busiest.
    fn between(before: &GetActivityResponse, now: &GetActivityResponse, seconds: f64) -> Self {
        let earlier = actions(before).collect::<HashMap<_, _>>();
        let no_activity = ActionActivity::default();
        let turns = |it: &ActionActivity| it.host.as_ref().map_or(0, |host| host.count);
        let failures = |it: &ActionActivity| it.failures.values().sum::<u64>();
        let action = |(name, action): ((&str, &str), &ActionActivity)| {
            let then = earlier.get(&name).copied().unwrap_or(&no_activity);
            let rate = |counter: &dyn Fn(&ActionActivity) -> u64| {
                counter(action).saturating_sub(counter(then)) as f64 / seconds
            };
            let times = |then: &Option<Timing>, timing: &Option<Timing>| {
                Percentiles::between(then.as_ref(), timing.as_ref()?, &now.bounds_micros)
            };
            Action {
                r#type: name.0.to_owned(),
                action: name.1.to_owned(),
                turns_per_second: rate(&turns),
                failures_per_second: rate(&failures),
                wait: times(&then.wait, &action.wait),
                host: times(&then.host, &action.host),
                commit: times(&then.commit, &action.commit),
                turns: turns(action),
                failures: failures(action),
            }
        };
        let mut actions: Vec<Action> = actions(now).map(action).collect();
        actions.sort_by(|a, b| {
            let by_failures = b.failures_per_second.total_cmp(&a.failures_per_second);
            by_failures.then(b.turns_per_second.total_cmp(&a.turns_per_second))
        });
        let mut types: Vec<Type> = now.types.iter().map(Type::from).collect();
        types.sort_by_key(|it| {
            std::cmp::Reverse((it.stuck, it.mailbox_calls + it.stored_calls + it.waiting_tells))
        });
        Self { at_ms: now.at_ms, types, actions, rows_max: usize::MAX }
    }
}

fn actions(all: &GetActivityResponse) -> impl Iterator<Item = ((&str, &str), &ActionActivity)> {
    all.types.iter().flat_map(|type_stats| {
        type_stats.actions.iter().map(|it| ((type_stats.r#type.as_str(), it.action.as_str()), it))
    })
}

impl From<&TypeActivity> for Type {
    fn from(it: &TypeActivity) -> Self {
        let TypeActivity { sessions, active, busy, stuck, mailbox_calls, stored_calls, .. } = *it;
        Self {
            r#type: it.r#type.clone(),
            sessions,
            active,
            busy,
            stuck,
            mailbox_calls,
            stored_calls,
            waiting_tells: it.waiting_tells,
            oldest_tell_age_ms: it.oldest_tell_age_ms,
        }
    }
}

impl Percentiles {
    /// Computes percentiles of the values recorded between two samples of a histogram, interpolating linearly within
    /// each bucket. Returns `None` if no values were recorded.
    fn between(before: Option<&Timing>, now: &Timing, bounds: &[u64]) -> Option<Self> {
        let earlier =
            before.iter().flat_map(|it| it.buckets.iter().copied()).chain(std::iter::repeat(0));
        let counts: Vec<u64> =
            now.buckets.iter().zip(earlier).map(|(now, then)| now.saturating_sub(then)).collect();
        let at = |share: f64| {
            let mut rank = share * counts.iter().sum::<u64>() as f64;
            let mut lower = 0;
            for (index, count) in counts.iter().map(|count| *count as f64).enumerate() {
                let upper = bounds.get(index).copied().unwrap_or(lower);
                if count > 0.0 && rank <= count {
                    return Some(
                        lower + (upper.saturating_sub(lower) as f64 * rank / count).round() as u64,
                    );
                }
                (rank, lower) = (rank - count, upper);
            }
            None
        };
        Some(Self { p50_micros: at(0.5)?, p99_micros: at(0.99)? })
    }
}

impl Printable for Activity {
    const KIND: &'static str = "Activity";
    const COLUMNS: &'static [&'static str] = &["TIME"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        output::time(self.at_ms)
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let types = self.types.iter().take(self.rows_max).map(|it| {
            let numbers = [
                it.sessions.into(),
                it.active,
                it.busy,
                it.stuck,
                it.mailbox_calls,
                it.stored_calls,
                it.waiting_tells,
            ];
            let age = match it.waiting_tells {
                0 => "-".to_owned(),
                _ => output::micros(it.oldest_tell_age_ms.saturating_mul(1_000)),
            };
            let numbers = numbers.map(|it| it.to_string());
            std::iter::once(it.r#type.clone()).chain(numbers).chain([age]).collect()
        });
        output::columns(
            out,
            &[
                "TYPE",
                "SESSIONS",
                "ACTIVE",
                "BUSY",
                "STUCK",
                "MAILBOX",
                "STORED CALLS",
                "WAITING TELLS",
                "OLDEST TELL",
            ],
            types,
        )?;
        writeln!(out)?;
        let times = |it: Option<Percentiles>| {
            it.map_or("-".into(), |it| {
                format!("{}/{}", output::micros(it.p50_micros), output::micros(it.p99_micros))
            })
        };
        let actions = self.actions.iter().take(self.rows_max).map(|it| {
            vec![
                it.r#type.clone(),
                it.action.clone(),
                format!("{:.1}", it.turns_per_second),
                format!("{:.1}", it.failures_per_second),
                times(it.wait),
                times(it.host),
                times(it.commit),
                it.turns.to_string(),
                it.failures.to_string(),
            ]
        });
        let headings = [
            "TYPE",
            "ACTION",
            "TURNS/S",
            "FAILED/S",
            "WAIT P50/P99",
            "HOST",
            "COMMIT",
            "TURNS",
            "FAILED",
        ];
        output::columns(out, &headings, actions)?;
        if self.types.len().max(self.actions.len()) > self.rows_max {
            writeln!(out, "\n(more rows are hidden: specify a type, or use --count 1)")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_of_the_interval_alone() {
        let timing = |buckets: &[u64]| Timing { buckets: buckets.to_vec(), ..Timing::default() };
        let between = |before: &[u64], now: &[u64]| {
            let found = Percentiles::between(Some(&timing(before)), &timing(now), &[100, 200]);
            found.map(|it| (it.p50_micros, it.p99_micros))
        };
        assert_eq!(between(&[], &[100, 0, 0]), Some((50, 99)));
        assert_eq!(between(&[100, 0, 0], &[100, 10, 0]), Some((150, 199)));
        assert_eq!(between(&[], &[0, 0, 1]), Some((200, 200)));
        assert_eq!(between(&[5, 5, 0], &[1, 5, 0]), None, "a node restarted");
    }
}
