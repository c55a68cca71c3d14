//! Sets up access control from the settings.

use std::sync::Arc;

use callboard_control_plane::Handle as ControlHandle;
use callboard_transport::auth::{Authenticator, Keys, api_key::hash_of};

use super::{Background, Error, config_error, jwks_fetch};
use crate::Config;

/// Builds the authenticator for callers and hosts, and starts the tasks that keep it up to date.
pub(super) async fn build_authenticator(
    config: &Config,
    control: &ControlHandle,
    background: &mut Background,
) -> Result<Authenticator, Error> {
    let rules = control.access_rules().clone();
    if !config.access.required {
        if rules.get().keys().next().is_some() {
            tracing::warn!(
                "the cluster has API keys, but authentication is off on this node, so anyone who can reach the node \
                 has full access; set access.required to true"
            );
        }
        return Ok(Authenticator::disabled());
    }
    let root = config.access.read_admin_key().map_err(|error| config_error(&error))?;
    if root.is_none() && rules.get().rules().next().is_none() {
        tracing::warn!(
            "no access rule exists, and there is no admin key with which to create the first rule; set \
             access.admin_key_file"
        );
    }
    let issuer = jwks_fetch::of(&config.access, config.mcp.accepted_audience())?;
    let tokens = issuer.as_ref().map(|issuer| Arc::clone(&issuer.tokens));
    if let Some(issuer) = issuer {
        // Fetch the JWT issuer's public keys before serving, because callers do not retry a call whose token was
        // rejected.
        issuer.refresh().await;
        background.spawn(issuer.refresh_periodically());
    }
    let authenticator = Authenticator::required(
        Keys { root: root.map(|key| hash_of(&key)), tokens },
        rules,
        control.lease(),
    );
    background.spawn(authenticator.clone().watch_lease());
    Ok(authenticator)
}
