//! Detects changes to the source files of `callboard dev --watch`.
//!
//! It polls, because file notifications do not cross the mounts of containers and virtual machines.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs::{self, Metadata},
    hash::{DefaultHasher, Hasher as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use ignore::{DirEntry, WalkBuilder};
use tokio::{
    sync::mpsc,
    task::spawn_blocking,
    time::{Instant, sleep},
};

use crate::failure::Failure;

/// The maximum number of watched files.
const WATCHED_FILES_MAX: usize = 100_000;
/// The pause between two scans, unless they are slow.
const SCAN_PAUSE_MIN: Duration = Duration::from_millis(200);
/// A pause is this many times longer than the scan before it, so that a large project does not occupy a processor.
const PAUSE_PER_SCAN: u32 = 10;

/// Only these files count as sources. A host may write others, such as logs and databases, which must not restart it.
const SOURCE_EXTENSIONS: [&str; 34] = [
    "c",
    "cc",
    "cjs",
    "clj",
    "cpp",
    "cs",
    "csproj",
    "cts",
    "erl",
    "ex",
    "exs",
    "fs",
    "go",
    "gradle",
    "h",
    "java",
    "js",
    "jsx",
    "kt",
    "kts",
    "mjs",
    "mts",
    "php",
    "properties",
    "props",
    "proto",
    "py",
    "rb",
    "rs",
    "scala",
    "sh",
    "toml",
    "ts",
    "tsx",
];
const SOURCE_NAMES: [&str; 5] =
    ["appsettings.json", "go.mod", "package.json", "pom.xml", "tsconfig.json"];
/// Compiled programs, which are watched if the command names them.
const PROGRAM_EXTENSIONS: [&str; 2] = ["dll", "jar"];
/// Directories of dependencies and build output, for projects without a `.gitignore`.
const SKIPPED_DIRECTORIES: [&str; 3] = ["_build", "__pycache__", "node_modules"];
/// Files that mark a cache, such as cargo's `target`, and a Python environment.
const SKIP_MARKERS: [&str; 2] = ["CACHEDIR.TAG", "pyvenv.cfg"];

/// A file or directory to watch.
#[derive(Clone)]
struct Root {
    path: PathBuf,
    /// False to watch every file, even an ignored one.
    has_filter: bool,
}

/// What is known about a file.
#[derive(Clone, Copy)]
struct Version {
    /// The inode, size and change time. While they are the same, the file is not read again.
    stamp: (u64, u64, i64, i64),
    /// Only a new content is a change, because compilers rewrite their output whenever the command starts.
    content: u64,
}

/// The watched files, as of the last scan.
struct Scanner {
    roots: Vec<Root>,
    /// The node's data directory, which may be inside a root.
    data: PathBuf,
    files: BTreeMap<PathBuf, Version>,
}

/// Reports changes to source files.
pub(super) struct Sources {
    changes: mpsc::Receiver<Result<PathBuf, Failure>>,
}

// === impl Sources ===

impl Sources {
    /// Watches the source files in the current directory, the files that the command names, and all files in `paths`.
    pub(super) fn watch(
        command: &[OsString],
        paths: &[PathBuf],
        data: &Path,
    ) -> Result<Self, Failure> {
        let mut roots = vec![Root { path: PathBuf::from("."), has_filter: true }];
        roots.extend(command.iter().enumerate().filter_map(named_root));
        for path in paths {
            fs::metadata(path).map_err(|error| {
                Failure::usage(format!("cannot watch {}: {error}", path.display()))
            })?;
            roots.push(Root { path: path.clone(), has_filter: false });
        }
        let data = data.canonicalize()?;
        let mut scanner = Scanner { roots, data, files: BTreeMap::new() };
        scanner.scan()?;
        let (sender, changes) = mpsc::channel(1);
        tokio::spawn(poll(scanner, sender));
        Ok(Self { changes })
    }

    /// Waits until files have changed, and returns one of them.
    pub(super) async fn changed(&mut self) -> Result<PathBuf, Failure> {
        match self.changes.recv().await {
            Some(change) => change,
            None => std::future::pending().await,
        }
    }

    /// Discards a change that is already reported, because the command that starts next includes it.
    pub(super) fn discard_pending(&mut self) -> Result<(), Failure> {
        self.changes.try_recv().map_or(Ok(()), |change| change.map(drop))
    }
}

/// Reports a change once a scan has found no further one, because editors and `git checkout` write in several steps.
async fn poll(mut scanner: Scanner, changes: mpsc::Sender<Result<PathBuf, Failure>>) {
    let mut pause = SCAN_PAUSE_MIN;
    let mut pending = None;
    loop {
        sleep(pause).await;
        let started_at = Instant::now();
        let Ok((result, back)) = spawn_blocking(move || (scanner.scan(), scanner)).await else {
            return;
        };
        scanner = back;
        pause = SCAN_PAUSE_MIN.max(started_at.elapsed() * PAUSE_PER_SCAN);
        match result {
            Ok(Some(path)) => pending = pending.or(Some(path)),
            // A full channel already holds a change.
            Ok(None) => drop(pending.take().map(|path| changes.try_send(Ok(path)))),
            Err(failure) => return drop(changes.send(Err(failure)).await),
        }
    }
}

/// Returns what to watch for a word of the command, such as `bin/host` or `build/main.js`.
fn named_root((index, word): (usize, &OsString)) -> Option<Root> {
    let path = Path::new(word);
    if !path.is_file() {
        return None;
    }
    if has_extension(path, &SOURCE_EXTENSIONS) {
        // The file probably imports its neighbours.
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty())?;
        return Some(Root { path: Path::new(".").join(directory), has_filter: true });
    }
    let is_program = index == 0 && path.is_relative() || has_extension(path, &PROGRAM_EXTENSIONS);
    is_program.then(|| Root { path: path.to_owned(), has_filter: false })
}

// === impl Scanner ===

impl Scanner {
    /// Returns a file that was added, changed or removed since the last scan.
    fn scan(&mut self) -> Result<Option<PathBuf>, Failure> {
        let mut files = BTreeMap::new();
        let mut changed = None;
        for path in self.roots.iter().flat_map(|root| root.files(&self.data)) {
            let old = self.files.get(&path);
            // A file can disappear during the scan.
            let Some(new) = Version::of(&path, old) else { continue };
            if old.is_none_or(|old| old.content != new.content) {
                changed.get_or_insert_with(|| path.clone());
            }
            files.insert(path, new);
            if files.len() > WATCHED_FILES_MAX {
                let message = format!("--watch found more than {WATCHED_FILES_MAX} files");
                return Err(Failure::usage(message).advice(
                    "run the command in the project's directory, or list other directories in .gitignore",
                ));
            }
        }
        let old = std::mem::replace(&mut self.files, files);
        Ok(changed.or_else(|| old.into_keys().find(|path| !self.files.contains_key(path))))
    }
}

// === impl Root ===

impl Root {
    fn files(&self, data: &Path) -> impl Iterator<Item = PathBuf> {
        let has_filter = self.has_filter;
        let data = data.to_owned();
        let mut walk = WalkBuilder::new(&self.path);
        // Rules from above the root do not apply, because they may ignore the whole root.
        walk.standard_filters(false).git_ignore(has_filter).require_git(false);
        walk.filter_entry(move |entry| {
            if !entry.file_type().is_some_and(|kind| kind.is_dir()) {
                return !has_filter || is_source(entry.path());
            }
            let is_data = entry.path().canonicalize().is_ok_and(|path| path == data);
            !(is_data || has_filter && is_skipped(entry.path()))
        });
        walk.build().flatten().map(DirEntry::into_path)
    }
}

fn is_source(path: &Path) -> bool {
    let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
    // Editors keep their locks and backups in hidden files.
    SOURCE_NAMES.contains(&name)
        || !name.starts_with('.') && has_extension(path, &SOURCE_EXTENSIONS)
}

fn is_skipped(directory: &Path) -> bool {
    let name = directory.file_name().and_then(OsStr::to_str).unwrap_or_default();
    name.starts_with('.')
        || SKIPPED_DIRECTORIES.contains(&name)
        || SKIP_MARKERS.iter().any(|marker| directory.join(marker).exists())
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().and_then(OsStr::to_str).is_some_and(|found| extensions.contains(&found))
}

// === impl Version ===

impl Version {
    fn of(path: &Path, old: Option<&Self>) -> Option<Self> {
        let metadata = fs::metadata(path).ok().filter(Metadata::is_file)?;
        let stamp = (metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec());
        if let Some(old) = old.filter(|old| old.stamp == stamp) {
            return Some(*old);
        }
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(path).ok()?);
        Some(Self { stamp, content: hasher.finish() })
    }
}
