//! Parses `limits.memory`, the node's memory budget, and detects how much memory is available to the process.

use std::{fmt, fs, path::Path, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The smallest budget that a node can work with, in bytes.
const BUDGET_BYTES_MIN: u64 = 64_000_000;
/// The memory that an idle node uses, including thread stacks, in bytes.
const IDLE_BYTES: u64 = 160_000_000;
/// The memory size to assume if it cannot be detected, in bytes.
const FALLBACK_BYTES: u64 = 4_000_000_000;
/// The mount point of Linux control groups.
const CGROUPS: &str = "/sys/fs/cgroup";

/// The setting `limits.memory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    /// A percentage of the available memory, after subtracting the idle node's own usage.
    Share(u8),
    /// A fixed number of bytes.
    Bytes(u64),
}

impl Memory {
    /// Returns the budget in bytes for this process.
    #[must_use]
    pub fn bytes(self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Share(percent) => {
                let left = available().saturating_sub(IDLE_BYTES);
                (left / 100 * u64::from(percent)).max(BUDGET_BYTES_MIN)
            }
        }
    }
}

impl Default for Memory {
    /// Returns 50%. The other half is for memory that the budget does not track: connections, the store and allocator
    /// overhead.
    fn default() -> Self {
        Self::Share(50)
    }
}

impl FromStr for Memory {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "limits.memory must be a size such as 600MB or 2GiB, or a percentage such as 50%, not \"{}\"",
                text.escape_debug()
            )
        };
        let trimmed = text.trim();
        if let Some(share) = trimmed.strip_suffix('%') {
            let share: f64 = share.trim().parse().map_err(|_| wrong())?;
            return match share {
                1.0..=90.0 => Ok(Self::Share(share as u8)),
                _ => Err("limits.memory must be between 1% and 90%".to_owned()),
            };
        }
        let bytes = size(trimmed).ok_or_else(wrong)?;
        if bytes < BUDGET_BYTES_MIN {
            return Err(format!(
                "limits.memory must be at least {}MB, but is \"{trimmed}\"",
                BUDGET_BYTES_MIN / 1_000_000
            ));
        }
        Ok(Self::Bytes(bytes))
    }
}

/// Parses a size such as `600MB` or `2GiB` into bytes.
#[must_use]
pub fn size(text: &str) -> Option<u64> {
    let text = text.trim();
    let digits = text.find(|at: char| !at.is_ascii_digit() && at != '.');
    let (number, unit) = text.split_at(digits.unwrap_or(text.len()));
    let number: f64 = number.parse().ok()?;
    let unit = unit.trim().to_ascii_lowercase();
    let unit = unit.trim_end_matches('b');
    let (unit, thousand) = match unit.strip_suffix('i') {
        Some(binary) => (binary, 1_024.0_f64),
        None => (unit, 1_000.0_f64),
    };
    let power = ["", "k", "m", "g", "t"].iter().position(|known| *known == unit)?;
    Some((number * thousand.powi(i32::try_from(power).ok()?)) as u64)
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Share(percent) => write!(f, "{percent}%"),
            Self::Bytes(bytes) => write!(f, "{bytes}"),
        }
    }
}

impl Serialize for Memory {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Memory {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        /// A configuration file may give a plain number instead of a string.
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Given {
            Number(u64),
            Text(String),
        }
        let text = match Given::deserialize(deserializer)? {
            Given::Number(bytes) => bytes.to_string(),
            Given::Text(text) => text,
        };
        text.parse().map_err(de::Error::custom)
    }
}

/// Returns the memory available to the process: the smallest of the machine's memory, the cgroup limit and the
/// process's resource limits.
fn available() -> u64 {
    let read_file = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let machine = kilobytes(&read_file("/proc/meminfo"), "MemTotal:");
    let own = read_file("/proc/self/limits");
    let soft_limits = ["Max data size", "Max address space"].map(|name| soft_limit(&own, name));
    let group = group_limit(Path::new(CGROUPS), &read_file("/proc/self/cgroup"));
    machine
        .into_iter()
        .chain(soft_limits.into_iter().flatten())
        .chain(group)
        .min()
        .unwrap_or(FALLBACK_BYTES)
}

/// Returns the value, in bytes, of a line such as `MemTotal:  16309012 kB`.
fn kilobytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kilobytes| kilobytes * 1_024)
}

/// Returns the soft limit, which is the first number, from a line such as `Max data size  629145600  unlimited  bytes`.
fn soft_limit(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the lowest memory limit of the process's cgroup and its ancestors. Supports cgroup v1 and v2.
fn group_limit(root: &Path, proc_self_cgroup: &str) -> Option<u64> {
    let mut least: Option<u64> = None;
    for line in proc_self_cgroup.lines() {
        let mut parts = line.splitn(3, ':');
        let (Some(_), Some(controllers), Some(path)) = (parts.next(), parts.next(), parts.next())
        else {
            continue;
        };
        // Above memory.high (systemd's MemoryHigh=) the kernel throttles the process.
        let (root, files): (_, &[&str]) = match controllers {
            "" => (root.to_owned(), &["memory.max", "memory.high"]),
            "memory" => (root.join("memory"), &["memory.limit_in_bytes"]),
            _ => continue,
        };
        // Inside a container, `path` may refer to the host machine's cgroup tree. The container's own cgroup is then
        // mounted at `root`.
        let inner = root.join(path.trim_start_matches('/'));
        let folders = inner.ancestors().take_while(|folder| folder.starts_with(&root));
        for file in folders.flat_map(|folder| files.iter().map(|file| folder.join(file))) {
            let text = fs::read_to_string(file).unwrap_or_default();
            if let Ok(limit) = text.trim().parse::<u64>() {
                least = Some(least.map_or(limit, |least| least.min(limit)));
            }
        }
    }
    least
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_shares_are_read_as_people_write_them() {
        for (text, bytes) in [
            ("600MB", 600_000_000),
            (" 600 mb ", 600_000_000),
            ("600000000", 600_000_000),
            ("1.5G", 1_500_000_000),
            ("2GiB", 2 * 1_024 * 1_024 * 1_024),
            ("512Mi", 512 * 1_024 * 1_024),
        ] {
            assert_eq!(text.parse(), Ok(Memory::Bytes(bytes)), "{text}");
        }
        assert_eq!("40%".parse(), Ok(Memory::Share(40)));
        for text in ["", "many", "600 apples", "-5", "0%", "100%", "1MB", "%"] {
            let error = text.parse::<Memory>().expect_err(text);
            assert!(error.contains("limits.memory"), "{error}");
        }
    }

    #[test]
    fn the_lowest_cgroup_limit_applies() {
        let folder = std::env::temp_dir().join(format!("callboard-groups-{}", std::process::id()));
        let write = |path: &str, text: &str| {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, text).expect("written");
        };
        write("pods/one/memory.max", "max\n");
        write("pods/memory.max", "700000000\n");
        write("memory/box/memory.limit_in_bytes", "800000000\n");
        assert_eq!(group_limit(&folder, "0::/pods/one\n"), Some(700_000_000));
        assert_eq!(group_limit(&folder, "5:memory:/box\n3:cpu:/box\n"), Some(800_000_000));
        write("pods/one/memory.high", "600000000\n");
        assert_eq!(group_limit(&folder, "0::/pods/one\n"), Some(600_000_000));
        assert_eq!(group_limit(&folder, "0::/elsewhere\n"), None);
        fs::remove_dir_all(&folder).expect("removed");
        assert!(available() > 0);
    }

    #[test]
    fn limits_of_a_process_and_of_a_machine_are_found() {
        let limits = "Max data size             629145600            unlimited            bytes\n\
                      Max address space         unlimited            unlimited            bytes\n";
        assert_eq!(soft_limit(limits, "Max data size"), Some(629_145_600));
        assert_eq!(soft_limit(limits, "Max address space"), None);
        assert_eq!(kilobytes("MemTotal:       16 kB\n", "MemTotal:"), Some(16_384));
    }
}
