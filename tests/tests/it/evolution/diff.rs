//! Tests `callboard types diff`.

use serde_json::{Value, json};

use super::carts::{Cart, V1, V2};
use crate::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn diff_predicts_the_result_of_registration() {
    let shell = Shell::start();
    let folders = [V1, Cart { state: "string adds = 1; int32 audits = 2;", ..V2 }].map(|cart| {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("set.binpb"), cart.write(folder.path()))
            .expect("written");
        folder
    });
    let [old, new] = folders.each_ref().map(|folder| folder.path().to_str().expect("text"));
    let diff = |arguments: &[&str]| {
        let (exit, out, stderr) =
            shell.run(&[&["-o", "json", "types", "diff"], arguments].concat());
        (exit, serde_json::from_str::<Value>(&out).expect(&stderr)["items"].clone())
    };
    assert_eq!(diff(&["registered", new]), (Some(0), json!([])), "a first deploy");
    V1.offer(&shell).await.expect("registered");
    let changes = json!([
        {"type": "Cart", "level": "wire", "refused": true, "subject": "shop.State.adds",
         "change": "changes its type from int32 to string"},
        {"type": "Cart", "level": "removal", "refused": false, "subject": "Audit", "change": "is removed"},
    ]);
    for old in [old, &format!("{old}/cart.proto"), &format!("{old}/set.binpb"), "registered"] {
        assert_eq!(diff(&[old, new]), (Some(6), changes.clone()), "{old}");
    }
    assert_eq!(diff(&[old, new, "--migrates"]), (Some(0), json!([changes[1]])));
    assert_eq!(diff(&[old, new, "--migrates", "--policy", "strict"]).0, Some(6));
    shell.json(&["types", "policy", "Cart", "none"]);
    assert_eq!(diff(&["registered", new]).0, Some(0));
    assert_eq!(shell.fails(&["types", "diff", old, new, "--type", "Crat"]).0, Some(2));
}
