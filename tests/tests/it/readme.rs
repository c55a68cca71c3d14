//! Runs the tutorial exactly as written, once per language, in a copy of the repository. Some other pages of the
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
fn the_quickstart_works() {
    Story::quickstart("typescript").play();
}

#[test]
fn the_tutorial_works_in_typescript() {
    Story::of("typescript").play();
}

#[test]
fn the_tutorial_works_in_python() {
    Story::of("python").play();
}

#[test]
fn the_tutorial_works_in_java() {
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
fn the_examples_in_the_readme_are_steps_of_the_tutorial() {
    let read = |page| std::fs::read_to_string(crate::tidy::root().join(page)).expect("a page");
    let readme = read("README.md");
    let tutorial = read(story::TUTORIAL);
    let blocks = readme.split("```").skip(1).step_by(2);
    // The suite `demo` runs `make demo`.
    let examples: Vec<&str> = blocks.filter(|block| !block.contains("make demo")).collect();
    assert!(!examples.is_empty(), "the README shows no example");
    for example in examples {
        assert!(tutorial.contains(example), "no test runs this example:\n{example}");
    }
}
