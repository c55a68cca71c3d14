//! Passes `backup` and `restoreFrom` to the nodes, and reports the state of the backup.
//!
//! The settings are stored in the nodes' Secret with the credentials, so that no node restarts with only one of the two.

use std::time::Duration;

use callboard::proto::control::v1::HealthReport;
use k8s_openapi::api::core::v1::{EnvVar, EnvVarSource, SecretKeySelector};
use kube::runtime::events::EventType;
use serde_json::json;

use super::secrets;
use crate::{
    clock::{self, Time},
    cluster::Cluster,
    context::Pass,
    kubernetes::{
        pod::Pod,
        secret::{Secret, Secrets},
    },
    names::SECRETS_ANNOTATION,
    problem::Result,
    resources::{conditions::BackupState, system::SystemSpec},
    template,
};

const SETTING_PREFIX: &str = "CALLBOARD__BACKUP__";
pub(super) const URL: &str = "CALLBOARD__BACKUP__URL";
pub(super) const SCHEDULE: &str = "CALLBOARD__BACKUP__SCHEDULE";
/// These keys are removed without a restart once the cluster exists. Otherwise a node that lost its volume could silently
/// return to the state from which the cluster began.
pub(super) const RESTORE_KEYS: [&str; 2] =
    ["CALLBOARD__BACKUP__RESTORE_FROM", "CALLBOARD__BACKUP__RESTORE_AT"];
/// A copy of `spec.restoreFrom`, so that a correction replaces a Pod whose restore fails.
const RESTORE_SPEC: &str = "restoreFrom";
const CREDENTIAL_PREFIXES: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];
const FAILING: &str = "BackupFailing";
const OVERDUE: &str = "BackupOverdue";
/// How often the cause of a failure is read again. A new cause alone triggers no reconciliation.
const FAILURE_REFRESH: Duration = Duration::from_secs(30);

/// Adds the credentials of both locations to the nodes' Secret.
pub(super) async fn copy_credentials(
    spec: &SystemSpec,
    secrets: &Secrets<'_>,
    node: &mut Secret,
) -> Result<()> {
    let backup = spec.backup.as_ref().and_then(|it| it.credentials_secret_ref.as_ref());
    let restore = spec.restore_from.as_ref().and_then(|it| it.credentials_secret_ref.as_ref());
    for (section, name) in [("backup", backup), ("restoreFrom", restore)] {
        if let Some(name) = name {
            let field = format!("spec.{section}.credentialsSecretRef");
            add_credentials(&secrets.require(name, &field).await?, node)?;
        }
    }
    Ok(())
}

fn add_credentials(source: &Secret, node: &mut Secret) -> Result<()> {
    let keys = source.values.keys().filter(|key| is_credential(key));
    let values: Vec<_> = keys.filter_map(|key| Some((key, source.get(key)?))).collect();
    if values.is_empty() {
        return Err(source.invalid(
            "it has no credentials for a bucket; add keys such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
             GOOGLE_SERVICE_ACCOUNT_KEY, or AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY",
        ));
    }
    for (key, value) in values {
        if node.get(key).is_some_and(|other| other != value) {
            return Err(source.invalid(&format!(
                "{key} differs from that of spec.backup, but a node has one set of credentials per provider; use \
                 credentials for both locations, or add spec.backup in place of spec.restoreFrom after the restore"
            )));
        }
        node.set(key, value);
    }
    Ok(())
}

fn is_credential(key: &str) -> bool {
    CREDENTIAL_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Adds the settings to the nodes' Secret, which must already have the URL of the database.
pub(super) fn copy_settings(spec: &SystemSpec, is_formed: bool, node: &mut Secret) {
    if let Some(backup) = &spec.backup {
        let has_database = node.get("storeUrl").is_some();
        let waits = backup.wait_for_upload == Some(true) && !has_database;
        node.set(URL, &backup.url);
        for (name, value) in [
            ("CALLBOARD__BACKUP__RETENTION", backup.retention.as_deref()),
            // SQLite has no schedule, but a mistake in it must show before a move.
            (SCHEDULE, backup.schedule.as_deref()),
            ("CALLBOARD__BACKUP__WAIT_FOR_UPLOAD", waits.then_some("true")),
        ] {
            if let Some(value) = value {
                node.set(name, value);
            }
        }
    }
    if let Some(restore) = &spec.restore_from {
        node.set(RESTORE_SPEC, &json!([restore.url, restore.at]).to_string());
        for (key, value) in RESTORE_KEYS.into_iter().zip([Some(&restore.url), restore.at.as_ref()])
        {
            if let Some(value) = value.filter(|_| !is_formed) {
                node.set(key, value);
            }
        }
    }
}

/// Returns the environment variables that refer to the settings and credentials in the nodes' Secret.
pub(super) fn variables(node: &Secret) -> Vec<EnvVar> {
    let is_setting = |key: &str| key.starts_with(SETTING_PREFIX) && !RESTORE_KEYS.contains(&key);
    let keys = node.values.keys().map(String::as_str);
    let keys = keys.filter(|key| is_setting(key) || is_credential(key));
    let restore_keys = RESTORE_KEYS.into_iter().filter(|_| node.get(RESTORE_SPEC).is_some());
    let variable = |key: &str| {
        let selector =
            SecretKeySelector { name: node.name.clone(), key: key.into(), optional: Some(true) };
        template::variable_from(
            key,
            EnvVarSource { secret_key_ref: Some(selector), ..Default::default() },
        )
    };
    keys.chain(restore_keys).map(variable).collect()
}

/// Returns the state of the backup until the leader has reported it.
pub(super) fn unknown() -> BackupState {
    BackupState {
        works: None,
        reason: "NoReport",
        message: "the leader has not reported the state of the backup".into(),
    }
}

/// Sets the condition BackedUp.
pub(super) async fn report(
    spec: &SystemSpec,
    cluster: &Cluster,
    node: &Secret,
    pods: &[Pod],
    pass: &mut Pass<'_, SystemSpec>,
) {
    let Some(backup) = &spec.backup else { return };
    let Some(leader) = &pass.status.leader else { return };
    let hash = secrets::hash(node);
    let is_outdated =
        |pod: &Pod| pod.name == *leader && pod.annotations.get(SECRETS_ANNOTATION) != Some(&hash);
    let mut state = if node.get(URL) != Some(&backup.url) || pods.iter().any(is_outdated) {
        // The leader's report may be about another location.
        let message =
            "the leader does not run with the current settings yet; see the condition Ready";
        BackupState { works: None, reason: "NotApplied", message: message.into() }
    } else {
        cluster.leader_health().await.map_or_else(|_| unknown(), |report| state(&report))
    };
    if [FAILING, OVERDUE].contains(&state.reason) {
        pass.wake_within(FAILURE_REFRESH);
        if pass.status.conditions.backup().is_none_or(|old| old.reason != state.reason) {
            pass.cx
                .kubernetes
                .event(pass.owner, EventType::Warning, state.reason, &state.message)
                .await;
        }
    }
    if let Some(old) =
        pass.status.conditions.backup().filter(|old| has_same_cause(&old.message, &state.message))
    {
        state.message.clone_from(&old.message);
    }
    pass.findings.backup = Some(state);
}

/// Ignores the end of a failure's text. It has the duration and id of a request, and would rewrite the status every second.
fn has_same_cause(old: &str, new: &str) -> bool {
    old.split(": ").take(2).eq(new.split(": ").take(2))
}

fn state(report: &HealthReport) -> BackupState {
    let state = |works, reason, message: &str| BackupState {
        works: Some(works),
        reason,
        message: message.into(),
    };
    let problem = |reason| report.problems.iter().find(|it| it.reason == reason);
    let Some(backup) = report.backup else { return unknown() };
    // The message has a time instead of the node's age of the backup, which would soon be out of date.
    let time = clock::format(Time::from_millis(backup.latest_ms.unsigned_abs()));
    let latest = match backup.latest_ms {
        0 => "the first backup has not finished".to_owned(),
        _ => format!("the latest time that can be restored is {time}"),
    };
    match problem("BACKUP_FAILING") {
        Some(failure) => state(false, FAILING, &failure.text),
        None if problem("BACKUP_OVERDUE").is_some() => state(false, OVERDUE, &latest),
        None if backup.latest_ms == 0 => state(false, "NoBackupYet", &latest),
        None if backup.continuous => state(true, "Continuous", ""),
        None => state(true, "Scheduled", &latest),
    }
}

#[cfg(test)]
mod tests {
    use callboard::proto::control::v1::{BackupStatus, HealthProblem};

    use super::*;

    #[test]
    fn only_credentials_reach_the_nodes_and_two_secrets_must_agree() {
        let mut node = Secret::default();
        let source = Secret::new("s3", [("AWS_ACCESS_KEY_ID", "a\n"), ("adminKey", "other")]);
        add_credentials(&source, &mut node).unwrap();
        add_credentials(&source, &mut node).unwrap();
        assert!(node == Secret::new("", [("AWS_ACCESS_KEY_ID", "a")]));
        for (key, cause) in [("AWS_ACCESS_KEY_ID", "differs"), ("accessKey", "no credentials")] {
            let problem =
                add_credentials(&Secret::new("old", [(key, "b")]), &mut node).unwrap_err();
            assert!(problem.message.contains(cause), "{problem}");
        }
    }

    #[test]
    fn restore_from_is_withdrawn_without_a_restart_once_the_cluster_exists() {
        let spec = serde_json::from_value(json!({"restoreFrom": {"url": "s3://a/b"}})).unwrap();
        let [new, formed] = [false, true].map(|is_formed| {
            let mut node = Secret::default();
            copy_settings(&spec, is_formed, &mut node);
            node
        });
        assert_eq!(new.get(RESTORE_KEYS[0]), Some("s3://a/b"));
        assert_eq!(formed.get(RESTORE_KEYS[0]), None);
        assert_eq!(secrets::hash(&new), secrets::hash(&formed));
        assert_eq!(variables(&new), variables(&formed));
    }

    #[test]
    fn a_backup_works_only_if_it_can_be_restored_and_has_no_problem() {
        for (latest_ms, problem, works) in [
            (None, "NO_FAULT_TOLERANCE", None),
            (Some(0), "NO_FAULT_TOLERANCE", Some(false)),
            (Some(1), "NO_FAULT_TOLERANCE", Some(true)),
            (Some(1), "BACKUP_FAILING", Some(false)),
            (Some(1), "BACKUP_OVERDUE", Some(false)),
        ] {
            let report = HealthReport {
                backup: latest_ms.map(|latest_ms| BackupStatus { latest_ms, ..Default::default() }),
                problems: vec![HealthProblem { reason: problem.into(), ..Default::default() }],
                ..Default::default()
            };
            assert_eq!(state(&report).works, works, "{latest_ms:?} {problem}");
        }
    }
}
