//! `callboard new LANGUAGE NAME`: creates a project from `cli/templates`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use clap::{Args, ValueEnum};
use heck::ToUpperCamelCase as _;
use include_dir::{Dir, DirEntry, include_dir};

use crate::{
    args::Global,
    failure::{Exit, Failure},
    new_file,
    output::Confirmation,
};

/// The project templates. File names end in `.tmpl`, so that build tools do not treat the templates as real projects.
static TEMPLATES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/templates");

/// The arguments of `callboard new`.
#[derive(Args)]
pub(crate) struct NewArgs {
    /// Language of the project
    #[arg(value_enum, ignore_case = true)]
    language: Language,

    /// Project directory, which must be new or empty. The project is named after the directory
    #[arg(value_name = "NAME")]
    folder: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Language {
    #[value(alias = "ts")]
    Typescript,
    #[value(alias = "py")]
    Python,
    Java,
    #[value(alias = "golang")]
    Go,
    #[value(alias = "rs")]
    Rust,
    #[value(alias = "ex")]
    Elixir,
    #[value(aliases = ["csharp", "c#", "cs"])]
    Dotnet,
}

// === impl NewArgs ===

impl NewArgs {
    /// Writes the project and prints the next steps.
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let folder = std::path::absolute(&self.folder)?;
        let name = name_of(&folder.file_name().unwrap_or_default().to_string_lossy())?;
        // A directory that contains only `.git` counts as empty.
        let others = fs::read_dir(&folder).into_iter().flatten().flatten();
        if others.into_iter().any(|entry| entry.file_name() != ".git") {
            let text = format!("{} is not empty; nothing was written", self.folder.display());
            return Err(Failure::new(Exit::Conflict, "FOLDER_NOT_EMPTY", text)
                .advice("choose another name"));
        }
        let fill = |text: &str| {
            let text =
                text.replace("{{name}}", &name).replace("{{snake}}", &name.replace('-', "_"));
            text.replace("{{pascal}}", &name.to_upper_camel_case())
                .replace("{{version}}", env!("CARGO_PKG_VERSION"))
        };
        let language = self.language.to_possible_value().expect("none is hidden");
        let templates =
            TEMPLATES.get_dir(language.get_name()).expect("each language has templates");
        copy(templates, &folder, &fill)
            .map_err(|error| new_file::unwritable(&self.folder, &error))?;
        let next =
            TEMPLATES.get_file(templates.path().join("NEXT")).and_then(|file| file.contents_utf8());
        let into = format!("cd {}", crate::shell::word(&self.folder.to_string_lossy()));
        let next = fill(&next.unwrap_or_default().replace("cd {{name}}", &into));
        global.reporter().paragraph(&format!(
            "created {}\n\n{}",
            self.folder.display(),
            next.trim_end()
        ));
        let confirmation = Confirmation::new("created", "project", &self.folder.display());
        global.confirm(&confirmation.with("language", language.get_name()))
    }
}

/// Derives a project name that Compose and every package manager accept from a directory name.
fn name_of(folder: &str) -> Result<String, Failure> {
    let words = folder.split(|letter: char| !letter.is_ascii_alphanumeric());
    let name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_lowercase();
    if !name.starts_with(|first: char| first.is_ascii_alphabetic()) || name == "callboard" {
        let text = format!(
            "{folder:?} is not a valid project name: it must start with a letter from a to z and must not be \
                 callboard"
        );
        return Err(Failure::usage(text));
    }
    Ok(name)
}

fn copy(from: &Dir<'_>, to: &Path, fill: &dyn Fn(&str) -> String) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in from.entries() {
        let name = fill(&entry.path().file_name().unwrap_or_default().to_string_lossy());
        match (entry, name.strip_suffix(".tmpl")) {
            (DirEntry::Dir(folder), _) => copy(folder, &to.join(&name), fill)?,
            (DirEntry::File(file), Some(name)) => {
                let name = if name == "gitignore" { ".gitignore" } else { name };
                fs::write(to.join(name), fill(file.contents_utf8().unwrap_or_default()))?;
            }
            (DirEntry::File(_), None) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::name_of;

    #[test]
    fn a_folder_names_its_project_as_package_managers_take_it() {
        let name = |folder| name_of(folder).ok();
        assert_eq!(name("My Shop_v2"), Some("my-shop-v2".to_owned()));
        assert_eq!([name("42"), name("店"), name("Callboard")], [None, None, None]);
    }
}
