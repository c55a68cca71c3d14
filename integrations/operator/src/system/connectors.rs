//! Runs the connector processes of an ActorSystem.

use callboard::proto::control::v1::Role;
use serde_json::{Value, json};

use crate::{
    cluster::{
        Cluster,
        keys::{self, Credentials},
    },
    context::Context,
    kubernetes::{
        kind::Kind,
        pod::{self, Pod},
        secret::Retention,
    },
    names::{JOB_LABEL, Owner},
    problem::Result,
    resources::system::Connectors,
    template::{self, Image, PodUser, merged, overlaid, variable},
};

pub(super) const COMPONENT: &str = "connect";
const WEBHOOK_PORT: u16 = 7073;
const ADMIN_PORT: u16 = 7074;
const SECRETS_PATH: &str = "/etc/callboard-connect";

pub(super) async fn reconcile(
    cx: &Context,
    owner: &Owner,
    cluster: &Cluster,
    spec: Option<&Connectors>,
    image: &Image<'_>,
) -> Result<()> {
    let Some(spec) = spec else { return cx.kubernetes.sync(owner, COMPONENT, &[]).await.map(drop) };
    let secrets = cx.secrets(owner);
    if let Some(name) = &spec.secret_ref {
        secrets.require(name, "spec.connectors.secretRef").await?;
    }
    // A rule for all systems does not grant access to the reserved one.
    let rules = ["*", callboard_connect_api::SYSTEM].map(|system| {
        [Role::Host, Role::Caller, Role::Viewer].map(|role| keys::rule(role, system, "*"))
    });
    let secret = keys::KeySecret {
        suffix: COMPONENT,
        retention: Retention::Delete,
        rules: rules.as_flattened(),
        generated: &[],
    };
    let credentials = keys::ensure(cluster, &secrets, secret).await?;
    let applied = cx
        .kubernetes
        .sync(owner, COMPONENT, &objects(owner, spec, image, cx.pod_user, &credentials))
        .await?;
    let pods = cx.kubernetes.cache.of(Kind::Pod, owner, COMPONENT);
    let problem = pods.iter().find_map(|it| Pod::from(&**it).problem);
    problem.map_or_else(|| pod::deployed(&applied[0]), Err)
}

fn objects(
    owner: &Owner,
    spec: &Connectors,
    image: &Image<'_>,
    user: PodUser,
    credentials: &Credentials,
) -> [Value; 2] {
    let name = owner.child(COMPONENT);
    let metadata = owner.metadata(&name, COMPONENT);
    let selector = owner.selector(COMPONENT);
    let mut env = credentials.variables();
    let mut mounts = vec![Credentials::mount()];
    let mut volumes = vec![credentials.volume()];
    env.push(variable("CALLBOARD_CONNECT_LISTEN", &template::listen_address(WEBHOOK_PORT)));
    env.push(variable("CALLBOARD_CONNECT_ADMIN_LISTEN", &template::listen_address(ADMIN_PORT)));
    let allowed = spec.allow_hosts.iter().filter(|hosts| !hosts.is_empty());
    env.extend(allowed.map(|hosts| variable("CALLBOARD_CONNECT_ALLOW_HOSTS", &hosts.join(","))));
    if let Some(secret) = &spec.secret_ref {
        env.push(variable("CALLBOARD_CONNECT_SECRETS_DIR", SECRETS_PATH));
        mounts.push(json!({"name": "secrets", "mountPath": SECRETS_PATH, "readOnly": true}));
        volumes.push(json!({"name": "secrets", "secret": {"secretName": secret.trim(), "defaultMode": 0o440}}));
    }
    let container = json!({
        "command": ["callboard-connect"], "env": env, "volumeMounts": mounts,
        "ports": [{"name": "webhooks", "containerPort": WEBHOOK_PORT}, {"name": "admin", "containerPort": ADMIN_PORT}],
        "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}},
        "readinessProbe": template::readiness_probe("/readyz", ADMIN_PORT),
        "livenessProbe": template::liveness_probe("/healthz", ADMIN_PORT),
        "lifecycle": template::wait_for_endpoint_removal(),
    });
    let pod = json!({
        "containers": [template::callboard_container(COMPONENT, image.name, container)],
        "imagePullSecrets": image.pull_secrets,
        "volumes": volumes, "affinity": template::spread(&selector), "terminationGracePeriodSeconds": 90,
    });
    let pod = json!({
        "metadata": {"labels": owner.labels(COMPONENT), "annotations": credentials.annotations()},
        "spec": merged(template::restricted_pod(user), pod),
    });
    let pod = overlaid(pod, spec.pod_template.as_ref());
    let deployment = template::deployment(&metadata, &selector, spec.replicas.unwrap_or(1), &pod);
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": merged(metadata, json!({"labels": {JOB_LABEL: name}})),
        "spec": {"selector": selector, "ports": [{"name": "webhooks", "port": WEBHOOK_PORT}, {"name": "admin", "port": ADMIN_PORT}]},
    });
    [deployment, service]
}
