//! Tests of the Go back end that do not need Go. `sdks/go/test.sh` compiles and runs its output.

use std::fs;

use callboard_sdk_gen::{
    frontend::sources,
    lang::{Options, OutputFile, language},
};

/// Generates code for a cart whose proto also contains `extra`.
fn generate(parameters: &str, extra: &str) -> Result<OutputFile, String> {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let proto = format!(
        r#"syntax = "proto3"; package shop.v1; import "callboard/options/v1/options.proto"; {extra}
        service Cart {{
          option (callboard.options.v1.actor) = {{ state_type: "Item" idle_timeout_ms: 5 durability: DURABILITY_SNAPSHOT }};
          // Adds an "item".
          rpc Add(Item) returns (Item) {{ option (callboard.options.v1.action).internal = true; }}
          rpc List(Item) returns (stream Item) {{ option idempotency_level = NO_SIDE_EFFECTS; }}
        }}
        message Item {{}}"#
    );
    fs::write(folder.path().join("cart.proto"), proto).expect("a writable directory");
    let model = sources::compile(&["cart.proto".into()], &[folder.path().to_owned()])
        .expect("a valid proto");
    let (go, options) = Options::parse(&format!("lang=go,{parameters}")).expect("valid parameters");
    let files = callboard_sdk_gen::generate(&model, go, &options);
    files.map(|mut files| files.remove(0)).map_err(|error| error.to_string())
}

#[test]
fn output_matches_the_golden_file() {
    let file = generate("module=app/gen", "").unwrap();
    assert_eq!(file.path, "shop/v1/cart_actor.pb.go");
    insta::with_settings!({snapshot_path => "golden/go", prepend_module_to_snapshot => false, omit_expression => true}, {
        insta::assert_snapshot!("cart_actor.pb.go", file.content);
    });
}

#[test]
fn go_package_decides_the_directory_and_the_name() {
    let option = r#"option go_package = "app/gen/carts;cartpb";"#;
    let file = generate("module=app/gen", option).unwrap();
    assert_eq!(file.path, "carts/cart_actor.pb.go");
    assert!(file.content.contains("\npackage cartpb\n"));
    assert_eq!(generate("", option).unwrap().path, "cart_actor.pb.go");
}

#[test]
fn unusable_packages_and_names_are_rejected_with_their_cause() {
    for (parameters, extra, cause) in [
        ("", "", "cart.proto has no go_package"),
        ("module=app/gen", r#"option go_package = "app/general";"#, "outside the output directory"),
        (
            "module=app/gen",
            r#"option go_package = "app/gen/../x";"#,
            "outside the output directory",
        ),
        ("module=app/gen", "message CartAddAction {}", "would both declare CartAddAction"),
    ] {
        let error = generate(parameters, extra).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn the_import_path_is_derived_from_the_enclosing_module() {
    let folder = tempfile::tempdir().unwrap();
    let go = language("go").unwrap();
    let mut options = Options::default();
    let out = folder.path().join("cmd/../internal/gen");
    assert!(
        go.infer_parameters(&out, &mut options).unwrap_err().to_string().contains("go mod init")
    );
    fs::write(
        folder.path().join("go.mod"),
        "// A shop.\r\nmodule \"example.com/shop\" // ours\r\n",
    )
    .unwrap();
    go.infer_parameters(&out, &mut options).unwrap();
    assert_eq!(options.get("module", ""), "example.com/shop/internal/gen");
}
