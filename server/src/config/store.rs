//! Where actors are kept, and the keys that they are encrypted with.

use std::{fmt, path::PathBuf};

use callboard_statestore::encrypted::Keys;
use callboard_statestore_sql::{SharedOptions, without_password};
use serde::{Deserialize, Serialize, Serializer};

use super::{Error, Secret, secret};

/// Where actors are kept.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreConfig {
    /// `postgres://user:password@host:port/database` or the same with `mysql://`, which nodes can share (docs/databases.md);
    /// `sqlite:FOLDER?setting=value`; empty for SQLite in the data folder. Printed without the password.
    #[serde(serialize_with = "for_people")]
    pub url: String,
    /// Keys that what actors are made of is encrypted with, one a line: `NAME:KEY`, 32 bytes in base64 or hexadecimal
    /// digits. The first one writes, all of them read. The same on every node. Printed as "redacted".
    pub encryption_keys: Secret,
    /// A file with those keys instead. Refused if everybody may read it.
    pub encryption_keys_file: PathBuf,
}

impl StoreConfig {
    /// True if several nodes can share it.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        SharedOptions::accepts(&self.url)
    }

    /// The URL as people may see it.
    #[must_use]
    pub fn url_for_people(&self) -> String {
        without_password(&self.url)
    }

    /// The keys, wherever they are. None in them if neither setting says any.
    ///
    /// # Errors
    /// A line is no key; the file cannot be read, or everybody can.
    pub fn read_encryption_keys(&self) -> Result<Keys, Error> {
        let (said, file) = (&self.encryption_keys, &self.encryption_keys_file);
        let Some(text) = secret::read("store.encryption_keys", said, file, 0)? else {
            return Ok(Keys::default());
        };
        let origin = match file.as_os_str().is_empty() {
            true => "store.encryption_keys".to_owned(),
            false => format!("store.encryption_keys_file {}", file.display()),
        };
        Keys::parse(&text).map_err(|why| Error::Invalid(format!("{origin}: {why}")))
    }
}

impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreConfig")
            .field("url", &self.url_for_people())
            .field("encryption_keys", &self.encryption_keys)
            .field("encryption_keys_file", &self.encryption_keys_file)
            .finish()
    }
}

fn for_people<S: Serializer>(url: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&without_password(url))
}
