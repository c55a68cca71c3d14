//! The first start of a node that has a join token: it gets the cluster's secret from a member, and keeps it.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    time::Duration,
};

use bytes::Bytes;
use callboard_transport::peer::{JoinToken, PeerError, PeerIdentity};
use callboard_types::Tick;

use super::{Error, membership::places};
use crate::{Config, discovery::Discovery};

/// Pause after a round in which no member answered.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause between two lines of the log about that, in milliseconds.
const WARNING_PAUSE_MS: u64 = 60_000;

/// Exchanges the token for the secret, which is on disk when this returns. Waits for as long as no member answers.
pub(super) async fn redeem(
    config: &Config,
    identity: &PeerIdentity,
    token: &JoinToken,
) -> Result<(), Error> {
    let secret = ask_members(&Discovery::new(places(config)?), identity, token).await?;
    let file = config.kept_secret_file().display().to_string();
    keep(config, &secret).map_err(|error| {
        Error::Cluster(format!("the cluster's secret cannot be kept in {file}: {error}"))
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
        // One after the other, so that the secret travels once. A refusal may come from a stale address: all are asked.
        for address in discovery.look().await {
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
            tracing::warn!(reasons, "no member has taken the join token yet; asking again");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Writes all of it or nothing, to a file that only this user may read.
fn keep(config: &Config, secret: &[u8]) -> io::Result<()> {
    let folder = &config.node.data;
    fs::create_dir_all(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(secret)?;
    file.as_file().sync_all()?;
    file.persist(config.kept_secret_file())?;
    File::open(folder)?.sync_all()
}
