//! Checks that code and documentation use the field's standard terms. See "Writing" in CONTRIBUTING.md.

use super::{report, sources};

/// Words to avoid, each with its replacement. Words that an example application may need, such as "door" and "seat",
/// are not listed.
const AVOIDED: [(&str, &str); 13] = [
    ("anew", "again"),
    ("bury", "insert a dead letter"),
    ("custody", "forwarding queue"),
    ("fate", "commit status"),
    ("keeper", "monitor"),
    ("lane", "connection, partition or queue"),
    ("mend", "fix"),
    ("outlet", "sink"),
    ("patience", "timeout"),
    ("sight", "statistics"),
    ("steward", "reconciler"),
    ("verdict", "result"),
    ("whoever", "a noun, such as \"the caller\""),
];

/// The allowed uses, as (file, word). Most are public names, which must not change.
const ALLOWED: [(&str, &str); 7] = [
    ("CONTRIBUTING.md", "whoever"),
    ("tests/benchmarks/src/driver/table.rs", "verdict"),
    ("cli/src/commands/types/diff.rs", "verdict"),
    ("server/console/tests/browser.ts", "patience"),
    ("server/control-plane/src/service.rs", "steward"),
    ("server/statestore-sql/src/shared/commit_status.rs", "fate"),
    ("server/transport/src/accept.rs", "lane"),
];

/// The extensions of the files that are checked.
const CHECKED: [&str; 13] =
    ["cs", "ex", "exs", "go", "java", "md", "mjs", "proto", "py", "rs", "sh", "svelte", "ts"];

#[test]
fn names_and_text_use_standard_terms() {
    let checked = sources().iter().filter(|source| {
        CHECKED.iter().any(|extension| source.has_extension(extension))
            && !source.is_generated()
            && source.path != file!()
    });
    let mut violations = Vec::new();
    for source in checked {
        for (number, line) in source.lines() {
            for (word, instead) in avoided_words(line) {
                if !ALLOWED.contains(&(source.path.as_str(), word)) {
                    violations.push(format!("{}:{number} {word}: use {instead}", source.path));
                }
            }
        }
    }
    report("use the standard term", &violations);
}

#[test]
fn avoided_words_are_found_in_identifiers_but_not_inside_other_words() {
    let line = "data_plane.amend(WriteLanes, PATIENCE_MS) // Insights start anew.";
    let found: Vec<_> = avoided_words(line).map(|(word, _)| word).collect();
    assert_eq!(found, ["lane", "patience", "anew"]);
}

/// Finds the avoided words and their plurals, also as parts of snake case and camel case names.
fn avoided_words(line: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let same_word = |before: &u8, after: &u8| {
        before.is_ascii_alphabetic()
            && (after.is_ascii_lowercase()
                || before.is_ascii_uppercase() && after.is_ascii_uppercase())
    };
    line.as_bytes().chunk_by(same_word).filter(|word| word.len() > 1).filter_map(|word| {
        let singular = word.strip_suffix(b"s").or_else(|| word.strip_suffix(b"S")).unwrap_or(word);
        AVOIDED.into_iter().find(|(avoided, _)| avoided.as_bytes().eq_ignore_ascii_case(singular))
    })
}
