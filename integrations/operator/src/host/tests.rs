//! Tests of the way from an ActorHost to its objects.

use std::time::Duration;

use serde_json::{Value, json};

use super::{machine_usage::Usage, *};
use crate::{cluster::keys::Credentials, resources::host::HostStatus, template::PodUser};

fn model(spec: &Value) -> Model {
    Model::new("cart", &serde_json::from_value(spec.clone()).unwrap(), &[].into()).unwrap()
}

fn observed(pods: &[Pod]) -> Observed<'_> {
    Observed { pods, can_create_pods: true, sizes: [].into(), key: "key", now: Duration::ZERO }
}

fn deployments(spec: &Value, status: &mut HostStatus) -> Vec<Value> {
    let model = model(spec);
    let observed = observed(&[]);
    let plan = Plan::new(&model, status, &observed, &mut Usage::default(), None).unwrap();
    plan.record(status);
    let credentials =
        Credentials { secret: "cart-host".into(), key: "key".into(), ..Credentials::default() };
    let owner = &Owner {
        kind: "ActorHost".into(),
        namespace: "prod".into(),
        name: "cart".into(),
        uid: String::new(),
    };
    let image = Image { name: "callboard", pull_secrets: Value::Null };
    let environment = Environment {
        owner,
        model: &model,
        credentials: &credentials,
        image,
        user: PodUser::Fixed,
    };
    environment.objects(&plan).deployments.into_iter().map(|it| it.json).collect()
}

/// If this snapshot changes, upgrading the operator restarts users' hosts.
#[test]
fn pod_templates_are_stable() {
    for protocol in ["grpc", "http", "spawn"] {
        let spec =
            json!({"actorSystem": "shop", "host": {"image": "shop:1", "protocol": protocol}});
        let template = deployments(&spec, &mut HostStatus::default())[0]["spec"]["template"].take();
        insta::assert_snapshot!(
            protocol,
            serde_saphyr::to_string(&crate::overlay::without_nulls(template)).unwrap()
        );
    }
}

#[test]
fn a_host_runs_once_before_it_scales_to_zero_and_again_for_a_new_cluster() {
    let spec =
        json!({"actorSystem": "shop", "host": {"image": "shop:1"}, "autoscaler": {"min": 0}});
    let mut status = HostStatus::default();
    assert_eq!(deployments(&spec, &mut status)[0]["spec"]["replicas"], 1);
    status.registered_version = Some(status.rollout.clone().unwrap().stable.version);
    for (key, replicas) in [("key", 0), ("the key of a lost cluster", 1)] {
        status.registered_key = Some(key.into());
        assert_eq!(deployments(&spec, &mut status)[0]["spec"]["replicas"], replicas);
    }
}

#[test]
fn a_task_pool_replaces_the_shared_placement() {
    let task = json!({"actorName": "Render", "topology": {"nodeSelector": {"gpu": "true"}}});
    let spec = json!({"host": {"image": "shop:1", "taskActors": [task]}, "podTemplate": {"spec": {"nodeSelector": {"size": "small"}}}});
    let objects = deployments(&spec, &mut HostStatus::default());
    let selectors: Vec<_> =
        objects.iter().map(|it| &it["spec"]["template"]["spec"]["nodeSelector"]).collect();
    assert_eq!(json!(selectors), json!([{"size": "small"}, {"gpu": "true"}]));
}

#[test]
fn a_host_that_needs_pods_is_not_ready_without_a_ready_one() {
    for (replicas, is_ready, has_problem) in [(1, false, true), (1, true, false), (0, false, false)]
    {
        let model = model(&json!({"host": {"image": "shop:1"}, "replicas": replicas}));
        let labels = [(POOL_LABEL.into(), machine_usage::MAIN_POOL.into())].into();
        let pods = [Pod { labels, is_ready, ..Pod::default() }];
        let observed = observed(&pods);
        let plan =
            Plan::new(&model, &HostStatus::default(), &observed, &mut Usage::default(), None);
        assert_eq!(plan.unwrap().pool_without_pods(&observed).is_some(), has_problem);
    }
}

#[test]
fn a_spawn_application_shares_its_own_volume_with_the_proxy() {
    let mount = json!({"name": "shared-volume", "mountPath": "/shared"});
    let volume = json!({"name": "shared-volume", "configMap": {"name": "protos"}});
    let spec = json!({"host": {"image": "shop:1", "volumeMounts": [mount]}, "volumes": [volume]});
    let pod = deployments(&spec, &mut HostStatus::default())[0]["spec"]["template"]["spec"].take();
    let shared = |list: &Value| -> Value {
        list.as_array()
            .unwrap()
            .iter()
            .filter(|it| it["name"] == "shared-volume")
            .cloned()
            .collect()
    };
    assert_eq!(shared(&pod["volumes"]), json!([volume]));
    for container in [0, 1] {
        assert_eq!(shared(&pod["containers"][container]["volumeMounts"]), json!([mount]));
    }
}
