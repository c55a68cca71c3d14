//! Writes generated files to a directory, or checks that a directory is up to date.
//!
//! A manifest in the directory lists the files written for each language and layer, so that the output of a deleted
//! proto can be removed. A file is removed only if it is listed and has the `@generated` marker, and overwritten only
//! if it has the marker. Output of runs for other protos is kept.

mod origins;
mod packages;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs, io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

pub use origins::Origins;
pub(crate) use packages::uninstalled;

use crate::{error::Error, lang::OutputFile};

/// The manifest's file name in the output directory.
pub const MANIFEST: &str = "callboard-gen.json";

const MARK: &str = "@generated";
/// The number of bytes at the start of a file that are searched for the marker.
const MARK_WITHIN: usize = 512;

/// The changes that a run made, or would make.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Files that were new or different.
    pub written: Vec<String>,
    /// Files that were already up to date.
    pub unchanged: Vec<String>,
    /// Files from an earlier run that this run does not generate.
    pub removed: Vec<String>,
    /// Imported protos whose code has not been generated in the directory.
    pub missing: Vec<String>,
    /// The npm packages that the files import and that are not installed.
    pub uninstalled: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (written, unchanged) = (self.written.len(), self.unchanged.len());
        write!(f, "{written} written, {unchanged} unchanged, {} removed", self.removed.len())?;
        if !self.missing.is_empty() {
            let missing = self.missing.join(" ");
            write!(
                f,
                "\nnot generated, but imported: {missing}\n  help: add them to the command, or use \
                     --include-imports"
            )?;
        }
        if !self.uninstalled.is_empty() {
            let packages = self.uninstalled.join(" ");
            write!(
                f,
                "\nnot installed, but imported: {packages}\n  help: add them to your project's dependencies, \
                     for example with `npm install {packages}`"
            )?;
        }
        Ok(())
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Manifest {
    /// A description of the manifest for human readers.
    comment: String,
    /// Files by kind of run ("python/all"), sorted.
    files: BTreeMap<String, BTreeSet<String>>,
    /// The proto roots of earlier runs, relative to the manifest's directory.
    #[serde(default)]
    protos: BTreeSet<String>,
}

/// Writes `files` to `folder` and updates the manifest. `kind` is the language and layer, such as `python/all`. Files
/// from an earlier run of the same kind are removed if `origins` shows that they are stale.
///
/// # Errors
/// [`Error::Io`] if the directory cannot be read or written, [`Error::Usage`] if a file that was not generated would be
/// overwritten.
pub fn write(
    folder: &Path,
    kind: &str,
    files: &[OutputFile],
    origins: &Origins,
) -> Result<Report, Error> {
    let plan = Plan::make(folder, kind, files, origins)?;
    if let Some(path) = plan.foreign.first() {
        return Err(Error::Usage(format!(
            "{} exists and was not generated; move it or choose another output directory",
            folder.join(path).display()
        )));
    }
    for file in files.iter().filter(|file| plan.report.written.contains(&file.path)) {
        let path = folder.join(&file.path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).map_err(|error| Error::io(parent, error))?;
        }
        fs::write(&path, &file.content).map_err(|error| Error::io(&path, error))?;
    }
    for path in &plan.report.removed {
        remove(folder, path)?;
    }
    fs::create_dir_all(folder).map_err(|error| Error::io(folder, error))?;
    let mut manifest = plan.manifest;
    manifest.protos.retain(|root| folder.join(root).exists());
    manifest.protos.extend(origins.roots_relative_to(folder));
    let path = folder.join(MANIFEST);
    let text = serde_json::to_string_pretty(&manifest)
        .map_err(|error| Error::io(&path, io::Error::other(error)))?;
    let text = text + "\n";
    if read(&path)?.as_deref() != Some(text.as_str()) {
        fs::write(&path, &text).map_err(|error| Error::io(&path, error))?;
    }
    Ok(plan.report)
}

/// Compares `folder` with the result that [`write()`] would produce, without writing.
///
/// # Errors
/// [`Error::Drift`] listing every difference, [`Error::Io`] if the directory cannot be read.
pub fn check(
    folder: &Path,
    kind: &str,
    files: &[OutputFile],
    origins: &Origins,
) -> Result<Report, Error> {
    let plan = Plan::make(folder, kind, files, origins)?;
    let mut differences = Vec::new();
    for path in &plan.report.written {
        let content = files.iter().find(|file| file.path == *path).map(|file| &file.content);
        differences.push(match (read(&folder.join(path))?, content) {
            (Some(found), Some(wanted)) => {
                let line = found.lines().zip(wanted.lines()).take_while(|(a, b)| a == b).count();
                format!("  changed  {path} (first difference in line {})", line + 1)
            }
            _ => format!("  missing  {path}"),
        });
    }
    differences.extend(plan.report.removed.iter().map(|path| format!("  stale    {path}")));
    // Compare only the file lists, because the proto roots may differ between machines.
    if differences.is_empty() && Manifest::read(folder)?.files != plan.manifest.files {
        differences.push(format!("  changed  {MANIFEST}"));
    }
    if differences.is_empty() {
        return Ok(plan.report);
    }
    Err(Error::Drift(format!(
        "{} is out of date:\n{}\nrun the same command without --check to update it",
        folder.display(),
        differences.join("\n")
    )))
}

struct Plan {
    report: Report,
    /// Files that would be overwritten but were not generated.
    foreign: Vec<String>,
    /// The new manifest, without this run's proto roots.
    manifest: Manifest,
}

impl Manifest {
    fn read(folder: &Path) -> Result<Manifest, Error> {
        let path = folder.join(MANIFEST);
        let Some(text) = read(&path)? else {
            return Ok(Manifest::default());
        };
        serde_json::from_str(&text).map_err(|error| {
            Error::Usage(format!(
                "{} is not a valid manifest ({error}); remove it and run again",
                path.display()
            ))
        })
    }
}

impl Plan {
    fn make(
        folder: &Path,
        kind: &str,
        files: &[OutputFile],
        origins: &Origins,
    ) -> Result<Plan, Error> {
        let mut manifest = Manifest::read(folder)?;
        manifest.comment =
            "Written by callboard gen. Lists the files that it may remove.".to_owned();
        let wanted: BTreeSet<String> = files.iter().map(|file| file.path.clone()).collect();
        let before = manifest.files.insert(kind.to_owned(), wanted).unwrap_or_default();
        let still: BTreeSet<&String> = manifest.files.values().flatten().collect();

        let mut report = Report::default();
        let mut foreign = Vec::new();
        for file in files {
            match read(&folder.join(&file.path))? {
                Some(found) if found == file.content => report.unchanged.push(file.path.clone()),
                found => {
                    if found.is_some_and(|text| !is_generated(&text)) {
                        foreign.push(file.path.clone());
                    }
                    report.written.push(file.path.clone());
                }
            }
        }
        let mut others = BTreeSet::new();
        for path in before.iter().filter(|path| !still.contains(path) && is_inside(path)) {
            match read(&folder.join(path))?.filter(|text| is_generated(text)) {
                Some(text) if origins.is_stale(&text, folder, &manifest.protos) => {
                    report.removed.push(path.clone());
                }
                Some(_) => {
                    others.insert(path.clone());
                }
                None => {}
            }
        }
        manifest.files.entry(kind.to_owned()).or_default().append(&mut others);
        manifest.files.retain(|_, files| !files.is_empty());
        Ok(Plan { report, foreign, manifest })
    }
}

/// Returns true if a path stays inside the output directory. The manifest is untrusted input, so its paths must be
/// checked.
fn is_inside(path: &str) -> bool {
    Path::new(path).components().all(|part| matches!(part, std::path::Component::Normal(_)))
}

fn is_generated(text: &str) -> bool {
    let end = text.char_indices().map(|(index, _)| index).take_while(|i| *i < MARK_WITHIN).last();
    text[..end.map_or(0, |end| end)].contains(MARK)
}

fn read(path: &Path) -> Result<Option<String>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, error)),
    }
}

/// Removes a file and any parent directories that become empty, up to the output directory.
fn remove(folder: &Path, file: &str) -> Result<(), Error> {
    let path: PathBuf = folder.join(file);
    fs::remove_file(&path).map_err(|error| Error::io(&path, error))?;
    let mut parent = path.parent();
    while let Some(empty) = parent.filter(|parent| *parent != folder) {
        if fs::remove_dir(empty).is_err() {
            break;
        }
        parent = empty.parent();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lang::header;

    /// Returns a generated file for the proto with the same base name.
    fn file(path: &str, content: &str) -> OutputFile {
        let header = header(&proto(path)).join("\n");
        OutputFile { path: path.to_owned(), content: format!("{header}\n{content}\n") }
    }

    fn proto(path: &str) -> String {
        path.replace(".ts", ".proto")
    }

    /// Runs the generator for only the protos of `files`, which are in the directory `protos`.
    fn run(folder: &Path, protos: &Path, files: &[OutputFile]) -> Report {
        let generated = files.iter().map(|file| proto(&file.path)).collect();
        let origins = Origins { generated, roots: vec![protos.to_owned()] };
        write(folder, "ts", files, &origins).unwrap()
    }

    fn add(folder: &Path, proto: &str) -> PathBuf {
        let path = folder.join(proto);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "").unwrap();
        path
    }

    #[test]
    fn output_of_a_deleted_proto_is_removed_with_its_empty_directories() {
        let (folder, protos) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        add(protos.path(), "a/one.proto");
        let gone = add(protos.path(), "b/c/two.proto");
        let both = [file("a/one.ts", "1"), file("b/c/two.ts", "2")];
        assert_eq!(run(folder.path(), protos.path(), &both).written.len(), 2);
        fs::remove_file(gone).unwrap();
        let report = run(folder.path(), protos.path(), &both[..1]);
        assert_eq!(report.removed, ["b/c/two.ts"]);
        assert_eq!(report.unchanged, ["a/one.ts"]);
        assert!(!folder.path().join("b").exists());
    }

    #[test]
    fn output_of_runs_for_other_protos_is_kept() {
        let (folder, protos) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let elsewhere = protos.path().join("elsewhere");
        add(protos.path(), "one.proto");
        let gone = add(protos.path(), "two.proto");
        add(&elsewhere, "three.proto");
        let [one, two, three] = ["one.ts", "two.ts", "three.ts"].map(|path| file(path, ""));
        run(folder.path(), protos.path(), std::slice::from_ref(&one));
        assert!(run(folder.path(), protos.path(), &[two]).removed.is_empty());
        assert!(run(folder.path(), &elsewhere, &[three]).removed.is_empty());
        fs::remove_file(gone).unwrap();
        assert_eq!(run(folder.path(), protos.path(), &[one]).removed, ["two.ts"]);
        assert!(folder.path().join("three.ts").exists());
    }

    #[test]
    fn files_that_people_wrote_are_neither_overwritten_nor_removed() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), "ts", &[file("one.ts", "1")], &Origins::default()).unwrap();
        fs::write(folder.path().join("one.ts"), "mine").unwrap();
        let error =
            write(folder.path(), "ts", &[file("one.ts", "1")], &Origins::default()).unwrap_err();
        assert!(error.to_string().contains("was not generated"), "{error}");
        write(folder.path(), "ts", &[], &Origins::default()).unwrap();
        assert_eq!(fs::read_to_string(folder.path().join("one.ts")).unwrap(), "mine");
    }

    #[test]
    fn check_lists_changed_missing_and_stale_files_and_writes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let old = [file("changed.ts", "1"), file("stale.ts", "2")];
        write(folder.path(), "ts", &old, &Origins::default()).unwrap();
        assert!(check(folder.path(), "ts", &old, &Origins::default()).is_ok());
        let new = [file("changed.ts", "other"), file("missing.ts", "3")];
        let error = check(folder.path(), "ts", &new, &Origins::default()).unwrap_err().to_string();
        assert!(error.contains("changed  changed.ts (first difference in line 3)"), "{error}");
        assert!(error.contains("missing  missing.ts"), "{error}");
        assert!(error.contains("stale    stale.ts"), "{error}");
        assert!(!folder.path().join("missing.ts").exists());
        assert!(check(folder.path(), "ts", &old, &Origins::default()).is_ok());
    }

    #[test]
    fn a_manifest_cannot_reach_outside_its_folder() {
        let folder = tempfile::tempdir().unwrap();
        let inner = folder.path().join("inner");
        fs::create_dir(&inner).unwrap();
        fs::write(folder.path().join("victim.ts"), "// @generated\n").unwrap();
        let manifest = r#"{"comment":"","files":{"ts":["../victim.ts"]}}"#;
        fs::write(inner.join(MANIFEST), manifest).unwrap();
        write(&inner, "ts", &[], &Origins::default()).unwrap();
        assert!(folder.path().join("victim.ts").exists());
    }
}
