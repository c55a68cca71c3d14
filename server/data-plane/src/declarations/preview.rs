//! Describes what would change if a host's declarations took effect.

use callboard_proto::control::v1::DeployChange;
use callboard_types::{
    Millis,
    queries::{DeclaredQuery, Features, LogSettings, Source, TypeQueries},
};

use super::{Declarations, machine::projection::add_sources};

/// Returns the log settings that apply once only hosts with these declarations run.
pub(crate) fn log_settings(current: LogSettings, next: &Declarations) -> LogSettings {
    next.log.unwrap_or(LogSettings { internal: current.internal, ..LogSettings::default() })
}

/// Lists the changes, given that the new hosts replace all others.
pub(crate) fn changes(name: &str, current: &TypeQueries, next: &Declarations) -> Vec<DeployChange> {
    let mut changes = Vec::new();
    let mut add = |subject: &str, name: &str, effect: &str, before: &str, after: &str| {
        changes.push(DeployChange {
            subject: subject.to_owned(),
            name: name.to_owned(),
            effect: effect.to_owned(),
            before: before.to_owned(),
            after: after.to_owned(),
        });
    };
    for index in &next.indexes {
        if current.current_indexes().all(|known| known.layout != index.layout) {
            let replaced = current.current_indexes().filter(|it| it.name == index.name).last();
            add("index", &index.name, "build", replaced.map_or("", |it| &it.fields), &index.fields);
        }
    }
    for index in current.current_indexes().filter(|index| !next.has_index(index)) {
        add("index", &index.name, "remove", &index.fields, "");
    }
    for (name, query) in &next.queries {
        match current.queries.get(name) {
            None => add("query", name, "add", "", &query.sql),
            Some(known) if known == query => {}
            Some(known) if known.sql == query.sql => {
                add("query", name, "change", &with_options(known), &with_options(query));
            }
            Some(known) => add("query", name, "change", &known.sql, &query.sql),
        }
    }
    for (name, query) in current.queries.iter().filter(|it| !next.queries.contains_key(it.0)) {
        add("query", name, "remove", &query.sql, "");
    }
    let mut projection = current.projection.clone();
    projection.declared.clone_from(&next.sources);
    add_sources(&mut projection, Millis(0), &mut || 0);
    for feed in &projection.feeds[current.projection.feeds.len()..] {
        add("source", &feed.source.actor_type, "add", "", &describe_source(&feed.source));
    }
    if projection.sources_differ() {
        let before = projection.feeds.iter().map(|feed| describe_source(&feed.source));
        let before: Vec<String> = before.collect();
        let after: Vec<String> = next.sources.iter().map(describe_source).collect();
        add("projection", name, "rebuild", &before.join("; "), &after.join("; "));
    }
    let log = log_settings(current.log, next);
    if log != current.log {
        add("log", name, "change", &describe_log(current.log), &describe_log(log));
    }
    let [before, after] = [&current.features, &next.features].map(describe_call_history);
    if before != after {
        add("call history", name, "change", &before, &after);
    }
    let [before, after] = [&current.features, &next.features].map(tools_by_name);
    for (name, action) in after.iter().filter(|(name, _)| !before.contains_key(*name)) {
        add("tool", name, "add", "", action);
    }
    for (name, action) in before.iter().filter(|(name, _)| !after.contains_key(*name)) {
        add("tool", name, "remove", action, "");
    }
    changes
}

fn describe_call_history(features: &Features) -> String {
    features.call_history.filter(|it| it.is_recording).map_or_else(
        || "off".to_owned(),
        |it| {
            join_options([
                ("max_age_ms", it.max_age_ms.to_string()),
                ("payloads", unless_false(it.payloads)),
            ])
        },
    )
}

fn tools_by_name(features: &Features) -> std::collections::BTreeMap<&str, &str> {
    features.tools.iter().map(|(action, tool)| (tool.name.as_str(), action.as_str())).collect()
}

fn with_options(query: &DeclaredQuery) -> String {
    let DeclaredQuery { sql, input_type, output_type, rows_field, page_size } = query;
    let options = [
        ("request", input_type.clone()),
        ("reply", output_type.clone()),
        ("rows_field", rows_field.clone()),
        ("page_size", unless_zero(u64::from(*page_size))),
    ];
    format!("{sql} ({})", join_options(options))
}

fn describe_source(source: &Source) -> String {
    let list = |names: &std::collections::BTreeSet<String>| {
        Vec::from_iter(names.iter().map(String::as_str)).join(",")
    };
    let options = [
        ("action", source.action.clone()),
        ("key", source.key.clone()),
        ("fields", list(&source.fields)),
        ("source_actions", list(&source.source_actions)),
        ("state_only", unless_false(source.state_only)),
    ];
    format!("{} ({})", source.actor_type, join_options(options))
}

fn describe_log(log: LogSettings) -> String {
    if log == LogSettings::default() {
        return "no limit".to_owned();
    }
    join_options([
        ("max_entries", unless_zero(log.max_entries)),
        ("max_age_ms", unless_zero(log.max_age_ms)),
        ("internal", unless_false(log.internal)),
    ])
}

fn join_options(options: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let set = options.into_iter().filter(|(_, value)| !value.is_empty());
    Vec::from_iter(set.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

fn unless_zero(number: u64) -> String {
    if number == 0 { String::new() } else { number.to_string() }
}

fn unless_false(flag: bool) -> String {
    if flag { flag.to_string() } else { String::new() }
}
