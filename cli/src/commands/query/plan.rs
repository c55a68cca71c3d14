//! Describes a query's plan in one sentence.

use serde_json::Value;

use crate::output;

pub(super) fn describe(plan: &Value) -> String {
    let list = |name: &str| plan[name].as_array().map_or(&[][..], |it| it);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let source = |read: &Value| match read["index"].as_str() {
        Some(name) => format!("index {name} ({})", text(&read["fields"])),
        None => "the keys".to_owned(),
    };
    let work = match plan["method"].as_str() {
        Some("count") => "counts the entries of",
        Some("entries") => "reads only the entries of",
        _ => "reads actors through",
    };
    let mut steps =
        vec![format!("{work} {}", Vec::from_iter(list("reads").iter().map(source)).join(" and "))];
    steps.extend((plan["sorts"] == true).then(|| "sorts all matches".to_owned()));
    steps.extend(list("lookups").iter().map(|it| format!("looks up {}", text(it))));
    output::visible(&format!(
        "plan: {}; used {} of the scan budget",
        steps.join(", "),
        plan["scanned"]
    ))
}
