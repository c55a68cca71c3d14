//! Runs the README's quickstart exactly as written, once per language, in a copy of the repository. Some pages of the
//! manual are tested the same way.
//!
//! A fenced block is a test step if the line before it is the comment `<!-- test:STORY VERB -->`. STORY is a language,
//! the name of a manual page's story, or `all`. VERB is one of:
//!
//! - `run`: a command that must succeed.
//! - `output`: the expected output of the previous command.
//! - `file NAME`: the contents of a file to create.
//! - `background`: a command that keeps running until the story ends.
//!
//! The directive `<!-- test:all kill -->` has no block. It kills and restarts all background commands.

mod story;

use story::Story;

#[test]
fn the_quickstart_works_without_the_tour() {
    Story::quickstart("typescript").play();
}

#[test]
fn the_quickstart_works_in_typescript() {
    Story::of("typescript").play();
}

#[test]
fn the_quickstart_works_in_python() {
    Story::of("python").play();
}

#[test]
fn the_quickstart_works_in_java() {
    Story::of("java").play();
}

#[test]
fn a_node_has_tls_keys_and_a_policy_after_a_few_commands() {
    Story::from_page("docs/security.md", "security").play();
}

#[test]
fn the_rules_for_end_users_work_as_the_manual_says() {
    Story::from_page("docs/end-users.md", "end-users").play();
}

#[test]
fn every_file_that_the_readme_names_exists() {
    let root = crate::tidy::root();
    let readme = std::fs::read_to_string(root.join("README.md")).expect("there is a README");
    let targets = readme.match_indices("](").map(|(begin, _)| {
        let rest = &readme[begin + 2..];
        &rest[..rest.find(')').unwrap_or(0)]
    });
    let missing: Vec<&str> = targets
        .filter(|target| !target.contains("://") && !target.starts_with('#'))
        .filter(|target| !root.join(target.split('#').next().unwrap_or_default()).exists())
        .collect();
    assert!(missing.is_empty(), "README.md links to {missing:?}");
}
