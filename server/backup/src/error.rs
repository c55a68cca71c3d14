//! The errors of backups and restores.

/// Why a backup or a restore failed. Each text names the cause and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The URL or the credentials' settings are invalid.
    #[error("{0}")]
    Settings(String),
    /// A request to the bucket failed. A later attempt may succeed.
    #[error("{0}")]
    Bucket(String),
    /// An object is missing, truncated or altered.
    #[error("the backup is damaged: {0}")]
    Damaged(String),
    /// The backup has a format that this release does not know.
    #[error("the backup has format {0}, which only a newer release of Callboard can use")]
    Newer(u8),
    /// The encryption key is missing or wrong.
    #[error(
        "the backup cannot be decrypted: {0}. Set store.encryption_keys_file to the keys of the node that wrote it"
    )]
    Key(std::io::Error),
    /// The backup does not hold the requested time.
    #[error("{0}")]
    Time(String),
    /// Another node writes to the backup.
    #[error("{0}")]
    Fenced(String),
    /// The node's own database or disk failed.
    #[error("failed to access the local data: {0}")]
    Local(#[from] std::io::Error),
}
