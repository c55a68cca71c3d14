//! Strips the stray characters that env files leave around a value.
//!
//! A shell that sources a file with Windows line endings keeps the carriage return. `docker run --env-file` keeps
//! quotes and trailing spaces. Some editors put a byte order mark before the first name.

use std::path::Path;

const QUOTES: [char; 2] = ['"', '\''];
/// Settings whose quotes are not stripped here, because existing clusters may have quotes as part of the secret. The
/// code that reads these secrets handles the quotes.
const CLUSTER_SECRETS: [&str; 2] = ["cluster.secret", "cluster.previous_secret"];
const ADMIN_KEY: &str = "access.admin_key";

/// Strips surrounding white space, a byte order mark, and one pair of enclosing quotes from a value.
#[must_use]
pub fn clean(text: &str) -> &str {
    let text = trim(text);
    let unquoted = |quote: char| {
        let inner = text.strip_prefix(quote)?.strip_suffix(quote)?;
        // In the list "a","b" the outer quotes are not a pair.
        let is_list = inner.split(quote).skip(1).any(|rest| rest.trim_start().starts_with(','));
        (!is_list || inner.starts_with('[')).then(|| trim(inner))
    };
    QUOTES.into_iter().find_map(unquoted).unwrap_or(text)
}

pub(super) fn trim(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || character == '\u{feff}')
}

/// The text to use for a setting.
pub(super) struct Cleaned<'a> {
    pub(super) text: &'a str,
    /// A warning for the operator that explains why the text was not cleaned.
    pub(super) warning: Option<String>,
}

/// Cleans the value of a setting, unless an existing installation depends on the raw value.
///
/// # Errors
/// Fails if the data directory or a JWT setting looks malformed. With such a value, the node would silently start on an
/// empty directory, or find no groups in any token.
pub(super) fn setting<'a>(key: &str, raw: &'a str) -> Result<Cleaned<'a>, String> {
    let text = clean(raw);
    let keep = |warning| Ok(Cleaned { text: raw, warning });
    if CLUSTER_SECRETS.contains(&key) && !text.is_empty() && text != raw.trim() {
        return keep(Some(format!(
            "{key} is surrounded by quotes or a byte order mark, which are treated as part of the secret. \
                 Remove these characters on one node at a time. Do so only while cluster.previous_secret is not set"
        )));
    }
    if key == ADMIN_KEY && !text.is_empty() {
        return Ok(Cleaned { text: trim(raw), warning: None });
    }
    if text != raw && Path::new(path_in(key, raw)).exists() {
        return keep(Some(format!(
            "{key} has stray quotes or invisible characters, but is used unchanged, because the path {:?} exists. To \
             use {:?} instead, rename the existing file or directory, and correct the setting",
            path_in(key, raw),
            path_in(key, text)
        )));
    }
    if key == "node.data" || (key == "store.url" && text.starts_with("sqlite:")) {
        check_directory(path_in(key, text)).map_err(|why| format!("{key} {why}"))?;
    }
    // Reject stray characters in JWT settings. A mistyped name for the groups claim would match no token, so rules that
    // deny a group would never apply.
    if let Some(flaw) =
        flaw(text).filter(|_| key.starts_with("access.jwt_") && !Path::new(text).exists())
    {
        return Err(format!(
            "the value {text:?} of {key} contains {flaw}; remove the stray characters from the value"
        ));
    }
    Ok(Cleaned { text, warning: None })
}

/// Describes the env file syntax that remains in a value, if any.
fn flaw(text: &str) -> Option<&'static str> {
    if text.starts_with(QUOTES) || text.ends_with(QUOTES) {
        Some("an unmatched quote")
    } else if text.contains(" #") || text.contains("\t#") {
        Some("a comment")
    } else {
        text.contains(char::is_control).then_some("a control character")
    }
}

/// Returns the part of a value that may be a file system path.
fn path_in<'a>(key: &str, text: &'a str) -> &'a str {
    let Some(rest) = text.strip_prefix("sqlite:").filter(|_| key == "store.url") else {
        return text;
    };
    let rest = rest.strip_prefix("//").unwrap_or(rest);
    rest.split_once('?').map_or(rest, |(folder, _)| folder)
}

fn check_directory(folder: &str) -> Result<(), String> {
    if folder.is_empty() {
        // An empty path means the working directory. Allow it only if a node already stores its files there.
        return match Path::new("control/identity.json").exists() {
            true => Ok(()),
            false => Err("is empty; specify a directory, or remove the setting".to_owned()),
        };
    }
    let Some(flaw) = flaw(folder) else { return Ok(()) };
    match Path::new(folder).exists() {
        true => Ok(()),
        false => Err(format!(
            "{folder:?} contains {flaw}; remove the stray characters from the path, or create the directory if the \
             path is correct"
        )),
    }
}

/// Parses a boolean in the forms that YAML, systemd and Python use.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
