//! On the first start of a node with a join token, obtains the cluster secret from a member and stores it.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    time::Duration,
};

use bytes::Bytes;
use callboard_transport::peer::{JoinToken, PeerError, PeerIdentity};
use callboard_types::Tick;

use super::{Error, membership::peer_sources};
use crate::{Config, discovery::Discovery};

/// The pause after a round in which no member responded.
const PAUSE: Duration = Duration::from_secs(1);
/// The minimum time between warnings about failed rounds, in milliseconds.
const WARNING_PAUSE_MS: u64 = 60_000;

/// Exchanges the token for the secret and writes the secret to disk. Retries until a member responds.
pub(super) async fn redeem(
    config: &Config,
    identity: &PeerIdentity,
    token: &JoinToken,
) -> Result<(), Error> {
    let secret = ask_members(&Discovery::new(peer_sources(config)?), identity, token).await?;
    let file = config.stored_secret_file().display().to_string();
    save_secret(config, &secret).map_err(|error| {
        Error::Cluster(format!("failed to save the cluster secret in {file}: {error}"))
    })?;
    tracing::info!(file, "the join token was exchanged for the cluster's secret");
    Ok(())
}

async fn ask_members(
    discovery: &Discovery,
    identity: &PeerIdentity,
    token: &JoinToken,
) -> Result<Bytes, Error> {
    let mut next_warning = Tick::now();
    loop {
        let mut errors = Vec::new();
        // Ask one member at a time, so that the secret is sent only once. Continue after a rejection, which may come
        // from a stale address.
        for address in discovery.resolve().await {
            match Box::pin(identity.redeem(token, &address)).await {
                Ok(secret) => return Ok(secret),
                Err(error) => errors.push(error),
            }
        }
        let reasons = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        if errors.iter().any(|error| matches!(error, PeerError::Refused { .. })) {
            return Err(Error::Cluster(reasons));
        }
        if Tick::now() >= next_warning {
            next_warning = Tick::now().plus_millis(WARNING_PAUSE_MS);
            tracing::warn!(reasons, "no member has accepted the join token yet; retrying");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Writes the secret atomically to a file that only the current user can read.
fn save_secret(config: &Config, secret: &[u8]) -> io::Result<()> {
    let folder = &config.node.data;
    fs::create_dir_all(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(secret)?;
    file.as_file().sync_all()?;
    file.persist(config.stored_secret_file())?;
    File::open(folder)?.sync_all()
}
