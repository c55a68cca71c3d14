//! Compares each language's output for the protos in `tests/matrix` with golden files.
//!
//! After an intended change to a back end, update the golden files with `INSTA_UPDATE=always cargo test -p
//! callboard-sdk-gen --test golden`. Review the diff before committing it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use callboard_sdk_gen::{
    frontend::sources,
    lang::{Options, OutputFile, language},
};

fn matrix() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/matrix")
}

/// Returns the import paths of all protos in the directory.
fn protos(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the matrix is there") {
        let path = entry.expect("a readable folder").path();
        let name = path.file_name().expect("entries have names").to_string_lossy().into_owned();
        if path.is_dir() {
            found.extend(protos(&path, &format!("{prefix}{name}/")));
        } else if name.ends_with(".proto") {
            found.push(PathBuf::from(format!("{prefix}{name}")));
        }
    }
    found.sort();
    found
}

fn generate(lang: &str, layer: &str) -> Vec<OutputFile> {
    let model = sources::compile(&protos(&matrix(), ""), &[matrix()])
        .unwrap_or_else(|error| panic!("{error}"));
    let options = Options { layer: layer.parse().expect("a layer"), ..Options::default() };
    let language = language(lang).expect("a language");
    callboard_sdk_gen::generate(&model, language, &options)
        .unwrap_or_else(|error| panic!("{error}"))
}

fn compare(lang: &str) {
    let files = generate(lang, "all");
    assert!(!files.is_empty(), "{lang} generates nothing");
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path(format!("golden/{lang}"));
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| {
        for file in &files {
            insta::assert_snapshot!(file.path.replace('/', "."), file.content);
        }
    });
    // Every golden file must correspond to a generated file.
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(lang);
    for entry in fs::read_dir(folder).expect("golden files") {
        let name = entry.expect("a readable folder").file_name().to_string_lossy().into_owned();
        let Some(path) = name.strip_suffix(".snap") else {
            continue;
        };
        let known = files.iter().any(|file| file.path.replace('/', ".") == path);
        assert!(known, "{lang} does not generate {path} any more; remove its golden file");
    }
}

#[test]
fn typescript_output_matches_the_golden_files() {
    compare("typescript");
}

#[test]
fn python_output_matches_the_golden_files() {
    compare("python");
}

#[test]
fn java_output_matches_the_golden_files() {
    compare("java");
}

#[test]
fn every_file_is_marked_as_generated_and_ends_with_one_newline() {
    for lang in ["typescript", "python", "java"] {
        for file in generate(lang, "all") {
            let head: String = file.content.lines().take(3).collect();
            assert!(head.contains("@generated"), "{lang} {}", file.path);
            assert!(file.content.ends_with('\n'), "{lang} {}", file.path);
            assert!(!file.content.ends_with("\n\n"), "{lang} {}", file.path);
            let trailing = file.content.lines().any(|line| line.ends_with([' ', '\t']));
            assert!(!trailing, "{lang} {} has trailing spaces", file.path);
        }
    }
}

#[test]
fn layers_are_parts_of_the_whole() {
    for lang in ["typescript", "python", "java"] {
        let all = generate(lang, "all");
        for layer in ["messages", "actor"] {
            for file in generate(lang, layer) {
                assert!(all.contains(&file), "{lang} {layer}: {} is not in all", file.path);
            }
        }
    }
}
