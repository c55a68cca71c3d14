//! Finds settings of a source that are valid alone, but would drop, reject or misroute every event.
//!
//! Only `apply` uses these checks, so adding one cannot stop a stored source.

use std::time::Duration;

use callboard_connect_api::{Logs, Position};

use super::Definition;
use crate::routing::{Condition, Format, KEY_BYTES_MAX, KeyFormat, Selector, SourceSettings};

pub(super) fn check(
    name: &str,
    definition: &Definition,
    logs: Option<&Logs>,
) -> Result<(), String> {
    let settings = &definition.settings;
    let subjects = subjects(definition, logs);
    for selector in settings.selectors() {
        check_selector(selector, settings, &subjects)
            .map_err(|cause| format!("{selector} {cause}"))?;
    }
    check_key(settings)?;
    check_filter(&settings.filter, &subjects).map_err(|cause| format!("filter: {cause}"))?;
    let has_one_subject = matches!(definition.broker, "sqs" | "pubsub" | "webhook")
        || subjects.iter().any(|it| !it.contains(['*', '>']));
    let uses_avro = settings.format == Format::Avro || settings.key_format == KeyFormat::Avro;
    let mistakes = [
        (
            has_one_subject
                && matches!(settings.id, Some(Selector::Subject | Selector::SubjectToken(_))),
            "id cannot come from the subject, which many events share; they would be dropped as duplicates",
        ),
        (
            settings.deduplication.is_some_and(|it| it.window.0 < Duration::from_secs(1)),
            "deduplication.window must be at least 1s",
        ),
        (
            settings.skip_tombstones && settings.deliver_tombstones,
            "specify only one of `skip_tombstones` and `deliver_tombstones`",
        ),
        (
            uses_avro && settings.schema_registry.is_none(),
            "Avro needs a `schema_registry` section with its `url`",
        ),
        (
            matches!(settings.start, Some(Position::Group(_))) && definition.broker != "kafka",
            "start: only Kafka has consumer groups",
        ),
        (
            settings.renamed_from.as_deref() == Some(name),
            "renamed_from must be the source's former name",
        ),
    ];
    mistakes.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, text)| Err(text.into()))
}

/// Returns the patterns of which each event's subject matches one, or none if any subject is possible.
fn subjects<'a>(definition: &'a Definition, logs: Option<&'a Logs>) -> Vec<&'a str> {
    match definition.broker {
        "kafka" => logs.iter().flat_map(|it| it.0.values()).map(String::as_str).collect(),
        "jetstream" | "nats" => definition.section["subject"].as_str().into_iter().collect(),
        _ => Vec::new(),
    }
}

fn check_filter(filter: &[Condition], subjects: &[&str]) -> Result<(), String> {
    if let Some(condition) = filter.iter().find(|it| it.contradicts(filter)) {
        return Err(format!(
            "no event can meet the conditions on {}; all conditions must hold, so list alternatives in one, as in \
             equals: [a, b]",
            condition.selector
        ));
    }
    if filter.iter().any(Condition::has_wildcard) {
        return Err("a condition has no wildcards; use `prefix` or `subject_token`".into());
    }
    let is_excluded = |subject: &&str| filter.iter().any(|it| it.excludes_subject(subject));
    if !subjects.is_empty() && subjects.iter().all(is_excluded) {
        return Err(format!("no event of {} can meet the conditions", subjects.join(" or ")));
    }
    Ok(())
}

/// The error completes a sentence about the selector.
fn check_selector(
    selector: &Selector,
    settings: &SourceSettings,
    subjects: &[&str],
) -> Result<(), String> {
    match (selector, settings.format) {
        (Selector::Field(_), Format::Text | Format::Bytes) => {
            Err("cannot be read, because a payload of the format text or bytes has no fields; change `format`, or use a header".into())
        }
        (Selector::Field(_), Format::Protobuf) if settings.channel.is_some() => {
            Err("cannot be read, because a channel does not declare a protobuf message".into())
        }
        (Selector::Field(path), Format::Form) if path.len() > 2 || path.get(1).is_some_and(|it| it.parse::<usize>().is_err()) => {
            Err("does not exist, because a form has no nested fields; for JSON in the field payload, remove `format`".into())
        }
        (Selector::Field(path) | Selector::KeyField(path), _) if path.iter().skip(1).any(|it| it == "*") => {
            Err("has a wildcard, but must be a single value; name one item, as in items.0.id".into())
        }
        (Selector::KeyField(_), _) if matches!(settings.key_format, KeyFormat::Integer | KeyFormat::Hex) => {
            Err("cannot be read from a binary key; remove `key_format`".into())
        }
        (Selector::SubjectToken(number), _) => {
            let is_short = |subject: &&str| !subject.ends_with('>') && subject.split('.').count() < number.get();
            if !subjects.is_empty() && subjects.iter().all(is_short) {
                return Err(format!("does not exist in {}; tokens are counted from 1", subjects.join(" or ")));
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn check_key(settings: &SourceSettings) -> Result<(), String> {
    let selectors = &settings.key.0;
    for (index, selector) in selectors.iter().enumerate() {
        let is_text = match selector {
            Selector::Constant(_) | Selector::Subject | Selector::SubjectToken(_) => true,
            Selector::Field(_) => !matches!(settings.format, Format::Auto | Format::Protobuf),
            Selector::MessageKey | Selector::KeyField(_) | Selector::Header(_) => false,
        };
        if is_text && settings.key_format == KeyFormat::Integer {
            return Err(format!(
                "key: {selector} is text, but `key_format: integer` reads binary numbers; remove it"
            ));
        }
        let Selector::Constant(text) = selector else { continue };
        if text.len() > KEY_BYTES_MAX || text.contains('\0') {
            return Err(format!(
                "key: the constant must have at most {KEY_BYTES_MAX} bytes, and no NUL character"
            ));
        }
        if index + 1 < selectors.len() {
            return Err(
                "key: a constant always has a value, so it must be the last alternative".into()
            );
        }
    }
    Ok(())
}
