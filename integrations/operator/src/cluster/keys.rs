//! The API keys that the operator creates for hosts, connectors and clients.
//!
//! A key is named `k8s.SECRET.TIME`. A key is never changed: new permissions mean a new key, and the old one is revoked
//! when no Pod uses it any more.

use std::{collections::BTreeSet, time::Duration};

use callboard::proto::control::v1::{
    CreateApiKeyRequest, ListApiKeysRequest, RevokeApiKeyRequest, Role, Rule,
    access_service_client::AccessServiceClient,
};
use k8s_openapi::api::core::v1::{EnvVar, KeyToPath, Volume, VolumeMount};
use serde_json::json;

use super::Cluster;
use crate::{
    clock::{self, Time},
    kubernetes::secret::{Retention, Secret, Secrets},
    names::{KEY_ANNOTATION, SECRETS_ANNOTATION, StringMap, hash, random_secret, string_map},
    problem::Result,
    template::{self, secret_variable, variable},
};

const PREFIX: &str = "k8s.";
/// How long a new key may be missing from a node's view, or its owner from the operator's cache.
const PROPAGATION: Duration = Duration::from_secs(10);
/// Each listing of the keys adds a line to a node's audit log.
const LIST_INTERVAL: Duration = Duration::from_secs(120);
const MOUNT_PATH: &str = "/var/run/callboard";

/// The cluster's keys, as last listed.
#[derive(Clone, Default)]
pub(super) struct KeyList {
    names: BTreeSet<String>,
    read_at: Time,
}

pub(crate) fn rule(role: Role, system: &str, actor_type: &str) -> Rule {
    Rule {
        role: role.into(),
        system: system.trim().into(),
        r#type: actor_type.trim().into(),
        ..Rule::default()
    }
}

/// The Secret with a key, and the parts of a Pod template that use it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Credentials {
    pub(crate) secret: String,
    pub(crate) key: String,
    pub(crate) url: String,
    pub(crate) ca_hash: String,
}

impl Credentials {
    pub(crate) fn annotations(&self) -> StringMap {
        string_map([(KEY_ANNOTATION, &self.key), (SECRETS_ANNOTATION, &self.ca_hash)])
    }

    pub(crate) fn variables(&self) -> Vec<EnvVar> {
        vec![
            variable("CALLBOARD_SERVER", &self.url),
            variable("CALLBOARD_CA", &format!("{MOUNT_PATH}/ca.crt")),
            secret_variable("CALLBOARD_TOKEN", &self.secret, "token"),
        ]
    }

    pub(crate) fn volume(&self) -> Volume {
        let ca = KeyToPath { key: "ca.crt".into(), path: "ca.crt".into(), mode: None };
        template::secret_volume("callboard", &self.secret, Some(ca))
    }

    pub(crate) fn mount() -> VolumeMount {
        template::read_only_mount("callboard", MOUNT_PATH)
    }
}

/// Describes a Secret that holds a key.
pub(crate) struct KeySecret<'a> {
    /// The part of the Secret's name that follows its owner's name.
    pub(crate) suffix: &'a str,
    pub(crate) retention: Retention,
    pub(crate) rules: &'a [Rule],
    /// Further entries, each of which gets a random value once.
    pub(crate) generated: &'a [&'a str],
}

/// Makes sure that a Secret holds a valid key with these rules. An existing key is trusted while the nodes are down.
pub(crate) async fn ensure(
    cluster: &Cluster,
    secrets: &Secrets<'_>,
    KeySecret { suffix, retention, rules, generated }: KeySecret<'_>,
) -> Result<Credentials> {
    let grants: Vec<_> = rules.iter().map(|rule| (rule.role, &rule.system, &rule.r#type)).collect();
    let grants = &hash(&json!([cluster.url, grants]));
    let ca = &cluster.ca();
    let update = |mut secret: Secret| async move {
        let key = secret.get("keyName").unwrap_or_default();
        let is_outdated = secret.get("token").is_none() || secret.get("rulesHash") != Some(grants);
        if !secret.values.is_empty() && (is_outdated || is_revoked(cluster, key).await) {
            cluster.demand().await?;
            cluster.check_accepted().await?;
            let name = format!("{PREFIX}{}.{}", secret.name, clock::now().as_millis());
            let request =
                CreateApiKeyRequest { name: name.clone(), lasts_ms: 0, rules: rules.to_vec() };
            let created = cluster
                .rpc(request, |channel, request| async {
                    AccessServiceClient::new(channel).create_api_key(request).await
                })
                .await?;
            cluster.keys.lock().names.insert(name.clone());
            secret.set("token", &created.secret);
            secret.set("keyName", &name);
            secret.set("rulesHash", grants);
        }
        for entry in generated {
            if secret.get(entry).is_none() {
                secret.set(entry, &random_secret());
            }
        }
        secret.set("server", &cluster.url);
        secret.set("ca.crt", ca);
        Ok(secret)
    };
    let mut secret = secrets.update(suffix, retention, update).await?;
    // A new Secret is first stored without a key. If a quota rejects it, no key is created at every retry.
    if secret.get("token").is_none() {
        secret = secrets.update(suffix, retention, update).await?;
    }
    let key = secret.require("keyName")?.to_owned();
    Ok(Credentials {
        secret: secret.name,
        key,
        url: cluster.url.clone(),
        ca_hash: hash(&json!(ca)),
    })
}

/// Returns true if the cluster has no API keys at all.
pub(crate) async fn has_none(cluster: &Cluster) -> Result<bool> {
    // The last list may be that of another cluster.
    *cluster.keys.lock() = KeyList::default();
    Ok(list(cluster).await?.names.is_empty())
}

/// Returns the operator's keys that every node knows by now.
pub(super) async fn settled(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let mut names = list(cluster).await?.names;
    names.retain(|key| parse(key).is_some_and(|(_, created)| clock::now() > created + PROPAGATION));
    Ok(names)
}

async fn is_revoked(cluster: &Cluster, key: &str) -> bool {
    let created = parse(key).map_or(Time::ZERO, |(_, created)| created);
    cluster.demand().await.is_ok()
        && list(cluster)
            .await
            .is_ok_and(|list| list.read_at > created + PROPAGATION && !list.names.contains(key))
}

/// Revokes the operator's keys, except those in use and the newest key of each of these Secrets.
pub(crate) async fn revoke_unused(
    cluster: &Cluster,
    secrets: &BTreeSet<String>,
    in_use: &BTreeSet<String>,
) -> Result<()> {
    for name in unused(&list(cluster).await?.names, secrets, in_use, clock::now()) {
        tracing::info!(name, "revoking an API key that is no longer used");
        cluster.keys.lock().read_at = Time::ZERO;
        let request = RevokeApiKeyRequest { name };
        cluster
            .rpc(request, |channel, request| async {
                AccessServiceClient::new(channel).revoke_api_key(request).await
            })
            .await?;
    }
    Ok(())
}

fn unused(
    keys: &BTreeSet<String>,
    secrets: &BTreeSet<String>,
    in_use: &BTreeSet<String>,
    now: Time,
) -> Vec<String> {
    let parsed_keys: Vec<_> = keys.iter().filter_map(|key| Some((key, parse(key)?))).collect();
    let unused = parsed_keys.iter().filter(|(key, (secret, created))| {
        let is_replaced =
            || parsed_keys.iter().any(|(_, other)| other.0 == *secret && other.1 > *created);
        !in_use.contains(*key)
            && now > *created + PROPAGATION
            && (!secrets.contains(*secret) || is_replaced())
    });
    unused.map(|(key, _)| (*key).clone()).collect()
}

/// Returns the Secret and the creation time of one of the operator's keys.
fn parse(key: &str) -> Option<(&str, Time)> {
    let (secret, millis) =
        key.strip_prefix(PREFIX)?.split_once('.').filter(|(_, millis)| millis.len() == 13)?;
    Some((secret, Time::from_millis(millis.parse().ok()?)))
}

async fn list(cluster: &Cluster) -> Result<KeyList> {
    let cached = cluster.keys.lock().clone();
    let read_at = clock::now();
    if read_at.abs_diff(cached.read_at) < LIST_INTERVAL {
        return Ok(cached);
    }
    let response = cluster
        .rpc(ListApiKeysRequest {}, |channel, request| async move {
            AccessServiceClient::new(channel).list_api_keys(request).await
        })
        .await?;
    let list = KeyList { names: response.keys.into_iter().map(|key| key.name).collect(), read_at };
    cluster.keys.lock().clone_from(&list);
    Ok(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replaced_and_orphaned_keys_of_the_operator_are_revoked() {
        let set = |names: &[&str]| names.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
        let replaced = "k8s.cart-host.1800000000001";
        let draining = "k8s.cart-host.1800000000002";
        let newest = "k8s.cart-host.1800000000003";
        let orphan = "k8s.gone-host.1800000000000";
        let just_created = "k8s.new-host.1800000099000";
        let keys = set(&[replaced, draining, newest, orphan, just_created, "web", "k8s.web.2"]);
        let revoked =
            unused(&keys, &set(&["cart-host"]), &set(&[draining]), Time::from_secs(1_800_000_100));
        assert_eq!(revoked, [replaced, orphan]);
    }
}
