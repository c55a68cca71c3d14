//! Versions of a protobuf actor type, `Cart`, and hosts that serve them.

use std::{fs, path::Path, time::Duration};

use callboard_host::{Context, Done};
use callboard_proto::{
    gateway::v1::invoke_request::Argument,
    host::v1::Turn,
    types::v1::{Durability, Payload},
};
use callboard_tests::local::{
    Caller, Definition, ScriptedHost,
    caller::{call, text},
    host::{definition, hello},
};
use callboard_types::CallError;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, ReflectMessage as _, Value};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;

use crate::shell::Shell;

/// One version of `Cart`. `Add` increments the state fields `adds` and `gifts`, and `Audit` increments `audits`, if
/// those fields exist. Each reply contains the version.
#[derive(Clone, Copy)]
pub(super) struct Cart {
    pub(super) version: &'static str,
    pub(super) state: &'static str,
    pub(super) state_version: u32,
    pub(super) actions: &'static [&'static str],
}

pub(super) const V1: Cart = Cart {
    version: "v1",
    state: "int32 adds = 1; int32 audits = 2;",
    state_version: 0,
    actions: &["Add", "Audit"],
};

/// Adds a field and removes an action, with its request message.
pub(super) const V2: Cart = Cart {
    version: "v2",
    state: "int32 adds = 1; int32 audits = 2; int32 gifts = 3;",
    actions: &["Add"],
    ..V1
};

impl Cart {
    /// Writes `cart.proto`, and returns its descriptor set.
    pub(super) fn write(self, folder: &Path) -> Vec<u8> {
        let each = |line: &str| {
            self.actions.iter().map(|name| line.replace('@', name)).collect::<String>()
        };
        let source = format!(
            "syntax = 'proto3'; package shop; import 'callboard/options/v1/options.proto';
            message State {{ {} }} message Reply {{ string version = 1; }} {}
            service Cart {{ option (callboard.options.v1.actor).state_type = 'State'; {} }}",
            self.state,
            each("message @Request { int32 count = 1; }"),
            each("rpc @(@Request) returns (Reply);"),
        );
        fs::write(folder.join("cart.proto"), source).expect("written");
        let protocol = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../proto"));
        let mut compiler = protox::Compiler::new([folder, protocol]).expect("folders");
        compiler.include_imports(true).open_file("cart.proto").expect("it compiles");
        compiler.encode_file_descriptor_set()
    }

    pub(super) fn registration(self) -> (Definition, Vec<u8>) {
        let mut cart = definition("Cart", Durability::Durable, self.actions);
        (cart.service, cart.state_type) = ("shop.Cart".into(), "shop.State".into());
        (cart.state_version, cart.shards) = (self.state_version, 4);
        for action in &mut cart.actions {
            action.input_type = format!("shop.{}Request", action.name);
            action.output_type = "shop.Reply".into();
        }
        (cart, self.write(tempfile::tempdir().expect("a folder").path()))
    }

    /// Connects a host that registers this version but does not run turns.
    pub(super) async fn offer(self, shell: &Shell) -> Result<ScriptedHost, CallError> {
        let (cart, set) = self.registration();
        let mut hello = hello(100);
        hello.labels.insert("version".into(), self.version.into());
        let mut host = ScriptedHost::try_connect(shell.channel().await, hello).await?;
        host.register_with("default", vec![cart], set).await?;
        Ok(host)
    }

    /// Starts a host that runs turns until its handle is dropped. The host decodes with this version's protos only.
    pub(super) async fn serve(self, shell: &Shell) -> AbortOnDropHandle<()> {
        let pool = DescriptorPool::decode(self.registration().1.as_slice()).expect("descriptors");
        let mut host = self.offer(shell).await.expect("registered");
        let act = move |turn: Turn, context: Context<'_>| {
            let read = |name: &str, payload: Option<&Payload>| {
                let message = pool.get_message_by_name(&format!("shop.{name}")).expect("its own");
                DynamicMessage::decode(message, payload.map_or(&[][..], |it| &it.data))
                    .expect("protobuf")
            };
            let number =
                |message: &DynamicMessage, name: &str| message.get_field_by_name(name)?.as_i32();
            let request = read(&format!("{}Request", turn.action), turn.payload.as_ref());
            let mut state = read("State", context.state);
            let mut reply = read("Reply", None);
            let counted: &[&str] =
                if turn.action == "Add" { &["adds", "gifts"] } else { &["audits"] };
            for name in counted {
                if let Some((before, count)) = number(&state, name).zip(number(&request, "count")) {
                    state.set_field_by_name(name, Value::I32(before + count));
                }
            }
            reply.set_field_by_name("version", Value::String(self.version.into()));
            Done { state: Some(payload(&state)), ..Done::reply(payload(&reply)) }
        };
        AbortOnDropHandle::new(tokio::spawn(async move {
            while host.session.serve(&act).await.is_ok() {}
        }))
    }
}

fn payload(message: &DynamicMessage) -> Payload {
    Payload {
        content_type: "application/protobuf".into(),
        type_url: message.descriptor().full_name().into(),
        data: message.encode_to_vec().into(),
    }
}

/// Calls an action with a JSON argument, without retries. Returns the version that ran it.
pub(super) async fn ask(channel: &Channel, key: &str, action: &str) -> String {
    let mut request = call("Cart", key, action, "");
    request.timeout_ms = 60_000;
    request.argument = Some(Argument::JsonText(r#"{"count": 1}"#.into()));
    let reply = Caller::new(channel.clone()).invoke(request).await.expect("no call fails");
    let reply: serde_json::Value = serde_json::from_str(&text(&reply)).expect("JSON");
    reply["version"].as_str().expect("a version").to_owned()
}

/// Polls until the condition is true. Use it for changes for which the node sends no event.
pub(super) async fn until(condition: impl Fn() -> bool) {
    let mut poll = tokio::time::interval(Duration::from_millis(200));
    for _ in 0..300 {
        poll.tick().await;
        if condition() {
            return;
        }
    }
    panic!("timed out waiting for the condition");
}
