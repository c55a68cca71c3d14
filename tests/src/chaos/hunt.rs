//! Tests the chaos test itself. Runs nodes with a deliberately added ("planted") bug, under faults that expose it. If
//! the chaos test does not find a planted bug in time, it would miss a similar real bug too.

use std::time::Duration;

use callboard_types::planted::Bug;

use super::{
    Error, Options,
    plan::{Kind, Plan},
    run,
};

/// How long one attempt injects faults, in milliseconds, excluding cluster startup.
const ATTEMPT_MS: u64 = 25_000;

/// A bug that was found.
#[derive(Debug)]
pub struct Detection {
    /// The number of runs that were needed.
    pub runs: u64,
    /// The total duration of those runs.
    pub took: Duration,
    /// The first violation.
    pub finding: String,
}

/// Returns options with the faults and the load that expose a bug.
fn options_to_expose(bug: Bug, options: &Options) -> Options {
    // Commits stall on an unreachable database, and then the node dies. Any turn whose outputs were released too early
    // is lost.
    let lost_commits = [Kind::IsolateDatabase, Kind::KillNode, Kind::KillDatabase];
    let with = |kinds: &[Kind]| Options { kinds: kinds.to_vec(), ..options.clone() };
    let with_workflows = |kinds: &[Kind]| Options { side_effect_percent: 80, ..with(kinds) };
    match bug {
        Bug::NoStoredOutcome => with(&[Kind::KillHost, Kind::Reset]),
        Bug::ReplyBeforeCommit => with(&lost_commits),
        // Use many clients. Each client blocks on its first write that cannot commit, and the bug shows only if another
        // client is still free to read that write.
        Bug::ReadUncommitted => {
            Options { side_effect_percent: 0, clients: 128, ..with(&lost_commits) }
        }
        // These faults lose replies, so that the sender cannot know whether a delivery ran.
        Bug::DeliveryNotKept => with_workflows(&[Kind::Reset, Kind::KillNode, Kind::PairPartition]),
        Bug::RowDeletedEarly | Bug::ScanDoneEarly | Bug::FiringEndedEarly => {
            with_workflows(&lost_commits)
        }
        Bug::LinkNotStored | Bug::FollowerOvertakes => with_workflows(&[Kind::Reset]),
        // These bugs show only if both the old and the new owner serve a call soon after a partition. Use many clients,
        // so that some are not yet blocked by the partition at that time.
        Bug::LeaseNotChecked | Bug::NoTakeoverWait => Options {
            side_effect_percent: 0,
            counters_only: true,
            clients: 512,
            ..with(&[Kind::Minority, Kind::IsolateOwner, Kind::IsolateLeader])
        },
    }
}

/// Runs a cluster with the bug repeatedly, with a new seed each time, until a checker finds it or the time is up.
///
/// # Errors
/// Fails if a run could not be completed.
pub async fn hunt(options: &Options, bug: Bug) -> Result<Option<Detection>, Error> {
    let begun = super::now();
    let timeout = options.duration;
    for runs in 1.. {
        let folder = options.folder.join(format!("{}-{runs}", bug.name()));
        std::fs::create_dir_all(&folder).map_err(Error::io("creating a run's directory"))?;
        let options = Options {
            folder,
            seed: options.seed + runs,
            planted: Some(bug.name().into()),
            ..options_to_expose(bug, options)
        };
        let mut round = Plan::new(options.seed, options.nodes, &options.kinds).round(ATTEMPT_MS);
        if matches!(bug, Bug::LeaseNotChecked | Bug::NoTakeoverWait) {
            // Inject one fault at a time. Two partitions at once leave no majority, so no shard could be assigned to a
            // second owner.
            round.tracks[1..].iter_mut().for_each(Vec::clear);
        }
        let summary =
            run::run_with_faults(&options, async |_, _, nemesis| nemesis.round(&round).await)
                .await?;
        if let Some(finding) = summary.violations().first() {
            return Ok(Some(Detection { runs, took: begun.elapsed(), finding: finding.clone() }));
        }
        if begun.elapsed() > timeout {
            break;
        }
    }
    Ok(None)
}
