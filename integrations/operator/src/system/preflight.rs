//! Rejects settings before they stop a working node, which may be the node of another ActorSystem.

use callboard::{
    Code,
    proto::control::v1::{CheckSettingsRequest, store_service_client::StoreServiceClient},
};

use super::{backup, secrets::MOVE_KEYS};
use crate::{
    cluster::Cluster,
    context::{Context, key},
    kubernetes::secret::Secret,
    problem::{Problem, Result},
    resources::system::{System, SystemStatus},
};

/// Fails if another ActorSystem has a better claim to this one's `backup.url`. The one that already uses the location keeps
/// it. Otherwise the older one gets it.
pub(super) fn check_location(cx: &Context, system: &System, status: &SystemStatus) -> Result<()> {
    let wanted_by = |it: &System| location(&it.spec.as_ref().ok()?.backup.as_ref()?.url);
    let Some(wanted) = wanted_by(system) else { return Ok(()) };
    let uses = |status: &SystemStatus| {
        status.backup_url.as_deref().and_then(location).as_ref() == Some(&wanted)
    };
    let rank = |it: &System, status: &SystemStatus| {
        (!uses(status), it.metadata.creation_timestamp.clone(), key(it))
    };
    let systems = cx.all_systems.list();
    let others = systems.iter().map(|it| &**it).filter(|it| key(*it) != key(system));
    let rivals = others.filter(|it| uses(&it.status) || wanted_by(it).as_ref() == Some(&wanted));
    let best = rivals.map(|it| rank(it, &it.status)).min();
    let Some((.., (namespace, name))) = best.filter(|it| *it < rank(system, status)) else {
        return Ok(());
    };
    let message = format!(
        "ActorSystem {namespace}/{name} uses the same backup.url; choose another prefix. To start as a copy of that \
         system, put its URL into restoreFrom"
    );
    Err(Problem::new("BackupUrlInUse", message))
}

/// Returns the parts of a URL that identify a location. A directory has none, because its volume is not known.
fn location(url: &str) -> Option<Vec<String>> {
    let (path, options) = url.split_once('?').unwrap_or((url, ""));
    let names_server = |it: &&str| it.starts_with("endpoint=") || it.starts_with("account=");
    let parts = options.split('&').filter(names_server).chain([path]);
    let mut parts = Vec::from_iter(parts.map(|it| it.trim_end_matches('/').to_owned()));
    parts.sort();
    path.contains("://").then_some(parts)
}

/// Asks a running node whether it could start with changed backup settings. A node that cannot answer does not block the
/// change, because the new Secret may be what repairs it.
pub(super) async fn check_backup(cluster: &Cluster, old: &Secret, new: &Secret) -> Result<()> {
    let request = |secret: &Secret| CheckSettingsRequest {
        backup_url: secret.get(backup::URL).unwrap_or_default().to_owned(),
        backup_schedule: secret.get(backup::SCHEDULE).unwrap_or_default().to_owned(),
        ..CheckSettingsRequest::default()
    };
    if request(old) == request(new) {
        return Ok(());
    }
    let rejection = ask(cluster, request(new)).await.unwrap_or_default();
    rejection.map_or(Ok(()), |why| Err(Problem::invalid(why)))
}

/// Asks a node on SQLite whether it can read its data with the keys that it will get after its move.
pub(super) async fn check_move_keys(cluster: &Cluster, node: &Secret) -> Result<()> {
    let Some(keys) = node.get(MOVE_KEYS) else { return Ok(()) };
    let request = CheckSettingsRequest {
        encryption_keys: keys.to_owned(),
        ..CheckSettingsRequest::default()
    };
    let Some(why) = ask(cluster, request).await? else { return Ok(()) };
    let message =
        format!("the move waits until encryptionKeys in the database's Secret is corrected: {why}");
    Err(Problem::new("InvalidSecret", message))
}

/// Returns why a node rejects the settings, if it does.
async fn ask(cluster: &Cluster, request: CheckSettingsRequest) -> Result<Option<String>> {
    let answer = cluster.rpc(request, |channel, request| async move {
        StoreServiceClient::new(channel).check_settings(request).await
    });
    match answer.await {
        Ok(_) => Ok(None),
        Err(error) if error.code() == Code::InvalidArgument => Ok(Some(error.message().to_owned())),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_server_and_the_prefix_identify_a_location() {
        let shop = location("s3://backups/shop?endpoint=https://a");
        assert_eq!(shop, location("s3://backups/shop/?region=x&endpoint=https://a/"));
        assert_ne!(shop, location("s3://backups/shop?endpoint=https://b"));
        assert_ne!(shop, location("s3://backups/shop-2?endpoint=https://a"));
        assert_eq!(location("/mnt/backups"), None);
    }
}
