//! The CPU time of each thread, from the scheduler's statistics. They count nanoseconds, while `/proc/PID/stat` counts ticks
//! of 10 ms, which is too coarse for an idle node.

use std::{collections::BTreeMap, fs, path::PathBuf};

use crate::error::Error;

/// The name and the CPU time in nanoseconds of each thread, by its directory in `/proc`.
pub(crate) struct ThreadTimes(BTreeMap<PathBuf, (String, u64)>);

/// The CPU time that the threads of one name used during a period.
#[derive(Default)]
pub(crate) struct ThreadUsage {
    pub(crate) threads: usize,
    pub(crate) seconds: f64,
}

impl ThreadTimes {
    /// Reads the threads in the given `/proc/PID/task` directories.
    pub(crate) fn read(processes: &[PathBuf]) -> Result<Self, Error> {
        let mut threads = BTreeMap::new();
        for process in processes {
            for thread in fs::read_dir(process)? {
                let path = thread?.path();
                let read = |file: &str| fs::read_to_string(path.join(file)).ok();
                let nanos = read("schedstat").and_then(|it| it.split(' ').next()?.parse().ok());
                // A thread may have ended since the directory was listed.
                if let Some((name, nanos)) = read("comm").zip(nanos) {
                    threads.insert(path, (name.trim().to_owned(), nanos));
                }
            }
        }
        if threads.is_empty() {
            return Err(Error::failed("cannot read /proc/PID/task/*/schedstat on this kernel"));
        }
        Ok(Self(threads))
    }

    /// Returns the usage by thread name, highest first. Threads that have ended are not counted.
    pub(crate) fn since(&self, earlier: &Self) -> Vec<(&str, ThreadUsage)> {
        let mut names: BTreeMap<&str, ThreadUsage> = BTreeMap::new();
        for (path, (name, nanos)) in &self.0 {
            let before = earlier.0.get(path).map_or(0, |thread| thread.1);
            let usage = names.entry(name).or_default();
            usage.threads += 1;
            usage.seconds += nanos.saturating_sub(before) as f64 / 1e9;
        }
        let mut names: Vec<_> = names.into_iter().collect();
        names.sort_by(|a, b| b.1.seconds.total_cmp(&a.1.seconds));
        names
    }

    /// Returns the CPU time of all threads since an earlier reading.
    pub(crate) fn seconds_since(&self, earlier: &Self) -> f64 {
        self.since(earlier).iter().map(|(_, usage)| usage.seconds).sum()
    }
}
