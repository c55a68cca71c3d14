//! The `store` settings: the database URL and the encryption keys.

use std::{fmt, path::PathBuf};

use callboard_statestore::encrypted::Keys;
use callboard_statestore_sql::{SharedOptions, without_password};
use serde::{Deserialize, Serialize, Serializer};

use super::{Error, Secret, secret};

/// Settings of the state store.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreConfig {
    /// The database URL. For a database that nodes can share, use `postgres://user:password@host:port/database`, or the
    /// same form with `mysql://` (see docs/databases.md). For SQLite, use `sqlite:FOLDER?setting=value`. If empty, the
    /// node uses SQLite in its data directory. The password is hidden when the settings are printed.
    #[serde(serialize_with = "for_people")]
    pub url: String,
    /// The maximum number of connections to a shared database, at least 5. A full backup opens one more. With 0, the node
    /// uses up to `limits.concurrent_queries` + 9 connections, or up to 6 behind a pooler in session mode, such as
    /// PgBouncer.
    pub max_connections: usize,
    /// The keys for encrypting stored actor data, one `NAME:KEY` per line. Each key is 32 bytes in base64 or
    /// hexadecimal. The first key encrypts new data, and all keys can decrypt. Use the same keys on every node. Printed
    /// settings show "redacted" in place of the value.
    pub encryption_keys: Secret,
    /// A file that contains the encryption keys, as an alternative to `encryption_keys`. The file must not be
    /// world-readable.
    pub encryption_keys_file: PathBuf,
}

impl StoreConfig {
    /// Returns true if several nodes can share the store.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        SharedOptions::accepts(&self.url)
    }

    /// Returns the URL without its password.
    #[must_use]
    pub fn redacted_url(&self) -> String {
        without_password(&self.url)
    }

    /// Reads the encryption keys from their setting or file. The result is empty if neither is set.
    ///
    /// # Errors
    /// Fails if a line is not a valid key, or if the file is unreadable or world-readable.
    pub fn read_encryption_keys(&self) -> Result<Keys, Error> {
        let inline = &self.encryption_keys;
        let file = &self.encryption_keys_file;
        let Some(text) = secret::read("store.encryption_keys", inline, file, 0)? else {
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
            .field("url", &self.redacted_url())
            .field("max_connections", &self.max_connections)
            .field("encryption_keys", &self.encryption_keys)
            .field("encryption_keys_file", &self.encryption_keys_file)
            .finish()
    }
}

fn for_people<S: Serializer>(url: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&without_password(url))
}
