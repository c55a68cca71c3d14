//! Tests protos with indexes, queries, projections and workflows, in Callboard's options and in Spawn's.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs, path::Path};

use callboard_schema::{descriptors::Descriptors, editions::RawSet, options::Declarations};
use callboard_sdk_gen::{
    error::Error,
    frontend::sources,
    generate,
    lang::{Options, language},
    model::{ActorKind, Durability, Model},
};
use prost::Message as _;

const LOTS: &str = include_str!("queries/lots.proto");
const STOCK: &str = include_str!("spawn/stock.proto");

fn compile(text: &str) -> Result<Model, Error> {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("lots.proto"), text).unwrap();
    sources::compile(&["lots.proto".into()], &[folder.path().to_owned()])
}

/// Returns the declarations that a node finds in the descriptors of the generated code.
fn embedded(model: &Model, service: &str) -> Declarations {
    let files = model.files().iter().filter(|file| !file.path.starts_with("spawn/"));
    let set = RawSet { file: files.map(|file| file.descriptor.clone()).collect() };
    let descriptors = Descriptors::read(&set.encode_to_vec()).unwrap();
    Declarations::read(&descriptors.pool().get_service_by_name(service).unwrap()).unwrap()
}

/// Applies each replacement to the proto, and checks that the error contains the expected text.
fn assert_refused(proto: &str, cases: &[(&str, &str, &str)]) {
    for (old, new, expected) in cases {
        let result = compile(&proto.replacen(old, new, 1))
            .and_then(|model| generate(&model, language("typescript")?, &Options::default()));
        let error = result.map(drop).expect_err(expected).to_string();
        assert!(error.contains(expected), "{expected:?} is not in: {error}");
    }
}

#[test]
fn output_matches_the_golden_files() {
    let model = compile(LOTS).unwrap();
    for lang in ["typescript", "python", "java", "go", "rust"] {
        let mut settings = insta::Settings::clone_current();
        settings.set_snapshot_path(format!("golden/queries/{lang}"));
        settings.set_prepend_module_to_snapshot(false);
        settings.set_omit_expression(true);
        for file in generate(&model, language(lang).unwrap(), &Options::default()).unwrap() {
            let name = file.path.rsplit('/').next().unwrap();
            settings.bind(|| insta::assert_snapshot!(name, file.content));
        }
    }
}

#[test]
fn the_embedded_descriptor_keeps_the_declarations() {
    let model = compile(LOTS).unwrap();
    let lot = embedded(&model, "auction.v1.Lot");
    let names: Vec<_> = lot.queries.iter().map(|query| &query.name).collect();
    assert_eq!(names, ["ListOpen", "CountByStatus", "WatchOpen"]);
    assert_eq!(lot.indexes[0].fields, "status, price");
    assert_eq!(lot.log.unwrap().max_entries, 1000);
    assert_eq!(embedded(&model, "auction.v1.Seller").sources[0].key, "seller");
}

#[test]
fn invalid_declarations_are_refused() {
    assert_refused(
        LOTS,
        &[
            ("log: {", "durability: DURABILITY_VOLATILE log: {", "is not durable"),
            ("action: \"OnLot\"", "action: \"Top\"", "not a unary action"),
            ("sources: {", "kind: KIND_NAMED sources: {", "a named type has only one actor"),
            ("ListOpen(", "ListOpen(stream ", "query ListOpen takes a stream"),
            ("message LotRow", "message LotQueries {} message LotRow", "both be called LotQueries"),
            ("status, price", "status, prize", "prize"),
            ("SELECT _key, title", "SELECT _key,, title", "lots.proto:26:3: "),
            (":max_price", ":most", "most"),
            ("fields: \"total desc\"", "fields: \"_tags.region\"", "fields: \"total"),
        ],
    );
}

#[test]
fn a_spawn_projection_is_a_keyed_type_with_one_actor_per_row() {
    let model = compile(STOCK).unwrap();
    let (_, settings) = model.targets().next().unwrap().actors().last().unwrap();
    assert_eq!((settings.kind, settings.durability), (ActorKind::Unnamed, Durability::Durable));
    let declared = embedded(&model, "stock.StockList");
    assert_eq!(declared.indexes.iter().map(|it| &it.fields).collect::<Vec<_>>(), ["sku", "depot"]);
    assert_eq!(declared.queries.iter().map(|it| it.page_size).collect::<Vec<_>>(), [10, 10, 2, 0]);
    assert_eq!([&declared.queries[0].sql, &declared.queries[0].rows_field], ["SELECT *", "items"]);
    let [source] = &declared.sources[..] else { panic!("{declared:?}") };
    assert_eq!([&source.r#type, &source.action, &source.key], ["Shelf", "Record", "sku"]);
    assert!(source.state_only && source.source_actions == ["Fill"]);

    // Messages that protoc generates have Spawn's original options.
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/spawn");
    let original = sources::descriptors(&["stock.proto".into()], &[folder]).unwrap();
    let service = original.get_service_by_name("stock.StockList").unwrap();
    assert_eq!(Declarations::read(&service).unwrap(), declared);
}

#[test]
fn a_spawn_projection_can_add_indexes_with_callboards_option() {
    let option =
        "option (callboard.options.v1.actor).indexes = {name: 'a', fields: 'depot, units'};";
    let text = STOCK.replace("rpc All", &format!("{option} rpc All"));
    let model = compile(&format!("{text} import 'callboard/options/v1/options.proto';")).unwrap();
    let indexes = embedded(&model, "stock.StockList").indexes;
    assert_eq!(indexes.iter().map(|it| &it.name).collect::<Vec<_>>(), ["a", "by_sku", "by_depot"]);
}

#[test]
fn keywords_in_the_strings_and_comments_of_a_view_have_no_effect() {
    for text in ["= 'é'' LIMIT :now'", "= :depot /* no LIMIT 5, and it's not :now */"] {
        let model = compile(&STOCK.replace("= :depot", text)).unwrap();
        assert_eq!(embedded(&model, "stock.StockList").queries[2].page_size, 2, "{text}");
    }
}

#[test]
fn spawn_options_that_cannot_be_honoured_are_refused_by_name() {
    assert_refused(
        STOCK,
        &[
            ("\"Record\"}", "\"Record\", start_time: {}}", "'start_time'"),
            ("subjects", "events_retention_strategy: {} subjects", "'events_retention_strategy'"),
            ("subjects", "strict_events_ordering: true subjects", "'strict_events_ordering'"),
            (", sourceable: true", "", "Shelf in 'subjects' is not 'sourceable'"),
            ("\"Fill\"", "\"*\"", "without wildcards"),
            ("kind: PROJECTION", "kind: NAMED", "only a PROJECTION can have 'subjects'"),
            ("Record(ShelfState)", "Record(Item)", "rpc Record(stock.ShelfState)"),
            ("string sku = 1;", "string code = 1;", "the state of Shelf has no field 'sku'"),
            (" [(spawn.actors.actor_id) = true]", "", "field with 'actor_id'"),
            (" [(spawn.actors.searchable) = true]", "", "(spawn.actors.searchable)"),
            ("projection_actor", "shelves", "FROM shelves"),
            ("projection_actor", "stock_list s", "without an alias"),
            (":depot", ":subject", ":subject, whose name is reserved"),
            (":depot", ":units", ":units IS NULL"),
            ("LIMIT 11", "LIMIT 1001", "above 1000"),
            ("LIMIT 11", "LIMIT 11 OFFSET 1", "OFFSET"),
        ],
    );
}

#[test]
fn invalid_workflows_are_refused() {
    assert_refused(
        include_str!("workflows/expense.proto"),
        &[
            ("rpc Run(Claim) returns (Payout);", "", "workflow Expense has no method Run"),
            ("(Payout);", "(stream Payout);", "method Run of workflow Expense cannot use a stream"),
            ("(Approval)", "(stream Approval)", "signal Approve of workflow Expense cannot use"),
            ("rpc Run", "option (callboard.options.v1.actor) = {}; rpc Run", "has both"),
            ("Start(Claim)", "Start(ClaimId)", "but Run takes expenses.v1.Claim"),
            ("(Payout) {", "(Claim) {", "but Run returns expenses.v1.Payout"),
            ("rpc Result", "rpc Get", "signal Get of workflow Expense returns expenses.v1.Payout"),
            ("3600000", "1", "set retention_ms to at least 600000"),
            ("rpc Remind", "rpc approve", "would both be called APPROVE"),
            ("action).internal = true", "query).sql = 'SELECT *'", "cannot declare queries"),
            (
                "(Payout) {",
                "(Payout) { option (callboard.options.v1.action).internal = true;",
                "only signals",
            ),
            (
                "Empty) {",
                "Empty) { option idempotency_level = NO_SIDE_EFFECTS;",
                "cannot be read-only",
            ),
        ],
    );
}
