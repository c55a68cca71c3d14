//! Records the commit for `callboard version`, and rebuilds the CLI when a project template is added, which
//! `include_dir!` does not notice.

use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=templates");
    // A build without the Git directory, such as that of the image, gets the commit from this variable.
    println!("cargo::rerun-if-env-changed=CALLBOARD_COMMIT");
    let env_commit = env::var("CALLBOARD_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = env_commit.or_else(checked_out_commit);
    println!("cargo::rustc-env=CALLBOARD_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}

fn checked_out_commit() -> Option<String> {
    // A source archive may be unpacked inside another project's repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // The log of HEAD changes with each commit, even if the branch's reference is packed.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo would run this script at every build if it watched a missing file.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
