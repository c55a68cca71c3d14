//! Tests of the way from an ActorHost to its objects.

use serde_json::Value;

use super::{machine_usage::Usage, *};
use crate::cluster::keys::Credentials;

fn objects(spec: &Value, status: &mut HostStatus) -> Vec<Value> {
    let object = serde_json::from_value(
        json!({"metadata": {"name": "cart", "namespace": "prod"}, "spec": spec}),
    )
    .unwrap();
    let model = Model::new(&object, &serde_json::from_value(spec.clone()).unwrap()).unwrap();
    let observed = Observed {
        pods: &[],
        can_create_pods: true,
        sizes: [].into(),
        key: "key",
        now: Duration::ZERO,
    };
    let plan = Plan::new(&model, status, &observed, &mut Usage::default(), None).unwrap();
    plan.record(status);
    let credentials =
        Credentials { secret: "cart-host".into(), key: "key".into(), ..Credentials::default() };
    let owner = Owner::of(Kind::ActorHost, &object);
    Environment {
        owner: &owner,
        model: &model,
        credentials: &credentials,
        image: Image::of(&object, "callboard"),
    }
    .objects(&plan)
}

/// If this snapshot changes, upgrading the operator restarts users' hosts.
#[test]
fn pod_templates_are_stable() {
    for protocol in ["grpc", "http", "spawn"] {
        let spec =
            json!({"actorSystem": "shop", "host": {"image": "shop:1", "protocol": protocol}});
        let template = objects(&spec, &mut HostStatus::default())[0]["spec"]["template"].take();
        insta::assert_snapshot!(
            protocol,
            serde_saphyr::to_string(&crate::template::without_nulls(template)).unwrap()
        );
    }
}

#[test]
fn a_host_runs_once_before_it_scales_to_zero_and_again_for_a_new_cluster() {
    let spec =
        json!({"actorSystem": "shop", "host": {"image": "shop:1"}, "autoscaler": {"min": 0}});
    let mut status = HostStatus::default();
    assert_eq!(objects(&spec, &mut status)[0]["spec"]["replicas"], 1);
    status.registered_version = Some(status.rollout.clone().unwrap().stable.version);
    for (key, replicas) in [("key", 0), ("the key of a lost cluster", 1)] {
        status.registered_key = Some(key.into());
        assert_eq!(objects(&spec, &mut status)[0]["spec"]["replicas"], replicas);
    }
}

#[test]
fn a_task_pool_replaces_the_shared_placement() {
    let task = json!({"actorName": "Render", "topology": {"nodeSelector": {"gpu": "true"}}});
    let spec = json!({"host": {"image": "shop:1", "taskActors": [task]}, "podTemplate": {"spec": {"nodeSelector": {"size": "small"}}}});
    let objects = objects(&spec, &mut HostStatus::default());
    let selectors: Vec<_> =
        objects.iter().map(|it| &it["spec"]["template"]["spec"]["nodeSelector"]).collect();
    assert_eq!(json!(selectors), json!([{"size": "small"}, {"gpu": "true"}]));
}
