//! Converts the test steps in a manual page into a shell script, and runs it.

use std::{
    fmt::Write as _,
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

use crate::{
    node,
    tidy::{self, root},
};

pub(super) const TUTORIAL: &str = "docs/tutorial.md";

/// A step of a story.
enum Step {
    Run(String),
    Output(String),
    File { name: String, text: String },
    Background(String),
    Kill,
}

/// A story: the tagged code blocks of one page that run in sequence as one test.
pub(super) struct Story {
    page: &'static str,
    name: &'static str,
    steps: Vec<Step>,
}

// === impl Story ===

impl Story {
    /// Reads the tutorial's steps for a language, including the steps marked `all`.
    pub(super) fn of(language: &'static str) -> Self {
        Self::from_page(TUTORIAL, language)
    }

    /// Like [`Self::of`], but reads only the section "Quickstart".
    pub(super) fn quickstart(language: &'static str) -> Self {
        let page = fs::read_to_string(root().join(TUTORIAL)).expect("there is a tutorial");
        let section = page.split("\n## ").find(|section| section.starts_with("Quickstart\n"));
        Self::parse(TUTORIAL, language, section.expect("the tutorial has a quickstart"))
    }

    /// Reads the steps of the story `name` from the given page.
    pub(super) fn from_page(page: &'static str, name: &'static str) -> Self {
        Self::parse(page, name, &fs::read_to_string(root().join(page)).expect("the page is there"))
    }

    fn parse(page: &'static str, name: &'static str, text: &str) -> Self {
        let mut lines = text.lines();
        let mut steps = Vec::new();
        while let Some(line) = lines.next() {
            let Some(directive) = line.trim().strip_prefix("<!-- test:") else {
                continue;
            };
            let directive = directive.trim_end_matches("-->").trim();
            let (story, verb) = directive.split_once(' ').expect("a directive is STORY VERB");
            let ours = story == "all" || story == name;
            if verb == "kill" {
                steps.extend(ours.then_some(Step::Kill));
                continue;
            }
            let fence = lines.next().unwrap_or_default();
            assert!(fence.starts_with("```"), "no block follows the directive {directive:?}");
            let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            if ours {
                steps.push(step(verb, block.join("\n")));
            }
        }
        assert!(steps.iter().any(|step| matches!(step, Step::Output(_))), "nothing is checked");
        Self { page, name, steps }
    }

    /// Runs the steps. On failure, panics with the transcript.
    pub(super) fn play(&self) {
        let fixture = Fixture::prepare(&format!("{}-{}-steps", self.name, self.steps.len()));
        let script = self.script();
        fs::write(
            fixture.folder.join("story.sh"),
            script.replace("7070", &fixture.port.to_string()),
        )
        .expect("the folder can be written to");
        let output = Command::new("bash")
            .arg("../story.sh")
            .current_dir(fixture.folder.join("clone"))
            .env("CALLBOARD_SERVER", format!("127.0.0.1:{}", fixture.port))
            .env("CALLBOARD__LISTEN__GATEWAY", format!("127.0.0.1:{}", fixture.port))
            .env("CALLBOARD__LISTEN__ADMIN", "127.0.0.1:0")
            .env("PATH", node::path_for(&script))
            .stdin(Stdio::null())
            .output()
            .expect("bash runs");
        assert!(
            output.status.success(),
            "story {} does not work as {} describes\n{}\n{}",
            self.name,
            self.page,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
    }

    fn script(&self) -> String {
        let mut script = PRELUDE.to_owned();
        let mut background = 0;
        for step in &self.steps {
            match step {
                Step::Run(text) => add(&mut script, "run", text),
                Step::Output(text) => add(&mut script, "printed", text),
                Step::File { name, text } => add(&mut script, &format!("file {name}"), text),
                Step::Background(text) => {
                    background += 1;
                    add(&mut script, &format!("background {background}"), text);
                }
                Step::Kill => script.push_str("kill_and_start_again\n"),
            }
        }
        script
    }
}

fn step(verb: &str, block: String) -> Step {
    match verb.split_once(' ') {
        Some(("file", name)) => Step::File { name: name.to_owned(), text: block },
        None if verb == "run" => Step::Run(block),
        None if verb == "output" => Step::Output(block),
        None if verb == "background" => Step::Background(block),
        _ => panic!("{verb:?} is not a valid verb in a test directive"),
    }
}

/// Appends a call of a prelude function to the script, with `block` as its stdin.
fn add(script: &mut String, function: &str, block: &str) {
    writeln!(script, "{function} <<'END_OF_BLOCK'\n{block}\nEND_OF_BLOCK")
        .expect("writing to a String cannot fail");
}

/// The shell functions that implement the steps. All commands run in one shell, so `cd` and `export` persist as they do
/// for a reader.
const PRELUDE: &str = include_str!("story/prelude.sh");

/// The working directory and gateway port of one story.
struct Fixture {
    folder: PathBuf,
    port: u16,
}

// === impl Fixture ===

impl Fixture {
    /// Creates a directory with a copy of the repository's files.
    fn prepare(story: &str) -> Self {
        let folder = node::target().join("readme").join(story);
        let _ = fs::remove_dir_all(&folder);
        for path in tidy::paths() {
            let copy = folder.join("clone").join(&path);
            fs::create_dir_all(copy.parent().expect("a file lies in a folder"))
                .expect("target/ can be written to");
            fs::copy(root().join(&path), copy).expect("target/ can be written to");
        }
        Self { folder, port: callboard_tests::ports::free() }
    }
}
