//! Tests the permissions to change and view compatibility policies and rollouts.

use std::sync::Arc;

use bytes::Bytes;
use callboard_proto::control::v1::{
    CompatibilityPolicy, ListEvolutionsRequest, PruneActorTypeRequest, UpdateEvolutionRequest,
    evolution_service_server::EvolutionService, update_evolution_request::Change,
};
use callboard_types::{
    TypeDefinition,
    access::{Effect, Role, Rule},
};
use tonic::Code;

use super::{
    fixture::Node,
    quotas::{caller, request_from},
};
use crate::{
    grpc::{evolution::Evolutions, trusted},
    machine::command::AccessChange,
};

#[test]
fn an_admin_of_one_type_cannot_change_or_see_other_types() {
    let node = Node::bootstrap(|_| {});
    let rule = Rule::parse(Effect::Allow, "key:carts", Role::Admin, ["default", "Cart", "", ""]);
    let service = Evolutions::new(node.handle.clone(), Arc::new(|_, _| Box::pin(async { Ok(()) })));
    let strict = |name: &str| UpdateEvolutionRequest {
        system: String::new(),
        r#type: name.into(),
        change: Some(Change::Policy(CompatibilityPolicy::Strict.into())),
    };
    let who = caller("key:carts");
    node.run(async {
        let types = ["Bank", "Cart"].map(TypeDefinition::new).into();
        node.handle.register_types("default", types, Bytes::new()).await.expect("registered");
        node.handle.change_access(vec![AccessChange::AddRule(rule.unwrap())]).await.expect("added");
        service.update_evolution(trusted(strict("Bank"))).await.expect("set");
        service.update_evolution(request_from(&node, &who, strict("Cart"))).await.expect("its own");
        let prune = PruneActorTypeRequest { system: String::new(), r#type: "Bank".into() };
        let show = ListEvolutionsRequest { system: String::new(), r#type: "Bank".into() };
        for refused in [
            service.update_evolution(request_from(&node, &who, strict("Bank"))).await.map(drop),
            service.prune_actor_type(request_from(&node, &who, prune)).await.map(drop),
            service.list_evolutions(request_from(&node, &who, show)).await.map(drop),
        ] {
            assert_eq!(refused.expect_err("another's").code(), Code::PermissionDenied);
        }
        let listed = service
            .list_evolutions(request_from(&node, &who, ListEvolutionsRequest::default()))
            .await;
        let listed = listed.expect("listed").into_inner().evolutions;
        assert_eq!(listed.iter().map(|it| &it.r#type).collect::<Vec<_>>(), ["Cart"]);
    });
}
