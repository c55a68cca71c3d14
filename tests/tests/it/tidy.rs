//! Enforces the repository's style rules.
//!
//! Each rule checks the files that git tracks or would track, and reports all violations at once with file and line.
//! Generated files, which have an `@generated` header, are skipped.

mod crates;
mod files;
mod functions;
mod layers;
mod purity;
mod terms;
mod words;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
};

/// A file of the repository.
struct Source {
    /// The path relative to the repository root, with forward slashes.
    path: String,
    /// The file's contents. Files that are not UTF-8 are not checked.
    text: String,
}

// === impl Source ===

impl Source {
    /// Returns the lines with their 1-based numbers.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text.lines().enumerate().map(|(index, line)| (index + 1, line))
    }

    fn has_extension(&self, extension: &str) -> bool {
        Path::new(&self.path).extension().is_some_and(|own| own == extension)
    }

    fn file_name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or(&self.path)
    }

    /// Returns true if the file has an `@generated` header.
    fn is_generated(&self) -> bool {
        let mut header = self.text.lines().take(5);
        header.any(|line| line.contains("@generated") && !line.contains("`@generated`"))
    }

    /// Returns the number of the line where the unit tests begin, or one past the last line if there are none.
    fn tests_begin(&self) -> usize {
        let begin = self.lines().find(|(_, line)| *line == "#[cfg(test)]");
        begin.map_or(self.text.lines().count() + 1, |(number, _)| number)
    }
}

/// Returns the root of the repository.
pub(crate) fn root() -> &'static Path {
    static ROOT: OnceLock<PathBuf> = OnceLock::new();
    ROOT.get_or_init(|| {
        let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
        tests.parent().expect("the tests crate lies in the repository").to_owned()
    })
}

/// Returns the paths of all files that are tracked, or untracked and not ignored, relative to the root.
pub(crate) fn paths() -> Vec<String> {
    let listing = Command::new("git")
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .current_dir(root())
        .output()
        .expect("git lists the repository's files");
    assert!(listing.status.success(), "{}", String::from_utf8_lossy(&listing.stderr));
    let listing = String::from_utf8(listing.stdout).expect("paths are UTF-8");
    let paths = listing.split('\0').filter(|path| !path.is_empty());
    // Git still lists a deleted file until the deletion is staged.
    let paths = paths.filter(|path| root().join(path).is_file());
    paths.map(str::to_owned).collect()
}

/// Returns all UTF-8 files from [`paths`].
fn sources() -> &'static [Source] {
    static SOURCES: OnceLock<Vec<Source>> = OnceLock::new();
    SOURCES.get_or_init(|| {
        let sources: Vec<Source> = paths()
            .into_iter()
            .filter_map(|path| {
                let text = fs::read_to_string(root().join(&path)).ok()?;
                Some(Source { path, text })
            })
            .collect();
        assert!(sources.len() > 50, "only {} files found: is this a clone?", sources.len());
        sources
    })
}

/// Returns the Rust files that are not generated.
fn rust() -> impl Iterator<Item = &'static Source> {
    sources().iter().filter(|source| source.has_extension("rs") && !source.is_generated())
}

/// Panics with the list of all violations, if there are any.
#[track_caller]
fn report(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}
