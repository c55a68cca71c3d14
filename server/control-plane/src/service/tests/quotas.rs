//! Tests the permissions to change and view system quotas, and the audit log entries for changes.

use std::{collections::HashMap, sync::Arc};

use callboard_proto::control::v1::{
    Amounts, DeleteQuotaRequest, ListQuotasRequest, SetQuotaRequest,
    quotas_service_server::QuotasService,
};
use callboard_transport::{auth::AuthContext, status::from_status};
use callboard_types::{
    Caller, ErrorKind,
    access::{Effect, Principal, Role, Rule},
};
use tonic::Request;

use super::fixture::Node;
use crate::{grpc::quotas::Quotas, machine::command::AccessChange};

pub(super) fn request_from<T>(node: &Node, caller: &Caller, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let auth = AuthContext::new(
        caller.clone(),
        AuthContext::TRUSTED.needs,
        node.handle.access_rules().clone(),
    );
    request.extensions_mut().insert(auth);
    request
}

pub(super) fn caller(name: &str) -> Caller {
    Caller::Known(Arc::new(Principal { name: name.into(), ..Principal::default() }))
}

fn set(system: &str) -> SetQuotaRequest {
    let limits = Some(Amounts { streams: Some(5), ..Amounts::default() });
    SetQuotaRequest { system: system.into(), limits }
}

#[test]
fn an_admin_of_one_system_sees_its_quota_and_cannot_change_it() {
    let node = Node::bootstrap(|_| {});
    let admin = |who, system| {
        let rule = Rule::parse(Effect::Allow, who, Role::Admin, [system, "", "", ""]);
        AccessChange::AddRule(rule.expect("a rule"))
    };
    let rules = vec![admin("key:ops", ""), admin("key:shop", "shop")];
    node.run(node.handle.change_access(rules)).expect("added");
    let nothing = || Box::pin(async { HashMap::new() }) as futures::future::BoxFuture<'static, _>;
    let quotas = Quotas::new(node.handle.clone(), Arc::new(nothing));
    let ops = caller("key:ops");
    let shop = caller("key:shop");
    node.run(async {
        for system in ["shop", "bank"] {
            let request = request_from(&node, &ops, set(system));
            let auth = AuthContext::of(&request);
            quotas.set_quota(request).await.expect("set");
            assert_eq!(
                auth.audited(),
                format!("quota of {system}"),
                "the subject in the audit log"
            );
        }
        let delete = DeleteQuotaRequest { system: "shop".into() };
        let refused = [
            quotas.set_quota(request_from(&node, &shop, set("shop"))).await.map(drop),
            quotas.delete_quota(request_from(&node, &shop, delete)).await.map(drop),
        ];
        for refused in refused {
            let error = from_status(&refused.expect_err("a quota protects other systems"));
            assert_eq!(error.kind, ErrorKind::PermissionDenied, "{error}");
        }
        let listed = quotas
            .list_quotas(request_from(&node, &shop, ListQuotasRequest {}))
            .await
            .expect("listed");
        let systems: Vec<_> =
            listed.into_inner().quotas.into_iter().map(|one| one.system).collect();
        assert_eq!(systems, ["shop"]);
    });
}
