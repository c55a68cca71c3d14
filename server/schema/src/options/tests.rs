use callboard_types::{
    TypeDefinition,
    evolution::{Interface, SchemaHistory},
};
use prost::Message as _;

use super::*;
use crate::{
    compat,
    descriptors::{Descriptors, tests::compile},
    editions::RawSet,
    registration::{Candidate, prune},
};

const LOTS: &str = "
    message State { string id = 1 KEY; }
    message Filter { int64 max = 1; }
    message Page { repeated State rows = 1; }
    service Lot {
      option (callboard.options.v1.actor) = {
        indexes: [{name: 'a', fields: 'id'}, {name: 'b', fields: 'id desc'}]
        sources: {type: 'Order', action: 'Set'}
        log: {max_entries: 5}
      };
      rpc Set(State) returns (State);
      rpc List(Filter) returns (Page) { option (callboard.options.v1.query).sql = 'SELECT *'; }
    }";

fn declare(descriptors: &Descriptors) -> Result<pb::ActorTypeDefinition, CallError> {
    let action = |name: &str| pb::ActionDefinition { name: name.into(), ..Default::default() };
    let mut definition = pb::ActorTypeDefinition {
        service: "p.Lot".into(),
        actions: vec![action("Set"), action("List")],
        indexes: vec![pb::IndexDefinition { name: "a".into(), fields: "own".into() }],
        ..Default::default()
    };
    add_declarations(descriptors.pool(), &mut definition).map(|()| definition)
}

fn candidate(descriptors: &Descriptors) -> Candidate {
    let definition = TypeDefinition { service: "p.Lot".into(), ..TypeDefinition::new("Lot") };
    let interface = Interface::of(&definition);
    Candidate::new(definition, interface, descriptors.pool(), descriptors.fingerprint()).unwrap()
}

/// Returns the set of a host whose options.proto has no query option.
fn older_host() -> Descriptors {
    let set = compile("message State { string id = 1 KEY; } service Lot {}").encode();
    let mut set = RawSet::decode(set.as_slice()).unwrap();
    for bytes in &mut set.file {
        let mut file = prost_types::FileDescriptorProto::decode(bytes.as_slice()).unwrap();
        if file.package() == "callboard.options.v1" {
            file.extension.retain(|option| option.name() != "query");
            *bytes = file.encode_to_vec();
        }
    }
    Descriptors::read(&set.encode_to_vec()).unwrap()
}

#[test]
fn options_complete_a_definition_without_replacing_its_own_declarations() {
    let definition = declare(&compile(LOTS)).unwrap();
    let fields: Vec<_> = definition.indexes.iter().map(|index| &index.fields).collect();
    assert_eq!(fields, ["own", "id desc"]);
    assert_eq!(definition.actions.iter().map(|it| &it.name).collect::<Vec<_>>(), ["Set"]);
    let [query] = &definition.queries[..] else { panic!("{definition:?}") };
    assert_eq!(
        [&query.sql, &query.input_type, &query.output_type],
        ["SELECT *", "p.Filter", "p.Page"]
    );
    assert_eq!(definition.sources[0].r#type, "Order");
    assert_eq!(definition.log.unwrap().max_entries, 5);
}

#[test]
fn an_internal_query_is_refused_instead_of_becoming_public() {
    let internal = "*'; option (callboard.options.v1.action).internal = true;";
    let error = declare(&compile(&LOTS.replace("*';", internal))).unwrap_err();
    assert_eq!(error.kind, ErrorKind::InvalidQuery);
    assert!(error.message.contains("query List is marked as internal"), "{}", error.message);
}

#[test]
fn a_query_survives_the_promotion_of_a_host_with_older_options() {
    let new = compile(LOTS);
    let old = older_host();
    let schemas = [(&candidate(&new), &new.encode()[..]), (&candidate(&old), &old.encode()[..])];
    let group = prune(&SchemaHistory::default(), &schemas).unwrap().groups.remove(0);
    assert_eq!(group.types[0].1.interface.actions["List"].output_type, "p.Page");
    let merged = Descriptors::read(&group.descriptor_set).unwrap();
    assert_eq!(declare(&merged).unwrap().queries, declare(&new).unwrap().queries);
}

#[test]
fn breaking_changes_in_the_messages_of_a_query_are_found() {
    let old = compile(LOTS);
    let new = compile(&LOTS.replace("int64 max", "string max"));
    let was = candidate(&old).interface;
    let now = candidate(&new).interface;
    let breaks = compat::diff((&was, old.pool()), (&now, new.pool())).breaks;
    let breaks: Vec<_> = breaks.iter().map(ToString::to_string).collect();
    assert_eq!(breaks, ["p.Filter.max changes its type from int64 to string (wire)"]);
}
