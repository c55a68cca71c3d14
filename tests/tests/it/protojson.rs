//! Tests the proto3 JSON mapping that every API uses. A value must be preserved exactly, or rejected with the name of
//! its field.

use std::{fs, sync::LazyLock};

use callboard_data_plane::transcode;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use serde_json::value::RawValue;

const PROTO: &str = r#"
    syntax = "proto3";
    package shop;
    import "google/protobuf/any.proto";
    import "google/protobuf/field_mask.proto";
    import "google/protobuf/struct.proto";
    import "google/protobuf/wrappers.proto";
    enum Size { SMALL = 0; LARGE = 1; }
    message Place { string postal_code = 1; string address_line_1 = 2; }
    message All {
      int32 small_count = 1; int64 big = 2; uint64 unsigned = 3; float single = 4; double ratio = 5; string text = 6;
      bytes data = 7; Size size = 8; map<int32, string> names = 9; map<bool, int32> votes = 10; Place place = 11;
      oneof by { string email = 12; int32 number = 13; }
      google.protobuf.Any any = 14; google.protobuf.FieldMask mask = 15; google.protobuf.Struct notes = 16;
      google.protobuf.Value value = 17; repeated google.protobuf.Value values = 18; google.protobuf.ListValue list = 19;
      google.protobuf.DoubleValue wrapped = 20; repeated int32 ids = 21;
    }"#;

static ALL: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::write(folder.path().join("shop.proto"), PROTO).expect("written");
    let mut compiler = protox::Compiler::new([folder.path()]).expect("a compiler");
    let pool = compiler.open_file("shop.proto").expect("the proto is valid").descriptor_pool();
    pool.get_message_by_name("shop.All").expect("it is defined")
});

fn read(field: &str, json: &str) -> DynamicMessage {
    let message = transcode::message_from_text(&ALL, &format!("{{\"{field}\":{json}}}"));
    let payload = transcode::encoded(&message.unwrap_or_else(|error| panic!("{json}: {error}")));
    transcode::decoded(ALL.clone(), &payload).expect("it was just encoded")
}

/// Parses, encodes, decodes and prints a field, and returns the resulting JSON.
fn round_trip(field: &str, json: &str) -> String {
    let text = transcode::message_text(&read(field, json)).expect("it can be written");
    let fields: std::collections::HashMap<String, &RawValue> =
        serde_json::from_slice(&text).expect("an object");
    fields[field].get().to_owned()
}

fn any(name: &str, rest: &str) -> String {
    format!(r#"{{"@type":"type.googleapis.com/{name}"{rest}}}"#)
}

#[test]
fn values_come_back_as_they_were_sent() {
    for (field, json) in [
        ("big", r#""-9223372036854775808""#),
        ("unsigned", r#""18446744073709551615""#),
        ("ratio", "0.30000000000000004"),
        ("ratio", "2.2250738585072014e-308"),
        ("ratio", r#""-Infinity""#),
        ("single", "0.1"),
        ("wrapped", r#""NaN""#),
        ("size", "7"),
        ("names", r#"{"-1":"{","2":"[","10":""}"#),
        ("votes", r#"{"false":0,"true":1}"#),
        ("number", "0"),
        ("any", "{}"),
        ("mask", r#""postalCode,place.address_line_1,unknown_2""#),
        ("mask", r#""notes.`vet_id`,notes.`a.b_c,D`.postalCode""#),
        ("notes", r#"{"a":100,"b":[1,-2.5,{"c":1000000000000000000}],"d":null,"e":{}}"#),
        ("value", "null"),
        ("value", "7"),
        ("values", "[null,3,[]]"),
        ("list", "[0,1.5]"),
    ] {
        assert_eq!(round_trip(field, json), json);
    }
}

#[test]
fn an_any_holds_every_well_known_type_even_if_the_proto_does_not_import_it() {
    let user = any("shop.Place", r#","postalCode":"1","addressLine1":"""#);
    for (name, value) in [
        ("Duration", r#""1.500s""#),
        ("Timestamp", r#""2027-01-01T00:00:00Z""#),
        ("Struct", r#"{"@type":"x","count":3}"#),
        ("Value", "null"),
        ("Value", r#"{"a":1}"#),
        ("ListValue", "[1]"),
        ("FieldMask", r#""aB""#),
        ("Int64Value", r#""5""#),
        ("BytesValue", r#""AQ==""#),
        ("Any", "{}"),
        ("Any", &user),
    ] {
        let json = any(&format!("google.protobuf.{name}"), &format!(",\"value\":{value}"));
        assert_eq!(round_trip("any", &json), json);
    }
    let empty = any("google.protobuf.Empty", "");
    assert_eq!(round_trip("any", &empty), empty);
    assert_eq!(round_trip("any", &any("google.protobuf.Empty", r#","value":{}"#)), empty);
}

#[test]
fn other_spellings_give_the_same_value() {
    for (field, json, canonical) in [
        ("big", "9007199254740993", r#""9007199254740993""#),
        ("big", "9007199254740993.0", r#""9007199254740993""#),
        ("smallCount", r#""1.5e2""#, "150"),
        ("smallCount", "-100e-2", "-1"),
        ("smallCount", "null", "0"),
        ("data", r#""-_8""#, r#""+/8=""#),
        ("size", "1", r#""LARGE""#),
        ("values", "null", "[]"),
    ] {
        assert_eq!(round_trip(field, json), canonical);
    }
}

#[test]
fn the_action_gets_the_paths_of_a_mask_as_the_proto_spells_them() {
    let paths = |json| {
        let mask =
            read("mask", json).get_field_by_name("mask").and_then(|it| it.as_message().cloned());
        mask.expect("it is set").transcode_to::<prost_types::FieldMask>().expect("a mask").paths
    };
    assert_eq!(
        paths(r#""postalCode,address_line_1,addressLine1,place.addressLine1,otherName2""#),
        ["postal_code", "address_line_1", "address_line_1", "place.address_line_1", "other_name2"]
    );
    assert_eq!(
        paths(r#""notes.`vetId`,notes.`a.bC, D`.postalCode""#),
        ["notes.`vetId`", "notes.`a.bC, D`.postal_code"]
    );
}

#[test]
fn ambiguous_or_inexact_input_is_refused_with_its_cause() {
    let unwrapped = format!("{{\"any\":{}}}", any("google.protobuf.Struct", r#","a":1"#));
    let unknown = format!("{{\"any\":{}}}", any("other.Thing", ""));
    for (json, cause) in [
        (r#"{"smallCount":1,"small_count":2}"#, "given twice"),
        (r#"{"email":"","number":0}"#, "oneof by"),
        (r#"{"names":{"1":"a","01":"b"}}"#, "same number"),
        (r#"{"smallCount":2147483648}"#, r#"at "smallCount""#),
        (r#"{"big":1.0000000000000000001}"#, r#"at "big""#),
        (r#"{"big":""}"#, r#"at "big""#),
        (r#"{"unsigned":-1}"#, r#"at "unsigned""#),
        (r#"{"single":1e39}"#, r#"at "single""#),
        (r#"{"ratio":"1e999"}"#, r#"at "ratio""#),
        (r#"{"text":9007199254740993}"#, "expected a string"),
        (r#"{"ids":[null]}"#, r#"at "ids""#),
        (r#"{"place":{"postalCode":1}}"#, r#"at "place.postalCode""#),
        (r#"{"any":{"a":1}}"#, "@type"),
        (&unwrapped, r#"exactly the fields "@type" and "value""#),
        (&unknown, "other.Thing"),
    ] {
        let error = transcode::message_from_text(&ALL, json).expect_err(json);
        assert!(error.message.contains(cause), "{json}: {error}");
    }
}
