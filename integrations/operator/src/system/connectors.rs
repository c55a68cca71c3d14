//! Runs the connector processes of an ActorSystem.

use callboard::proto::control::v1::Role;
use k8s_openapi::api::core::v1;
use serde_json::json;

use crate::{
    cluster::{
        Cluster,
        keys::{self, Credentials},
    },
    context::Context,
    kubernetes::{
        Objects,
        pod::{self, Pod},
        secret::Retention,
    },
    names::{JOB_LABEL, Owner, labelled},
    overlay::{Manifest, overlaid, with_pod_fields},
    problem::Result,
    resources::system::Connectors,
    template::{self, Image, PodUser, variable},
};

pub(super) const COMPONENT: &str = "connect";
const WEBHOOK_PORT: u16 = 7073;
const ADMIN_PORT: u16 = 7074;
const PORTS: [(&str, u16); 2] = [("webhooks", WEBHOOK_PORT), ("admin", ADMIN_PORT)];
const SECRETS_PATH: &str = "/etc/callboard-connect";

pub(super) async fn reconcile(
    cx: &Context,
    owner: &Owner,
    cluster: &Cluster,
    spec: Option<&Connectors>,
    image: &Image<'_>,
) -> Result<()> {
    let Some(spec) = spec else {
        return cx.kubernetes.sync(owner, COMPONENT, &Objects::default()).await.map(drop);
    };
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
    let objects = objects(owner, spec, image, cx.pod_user, &credentials);
    let applied = Box::pin(cx.kubernetes.sync(owner, COMPONENT, &objects)).await?;
    let pods = cx.kubernetes.pods.component(owner, COMPONENT);
    let problem = pods.iter().find_map(|it| Pod::from(&**it).problem);
    problem.map_or_else(|| pod::deployed(&applied.deployments[0]), Err)
}

fn objects(
    owner: &Owner,
    spec: &Connectors,
    image: &Image<'_>,
    user: PodUser,
    credentials: &Credentials,
) -> Objects {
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
        mounts.push(template::read_only_mount("secrets", SECRETS_PATH));
        volumes.push(template::secret_volume("secrets", secret.trim(), None));
    }
    let container = v1::Container {
        command: Some(vec!["callboard-connect".into()]),
        env: Some(env),
        volume_mounts: Some(mounts),
        ports: Some(PORTS.map(template::container_port).into()),
        resources: Some(template::requests("50m", "128Mi")),
        readiness_probe: Some(template::readiness_probe("/readyz", ADMIN_PORT)),
        liveness_probe: Some(template::liveness_probe("/healthz", ADMIN_PORT)),
        lifecycle: Some(template::wait_for_endpoint_removal()),
        ..template::container(COMPONENT, image.name)
    };
    let pod = v1::PodSpec {
        containers: vec![container],
        volumes: Some(volumes),
        affinity: Some(template::spread(&selector)),
        termination_grace_period_seconds: Some(90),
        ..template::restricted_pod(user)
    };
    let pod = template::pod(owner.labels(COMPONENT), credentials.annotations(), pod);
    let pod = with_pod_fields(pod, json!({"imagePullSecrets": image.pull_secrets}));
    let pod = overlaid(pod, spec.pod_template.as_ref());
    let ports = PORTS.map(template::service_port).into();
    let service = template::service(labelled(metadata.clone(), JOB_LABEL, &name), &selector, ports);
    Objects {
        deployments: vec![template::deployment(
            metadata,
            &selector,
            spec.replicas.unwrap_or(1),
            pod,
        )],
        services: vec![Manifest::new(service)],
        ..Objects::default()
    }
}
