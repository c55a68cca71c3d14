//! Secret settings. They are given inline or in a file, and are never printed.

use std::{fmt, os::unix::fs::PermissionsExt, path::Path};

use serde::{Deserialize, Serialize, Serializer};

use super::Error;

/// A secret that is never printed.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.redacted())
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.redacted())
    }
}

impl Secret {
    fn redacted(&self) -> &'static str {
        if self.0.is_empty() { "" } else { "redacted" }
    }
}

/// Reads the secret setting named `key`, either from its inline value or from the file in the setting `{key}_file`.
/// Returns `None` if neither is set.
pub(super) fn read(
    key: &str,
    inline: &Secret,
    file: &Path,
    bytes_min: usize,
) -> Result<Option<String>, Error> {
    let Some((text, origin)) = find(key, inline, file)? else {
        return Ok(None);
    };
    if text.len() < bytes_min {
        return Err(Error::Invalid(format!(
            "{origin} is only {} bytes long and could be guessed; use at least {bytes_min} bytes, for \
                 example from `openssl rand -hex 32`",
            text.len()
        )));
    }
    Ok(Some(text))
}

/// Like [`read`], but returns `None` for an empty file.
pub(super) fn read_optional(
    key: &str,
    inline: &Secret,
    file: &Path,
    bytes_min: usize,
) -> Result<Option<String>, Error> {
    match find(key, inline, file)? {
        Some((text, _)) if text.is_empty() => Ok(None),
        _ => read(key, inline, file, bytes_min),
    }
}

/// Returns the secret and the name of the setting that it came from.
fn find(key: &str, inline: &Secret, file: &Path) -> Result<Option<(String, String)>, Error> {
    match (inline.0.trim(), file.as_os_str().is_empty()) {
        ("", true) => Ok(None),
        ("", false) => {
            let origin = format!("{key}_file");
            check_private(file, &origin)?;
            let bytes = std::fs::read(file).map_err(|error| error.to_string());
            let text = bytes.and_then(callboard_types::text::decode).map_err(|error| {
                Error::Invalid(format!("{origin} {} cannot be read: {error}", file.display()))
            })?;
            Ok(Some((text.trim().to_owned(), origin)))
        }
        (text, true) => Ok(Some((text.to_owned(), key.to_owned()))),
        (_, false) => {
            let text = format!("{key} and {key}_file are both set; remove one of them");
            Err(Error::Invalid(text))
        }
    }
}

/// Rejects a world-readable file.
pub(super) fn check_private(path: &Path, what: &str) -> Result<(), Error> {
    let mode = std::fs::metadata(path).map_or(0, |data| data.permissions().mode());
    if mode & 0o007 == 0 {
        return Ok(());
    }
    let path = path.display();
    Err(Error::Invalid(format!("{what} is world-readable; run chmod o-rwx {path}")))
}
