//! Finds a node's cluster secret. The node looks in its settings first, and then in its data directory. If neither has
//! the secret, the node obtains it from another node with a join token.

use std::path::{Path, PathBuf};

use callboard_transport::peer::{JoinToken, SECRET_BYTES_MIN};

use super::{ClusterConfig, Config, Error, Secret, env_file, secret};

/// The file in the data directory that stores the secret of a node that joined with a token.
const SECRET_FILE: &str = "cluster.secret";
/// The file in the data directory that stores the previous secret during a rotation.
const PREVIOUS_FILE: &str = "cluster.previous";

fn is_set(inline: &Secret, file: &Path) -> bool {
    !inline.0.trim().is_empty() || !file.as_os_str().is_empty()
}

impl ClusterConfig {
    pub(super) fn has_join_token(&self) -> bool {
        is_set(&self.join_token, &self.join_token_file)
    }
}

impl Config {
    /// Returns the path at which the node stores the secret that it received for a join token.
    pub(crate) fn stored_secret_file(&self) -> PathBuf {
        self.node.data.join(SECRET_FILE)
    }

    /// Returns the join token, if the node still needs it. A node that has the secret ignores the token, so it starts
    /// even if the token is missing or expired.
    pub(crate) fn pending_join_token(&self) -> Result<Option<JoinToken>, Error> {
        const KEY: &str = "cluster.join_token";
        let cluster = &self.cluster;
        if is_set(&cluster.secret, &cluster.secret_file) || self.stored_secret_file().exists() {
            return Ok(None);
        }
        let text = secret::read(KEY, &cluster.join_token, &cluster.join_token_file, 0)?;
        let token = text.map(|text| text.parse::<JoinToken>()).transpose();
        token.map_err(|reason| Error::Invalid(format!("{KEY} {reason}")))
    }

    /// Reads the cluster secret, and the previous secret if a rotation is in progress.
    pub(crate) fn read_secrets(&self) -> Result<(String, Option<String>), Error> {
        let mut cluster = self.cluster.clone();
        let stored = |name| Some(self.node.data.join(name)).filter(|file| file.exists());
        if !is_set(&cluster.secret, &cluster.secret_file) {
            cluster.secret_file = stored(SECRET_FILE).unwrap_or_default();
            if !is_set(&cluster.previous_secret, &cluster.previous_secret_file) {
                cluster.previous_secret_file = stored(PREVIOUS_FILE).unwrap_or_default();
            }
        }
        let secret = cluster.read_secret()?;
        // Some tools keep the quotes from an env file and others strip them, so a node with a quoted secret accepts the
        // secret both with and without the quotes.
        let unquoted = env_file::clean(&secret);
        let unquoted =
            (unquoted != secret && unquoted.len() >= SECRET_BYTES_MIN).then(|| unquoted.to_owned());
        Ok((secret, cluster.read_previous_secret()?.or(unquoted)))
    }
}
