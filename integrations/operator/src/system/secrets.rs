//! Combines the keys, the certificate and all credentials into the one Secret that nodes mount.
//!
//! Nodes read only this checked copy, so they can restart while a source is missing or invalid.

use std::future::ready;

use serde_json::json;

use super::{
    backup, certificates,
    database::{Database, SECRET_FIELD},
    preflight,
};
use crate::{
    clock,
    context::{Pass, key},
    kubernetes::{
        pod::Pod,
        secret::{Retention, Secret, Secrets},
    },
    names::{self, Addresses, SECRETS_ANNOTATION, random_secret},
    problem::{Problem, Result},
    resources::system::{Store, SystemSpec},
};

/// The keys whose old value is needed until every node has restarted, and the names under which it is kept.
const ROTATED: [(&str, &str); 2] =
    [("adminKey", "previousAdminKey"), ("clusterSecret", "previousClusterSecret")];
const KEY_BYTES_MIN: usize = 16;
/// The URL of a database that does not have the data yet. It becomes `storeUrl` after the switch.
pub(super) const MOVE_URL: &str = "moveUrl";
/// The same for `encryptionKeys`.
pub(super) const MOVE_KEYS: &str = "moveKeys";

pub(super) struct Sources<'a> {
    pub(super) spec: &'a SystemSpec,
    pub(super) database: Option<&'a Database>,
    pub(super) addresses: &'a Addresses,
    pub(super) pods: &'a [Pod],
    pub(super) is_formed: bool,
    /// The store that holds the data, if there is any.
    pub(super) store: Option<Store>,
}

impl Sources<'_> {
    /// Updates the nodes' Secret. If that is not possible, returns the existing one together with the problem.
    pub(super) async fn copy(
        &self,
        secrets: &Secrets<'_>,
        pass: &Pass<'_, SystemSpec>,
    ) -> Result<(Secret, Result<()>)> {
        let wanted = self.read(secrets).await;
        let mut result = Ok(());
        let reported = &mut result;
        let update = |old: Secret| async move {
            match self.check(&old, wanted, pass).await {
                Err(problem) if !old.values.is_empty() => {
                    *reported = Err(problem);
                    Ok(old)
                }
                new => new,
            }
        };
        Ok((secrets.update("node", Retention::Delete, update).await?, result))
    }

    /// Returns the next content of the nodes' Secret, unless it would stop a working node.
    async fn check(
        &self,
        old: &Secret,
        wanted: Result<Secret>,
        pass: &Pass<'_, SystemSpec>,
    ) -> Result<Secret> {
        preflight::check_location(pass.cx, pass.object, &pass.status)?;
        let new = next(old, wanted?, self.pods, self.is_formed)?;
        if new != *old
            && self.pods.iter().any(|pod| pod.is_ready)
            && let Ok((cluster, _)) =
                pass.cx.clusters.connect(key(pass.object), self.addresses, old)
        {
            preflight::check_backup(&cluster, old, &new).await?;
        }
        Ok(new)
    }

    async fn read(&self, secrets: &Secrets<'_>) -> Result<Secret> {
        let mut node = Secret::new(&secrets.owner.child("node"), []);
        if let Some(database) = self.database {
            let source = secrets.require(&database.secret, SECRET_FIELD).await?;
            database.copy(&source, self.store == Some(Store::Sqlite), &mut node)?;
        } else if self.store == Some(Store::Database) {
            return Err(Problem::invalid(
                "the cluster on these volumes has its data in a database; set spec.statestore to that database again",
            ));
        }
        backup::copy_settings(self.spec, self.is_formed, &mut node);
        backup::copy_credentials(self.spec, secrets, &mut node).await?;
        let keys = match &self.spec.keys_secret_ref {
            Some(name) => secrets.require(name, "spec.keysSecretRef").await?,
            None => {
                secrets
                    .update("keys", Retention::Keep, |keys| ready(Ok(generate_missing(keys))))
                    .await?
            }
        };
        for (key, _) in ROTATED {
            let value = keys.require(key)?;
            if value.len() < KEY_BYTES_MIN || !value.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(keys.invalid(&format!(
                    "{key} must be one word of at least {KEY_BYTES_MIN} ASCII characters"
                )));
            }
            node.set(key, value);
        }
        let tls = self.certificate(secrets).await?;
        for key in ["tls.crt", "tls.key", "ca.crt"] {
            node.set(key, &format!("{}\n", tls.require(key)?));
        }
        Ok(node)
    }

    async fn certificate(&self, secrets: &Secrets<'_>) -> Result<Secret> {
        let tls = self.spec.tls.clone().unwrap_or_default();
        let now = clock::now();
        if let Some(name) = &tls.secret_ref {
            let mut secret = secrets.require(name, "spec.tls.secretRef").await?;
            if let Some(name) = &tls.ca_secret_ref {
                secret.set(
                    "ca.crt",
                    secrets.require(name, "spec.tls.caSecretRef").await?.require("ca.crt")?,
                );
            }
            return certificates::check(&secret, self.addresses, now).map(|()| secret);
        }
        let ca = secrets
            .update("ca", Retention::Keep, |ca| ready(certificates::ensure_ca(ca, now)))
            .await?;
        let names = certificates::names(self.addresses, &tls.hosts.unwrap_or_default());
        secrets
            .update("tls", Retention::Keep, |old| {
                ready(certificates::ensure_certificate(old, &ca, names, now))
            })
            .await
    }
}

fn generate_missing(mut keys: Secret) -> Secret {
    for (key, _) in ROTATED {
        if keys.get(key).is_none() {
            keys.set(key, &random_secret());
        }
    }
    keys
}

/// Returns the hash that a node's Pod must have. The random keys among its inputs keep it from revealing a password.
pub(super) fn hash(secret: &Secret) -> String {
    let needs_restart = |key: &str| match key {
        "ca.crt" | MOVE_URL | MOVE_KEYS => false,
        "store-ca.crt" => secret.get("storeUrl").is_some(),
        _ => !key.starts_with("previous") && !backup::RESTORE_KEYS.contains(&key),
    };
    let read_at_start = secret.values.iter().filter(|(key, _)| needs_restart(key));
    names::hash(&json!(read_at_start.collect::<Vec<_>>()))
}

/// Returns the next content of the nodes' Secret. It also holds a rotated key's old value until all Pods have restarted.
fn next(old: &Secret, mut new: Secret, pods: &[Pod], is_formed: bool) -> Result<Secret> {
    let old_hash = hash(old);
    let is_rolling =
        pods.iter().any(|pod| pod.annotations.get(SECRETS_ANNOTATION) != Some(&old_hash));
    // A single node that does not start may need other keys, and no other node can disagree with it.
    let is_stopped = pods.len() <= 1 && pods.iter().all(|pod| pod.problem.is_some());
    // A node that comes from SQLite restarts alone, so it may get its first encryption key.
    if is_formed && old.get("storeUrl").is_some() && !is_stopped {
        check_encryption_keys(old, &new, is_rolling)?;
    }
    for (key, previous_key) in ROTATED {
        let previous = match (old.get(key), old.get(previous_key)) {
            // Only two values can be in use at a time, so a second rotation waits for the first.
            (Some(current), Some(previous)) if is_rolling => {
                new.set(key, current);
                previous
            }
            (Some(current), _) if new.get(key) != Some(current) => current,
            _ => "",
        };
        new.set(previous_key, previous);
    }
    Ok(new)
}

fn encryption_keys(secret: &Secret) -> Vec<&str> {
    let lines = secret.get("encryptionKeys").unwrap_or_default().lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

/// Rejects a change after which one node would write what another cannot read.
fn check_encryption_keys(old: &Secret, new: &Secret, is_rolling: bool) -> Result<()> {
    let old = encryption_keys(old);
    let new = encryption_keys(new);
    let cause = if old.is_empty() != new.is_empty() {
        "encryption cannot be turned on or off while nodes run; undo the change, or scale to 0 and back"
    } else if old.first() != new.first() && (is_rolling || !old.contains(&new[0])) {
        "a new encryption key must be added after the others, and may become the first once all nodes have restarted"
    } else if !is_rolling && old.iter().any(|key| !new.contains(key)) {
        // During a roll, this is allowed, because it may correct a mistyped key that has stopped the roll.
        "an encryption key was changed or removed, but stored data may need it; put it back"
    } else {
        return Ok(());
    };
    Err(Problem::new("UnsafeKeyChange", cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(value: &str) -> Secret {
        Secret::new("node", [("adminKey", value), ("clusterSecret", value)])
    }

    fn pods(secrets: [&Secret; 2]) -> [Pod; 2] {
        secrets.map(|it| Pod {
            annotations: [(SECRETS_ANNOTATION.into(), hash(it))].into(),
            ..Pod::default()
        })
    }

    #[test]
    fn an_old_key_is_kept_exactly_as_long_as_a_node_has_it() {
        let first = keys("1");
        let second = next(&first, keys("2"), &pods([&first, &first]), true).unwrap();
        assert_eq!(
            (second.get("clusterSecret"), second.get("previousClusterSecret")),
            (Some("2"), Some("1"))
        );
        assert!(next(&second, keys("3"), &pods([&first, &second]), true).unwrap() == second);
        let settled = next(&second, keys("2"), &pods([&second, &second]), true).unwrap();
        assert_eq!((settled.get("previousClusterSecret"), hash(&settled)), (None, hash(&second)));
    }

    #[test]
    fn an_encryption_key_is_rotated_in_two_rolls() {
        let is_safe = |old, new, is_rolling| {
            let secret = |keys| Secret::new("node", [("encryptionKeys", keys)]);
            check_encryption_keys(&secret(old), &secret(new), is_rolling).is_ok()
        };
        assert!(is_safe("a:1", "a:1\r\nb:2", false) && is_safe("a:1\nb:2", "b:2\na:1", false));
        assert!(!is_safe("a:1", "b:2\na:1", false) && !is_safe("a:1\nb:2", "b:2\na:1", true));
        assert!(!is_safe("a:1", "a:9", false) && !is_safe("b:2\na:1", "b:2", false));
    }

    #[test]
    fn encryption_is_turned_on_only_while_all_nodes_are_stopped() {
        let mut plain = keys("1");
        plain.set("storeUrl", "postgres://db");
        let mut encrypted = plain.clone();
        encrypted.set("encryptionKeys", "a:b");
        let running = next(&plain, encrypted.clone(), &pods([&plain, &plain]), true);
        assert_eq!(running.err().unwrap().reason, "UnsafeKeyChange");
        let crashed = Pod { problem: Some(Problem::new("Crashing", "")), ..Pod::default() };
        assert!(next(&encrypted, plain.clone(), &[crashed], true).is_ok());
        assert!(next(&plain, encrypted, &[], true).is_ok());
    }
}
