//! Loads the secret with which nodes authenticate each other, and reloads it during a rotation.

use callboard_transport::{
    auth::api_key::generate,
    peer::{JoinToken, PeerIdentity},
};

use super::{
    Background, config_error, join_token,
    peer_certificates::PeerCertificates,
    reload::{Reloadable, reload_periodically},
    startup,
};
use crate::{Config, config::Error};

/// A node's peer credentials and the settings that they came from.
pub(crate) struct Secrets {
    config: Box<Config>,
    identity: PeerIdentity,
    /// The secret in use, and the previous one.
    used: (String, Option<String>),
    /// The join token that has yet to be exchanged for the secret.
    join_token: Option<JoinToken>,
    certificates: Option<PeerCertificates>,
}

// === impl Secrets ===

impl Secrets {
    /// Loads the node's peer credentials. Returns `None` on a standalone node.
    ///
    /// # Errors
    /// Fails if the secret is missing or unusable.
    pub(crate) fn load(config: &Config) -> Result<Option<Self>, Error> {
        if !config.is_clustered() {
            return Ok(None);
        }
        let join_token = config.pending_join_token()?;
        // Until its token is redeemed, the node uses a random secret that no other node has.
        let used = if join_token.is_some() { (generate(), None) } else { config.read_secrets()? };
        let certificates = PeerCertificates::load(&config.cluster, &used.0)?;
        let identity = match &certificates {
            Some(certificates) => certificates.identity(),
            None => PeerIdentity::new(&used.0),
        };
        identity.renew(&used.0, used.1.as_ref());
        Ok(Some(Self {
            config: Box::new(config.clone()),
            identity,
            used,
            join_token,
            certificates,
        }))
    }

    /// Exchanges the join token for the secret if necessary, then starts reloading the files.
    pub(super) async fn start(mut self, background: &mut Background) -> Result<(), super::Error> {
        if let Some(certificates) = self.certificates.take() {
            background.spawn(reload_periodically(certificates));
        }
        if let Some(token) = self.join_token.take() {
            startup::report("waiting for a node of the cluster to accept the join token");
            Box::pin(join_token::redeem(&self.config, &self.identity, &token)).await?;
            self.reload().map_err(|error| config_error(&error))?;
        }
        background.spawn(reload_periodically(self));
        Ok(())
    }

    pub(crate) fn identity(&self) -> PeerIdentity {
        self.identity.clone()
    }
}

impl Reloadable for Secrets {
    const WHAT: &'static str = "the cluster's secret";

    fn reload(&mut self) -> Result<(), Error> {
        let secrets = self.config.read_secrets()?;
        if secrets != self.used {
            self.identity.renew(&secrets.0, secrets.1.as_ref());
            self.used = secrets;
            tracing::info!("new connections to other nodes use the new secret");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

    use super::*;

    fn write(path: &Path, text: &str) {
        fs::write(path, text).expect("written");
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("allowed");
    }

    #[test]
    fn a_secret_is_changed_by_writing_two_files_and_forgotten_by_emptying_one() {
        const FIRST: &str = "the secret of the first year";
        const SECOND: &str = "the secret of the second year";
        let folder = tempfile::tempdir().expect("a folder");
        let secret = folder.path().join("secret");
        let previous = folder.path().join("previous");
        write(&secret, FIRST);
        write(&previous, "\n");
        let mut config = Config::default();
        config.cluster.bootstrap_expect = 1;
        config.cluster.secret_file.clone_from(&secret);
        config.cluster.previous_secret_file.clone_from(&previous);
        let mut secrets = Secrets::load(&config).expect("good").expect("a cluster's node");
        assert_eq!(secrets.used, (FIRST.to_owned(), None));
        write(&previous, FIRST);
        write(&secret, &format!("{SECOND}\r\n"));
        secrets.reload().expect("good");
        assert_eq!(secrets.used, (SECOND.to_owned(), Some(FIRST.to_owned())));
        write(&secret, "short");
        secrets.reload().expect_err("the secret is too short");
        write(&secret, SECOND);
        write(&previous, "");
        secrets.reload().expect("good");
        assert_eq!(secrets.used, (SECOND.to_owned(), None));
    }
}
