//! Formats a call as an equivalent grpcurl command.

use std::path::Path;

use callboard_proto::{
    gateway::v1::{InvokeMode, InvokeRequest, invoke_request::Argument},
    json::Json,
};
use serde_json::{Map, Value, json};

use crate::security::{Route, Trust};
use crate::shell::quoted;

/// The service that `invoke` calls.
const SERVICE: &str = "callboard.gateway.v1.GatewayService";

/// Returns a shell command that makes the call. It includes the request id, so running it twice returns the stored
/// outcome instead of applying the call again.
pub(super) fn command(request: &InvokeRequest, stream: bool, route: &Route) -> String {
    let call = Value::Object(message(request));
    let (method, message) =
        if stream { ("StreamAction", json!({ "call": call })) } else { ("Invoke", call) };
    let flags = connection_flags(route);
    format!(
        "grpcurl {flags}-d {} {} {SERVICE}/{method}",
        quoted(&message.to_string()),
        route.address
    )
}

/// Returns grpcurl's connection flags, each followed by a space. The token is referenced by its environment variable.
fn connection_flags(route: &Route) -> String {
    let file = |path: &Path| quoted(&path.display().to_string());
    let mut flags = match &route.tls {
        None => "-plaintext ".to_owned(),
        Some(Trust::System) => String::new(),
        Some(Trust::Ca(path) | Trust::Own(path)) => format!("-cacert {} ", file(path)),
    };
    if let Some((certificate, key)) = &route.identity {
        flags += &format!("-cert {} -key {} ", file(certificate), file(key));
    }
    if route.bearer.is_some() {
        flags += "-H \"authorization: Bearer $CALLBOARD_TOKEN\" ";
    }
    flags
}

/// Converts the request to ProtoJSON, omitting empty fields.
fn message(request: &InvokeRequest) -> Map<String, Value> {
    let mut fields = Map::new();
    if let Some(actor) = &request.actor {
        let mut name = Map::new();
        name.insert("system".into(), actor.system.as_str().into());
        name.insert("type".into(), actor.r#type.as_str().into());
        if !actor.key.is_empty() {
            name.insert("key".into(), actor.key.as_str().into());
        }
        fields.insert("actor".into(), name.into());
    }
    fields.insert("action".into(), request.action.as_str().into());
    if let Some(Argument::JsonText(text)) = &request.argument {
        match Json::parse(text) {
            Ok(json) if json.fits_value() => {
                fields.insert("json".into(), json.into_proto_json());
            }
            _ => {
                fields.insert("jsonText".into(), text.as_str().into());
            }
        }
    }
    fields.insert("requestId".into(), request.request_id.as_str().into());
    if request.created_at_ms != 0 {
        fields.insert("createdAtMs".into(), request.created_at_ms.to_string().into());
    }
    if !request.metadata.is_empty() {
        fields.insert("metadata".into(), json!(request.metadata));
    }
    if request.mode() == InvokeMode::Async {
        fields.insert("mode".into(), request.mode().as_str_name().into());
    }
    fields
}

#[cfg(test)]
mod tests {
    use callboard_proto::types::v1::ActorId;

    use super::*;

    #[test]
    fn the_grpcurl_command_makes_the_same_call() {
        let request = InvokeRequest {
            actor: Some(ActorId {
                system: "default".into(),
                r#type: "Incrementor".into(),
                key: "o'neil".into(),
            }),
            action: "Add".into(),
            argument: Some(Argument::JsonText(r#"{"amount": 1}"#.into())),
            request_id: "order-17".into(),
            mode: InvokeMode::Async.into(),
            ..InvokeRequest::default()
        };
        let mut route =
            Route { address: "127.0.0.1:7070".into(), tls: None, identity: None, bearer: None };
        insta::assert_snapshot!(command(&request, false, &route), @r#"
        grpcurl -plaintext -d '{"action":"Add","actor":{"key":"o'\''neil","system":"default","type":"Incrementor"},"json":{"amount":1},"mode":"INVOKE_MODE_ASYNC","requestId":"order-17"}' 127.0.0.1:7070 callboard.gateway.v1.GatewayService/Invoke
        "#);
        route.tls = Some(Trust::Ca("my ca.pem".into()));
        route.identity = Some(("me.pem".into(), "me.key".into()));
        route.bearer = "Bearer secret".parse().ok();
        insta::assert_snapshot!(connection_flags(&route), @r#"-cacert 'my ca.pem' -cert 'me.pem' -key 'me.key' -H "authorization: Bearer $CALLBOARD_TOKEN" "#);
    }
}
