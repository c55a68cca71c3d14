//! Tests of how the scheduler matches occurrences with their targets in the catalog.

use std::sync::OnceLock;

use bytes::Bytes;
use callboard_statestore::memory::MemoryStore;
use callboard_types::{
    Action, ClusterView, DueCursor, Epoch, Kind, ShardOwner, TypeDefinition, TypeView,
};
use prost::Message;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
};
use tokio::sync::watch;

use super::*;
use crate::{
    budget::Budget,
    forward::{ForwardQueue, Peers},
    workers::{self, Workers},
};

const ME: NodeId = NodeId(1);
const DUE: Millis = Millis(1_700_000_000_000);

fn occurrence(json: &str) -> Occurrence {
    Occurrence {
        at: DueCursor { due: DUE, schedule: 1 },
        generation: 1,
        number: 1,
        name: "s".into(),
        target: ActorId::parse("default", "Counter", "a").expect("a valid name"),
        action: "add".into(),
        argument: (transcode::JSON.into(), String::new(), Bytes::from(json.to_owned())),
        metadata: Vec::new(),
        accept_only: false,
        last: false,
    }
}

/// Returns the descriptors of a message `acme.Add` with an `amount` field.
fn descriptors() -> Arc<[u8]> {
    let amount = FieldDescriptorProto {
        name: Some("amount".into()),
        number: Some(1),
        label: Some(Label::Optional.into()),
        r#type: Some(Type::Int32.into()),
        ..FieldDescriptorProto::default()
    };
    let add = DescriptorProto {
        name: Some("Add".into()),
        field: vec![amount],
        ..DescriptorProto::default()
    };
    let file = FileDescriptorProto {
        name: Some("add.proto".into()),
        package: Some("acme".into()),
        syntax: Some("proto3".into()),
        message_type: vec![add],
        ..FileDescriptorProto::default()
    };
    FileDescriptorSet { file: vec![file] }.encode_to_vec().into()
}

fn catalog(kind: Kind, input_type: &str) -> Catalog {
    let mut definition = TypeDefinition::new("Counter");
    definition.kind = kind;
    let add = Action { input_type: input_type.into(), ..Action::default() };
    definition.actions.insert("add".into(), add);
    let mut view = ClusterView { version: 1, ..ClusterView::default() };
    view.systems = vec!["default".into()];
    view.set_types(vec![Arc::new(TypeView {
        id: 0,
        system: "default".into(),
        name: "Counter".into(),
        definition,
        descriptor_hash: "".into(),
        descriptor_set: descriptors(),
        shards: [ShardOwner::new(ME, Epoch(1))].into(),
    })]);
    Catalog::next(&Catalog::default(), &Arc::new(view))
}

fn fitted_here(catalog: &Catalog, json: &str) -> Result<Call, Box<(Call, CallError)>> {
    let one = occurrence(json);
    let target = one.target.clone();
    convert_argument(catalog, &target, call(one, DUE, ReplyTo::Discard))
}

#[test]
fn json_becomes_the_message_that_the_action_takes() {
    let catalog = catalog(Kind::Unnamed, "acme.Add");
    let argument = fitted_here(&catalog, r#"{"amount": 5}"#).expect("it fits").argument;
    let shown = (argument.content_type.as_str(), argument.type_url.as_str(), &argument.data[..]);
    assert_eq!(shown, (transcode::PROTOBUF, "acme.Add", &[8, 5][..]));
    let refused = fitted_here(&catalog, r#"{"sum": 5}"#).expect_err("no such field");
    assert_eq!(refused.1.kind, ErrorKind::InvalidArgument);
}

#[test]
fn json_stays_as_it_is_for_actions_without_a_message() {
    let argument = fitted_here(&catalog(Kind::Unnamed, ""), "5").expect("it fits").argument;
    assert_eq!((argument.content_type.as_str(), &argument.data[..]), (transcode::JSON, &b"5"[..]));
}

#[test]
fn a_pool_is_called_without_the_key_that_its_schedule_holds() {
    let catalog = catalog(Kind::Pooled, "");
    let one = occurrence("5");
    let target = one.target.clone();
    let aimed = route_call(ME, &catalog, &target, call(one, DUE, ReplyTo::Discard));
    assert_eq!(aimed.map(|routed| routed.key).map_err(|refused| refused.1), Ok("0".to_owned()));
}

#[test]
fn an_unknown_type_is_a_permanent_error_only_once_views_cannot_lag() {
    let catalog = Catalog::default();
    let at = |wall| assignment(&catalog, ME, true, wall, &occurrence("5"));
    assert!(matches!(at(DUE), Assignment::Unknown));
    assert!(matches!(at(DUE.plus(UNKNOWN_TYPE_TIMEOUT_MS)), Assignment::Unknown));
    assert!(matches!(at(DUE.plus(UNKNOWN_TYPE_TIMEOUT_MS + 1)), Assignment::Unfireable(_)));
}

/// The only schedule of an idle cluster, which becomes due right after the first check.
#[derive(Debug, Default)]
struct JustMissed(OnceLock<Millis>);

#[async_trait::async_trait]
impl Schedules for JustMissed {
    fn changed(&self) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn due(&self, _: DueCursor, until: Millis, _: usize) -> Vec<Occurrence> {
        self.0.get_or_init(|| until.plus(1));
        Vec::new()
    }

    fn next_due(&self, after: Millis) -> Option<Millis> {
        self.0.get().copied().filter(|due| *due > after)
    }

    async fn ended(&self, _: Vec<OccurrenceResult>) -> Result<(), CallError> {
        unreachable!("nothing is fired")
    }

    async fn once(&self, _: String, _: Occurrence, _: u64) -> Result<String, CallError> {
        unreachable!("no delayed call is made")
    }
}

#[tokio::test]
async fn occurrence_due_between_a_check_and_the_sleep_is_not_missed() {
    let workers = Workers::new(vec![mpsc::channel(1).0]);
    let (catalog, _) = workers::follow(watch::channel(Arc::default()).1, workers.clone(), false);
    let peers = Peers::new(None, Budget::new(u64::MAX));
    let (forwards, _) = ForwardQueue::new(ME, catalog.clone(), workers.clone(), peers);
    let router = Router::new(ME, catalog, workers, forwards, Lease::unlimited());
    let schedules = Arc::<JustMissed>::default();
    let store = Arc::new(MemoryStore::new());
    let mut scheduler = Scheduler::new(router, Lease::unlimited(), schedules.clone(), store);

    scheduler.fire().await;
    while scheduler.now().wall < *schedules.0.get().expect("the scheduler has checked") {
        tokio::task::yield_now().await;
    }
    assert_eq!(scheduler.sleep(false), Duration::ZERO);
    scheduler.fire().await;
    assert!(
        scheduler.sleep(false) > Duration::ZERO,
        "an occurrence that was already checked does not prevent sleeping"
    );
}
