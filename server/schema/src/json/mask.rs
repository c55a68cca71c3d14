//! Converts the paths of a `FieldMask` to and from JSON.
//!
//! ProtoJSON writes paths in lowerCamelCase, which loses information for names such as `address_line_1`. Such a name is
//! written with its proto spelling, and both spellings are accepted. Text in backticks is a map key (AIP-161) and is
//! never changed.

use std::collections::BTreeSet;

use prost_reflect::MessageDescriptor;

use super::Error;

/// Reads a mask. `owner` is the message that has the mask as a field.
pub(super) fn read(text: &str, owner: Option<&MessageDescriptor>) -> Vec<String> {
    // A mask usually selects fields of a sibling message, as `update_mask` does.
    let siblings = owner.into_iter().flat_map(MessageDescriptor::fields);
    let siblings = siblings.filter_map(|field| field.kind().as_message().cloned());
    let targets: Vec<_> = siblings.chain(owner.cloned()).collect();
    let paths = split(text, ',').map(str::trim).filter(|path| !path.is_empty());
    paths.map(|path| read_path(path, &targets)).collect()
}

/// Converts one path to proto names. The standard snake_case conversion is tried first. If its result is not a field of
/// `targets`, the path is looked up as written, and a unique match is used. Otherwise the standard result is returned.
fn read_path(path: &str, targets: &[MessageDescriptor]) -> String {
    let standard = split(path, '.').map(snake_case).collect::<Vec<_>>().join(".");
    let resolve = |path: &str| -> BTreeSet<String> {
        targets.iter().filter_map(|target| proto_names(target, path)).collect()
    };
    if resolve(&standard).contains(&standard) {
        return standard;
    }
    let mut candidates = resolve(path);
    candidates.pop_first().filter(|_| candidates.is_empty()).unwrap_or(standard)
}

/// Returns the path with the proto's field names, or `None` if it does not lead to a field of the message.
fn proto_names(message: &MessageDescriptor, path: &str) -> Option<String> {
    let mut parent = Some(message.clone());
    let mut names = Vec::new();
    for name in split(path, '.') {
        let message = parent?;
        let field =
            message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name))?;
        parent = field.kind().as_message().cloned();
        names.push(field.name().to_owned());
    }
    Some(names.join("."))
}

/// Writes a mask.
pub(super) fn write(paths: &[String]) -> Result<String, Error> {
    let written = paths.iter().map(|path| {
        if split(path, ',').count() > 1 {
            return Err(Error::new(format!("the field mask path {path:?} contains a comma")));
        }
        let names = split(path, '.').map(|name| match camel_case(name) {
            camel if snake_case(&camel) == name => camel,
            _ => name.to_owned(),
        });
        Ok(names.collect::<Vec<_>>().join("."))
    });
    Ok(written.collect::<Result<Vec<_>, _>>()?.join(","))
}

/// Splits at each separator outside backticks. If the backticks are unbalanced, they are treated as ordinary
/// characters.
fn split(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let is_balanced = text.matches('`').count().is_multiple_of(2);
    let mut is_quoted = false;
    text.split(move |character| {
        is_quoted ^= is_balanced && character == '`';
        character == separator && !is_quoted
    })
}

/// Converts a name to snake_case. A name that contains an underscore is assumed to have the proto's spelling already.
fn snake_case(name: &str) -> String {
    if name.contains(['_', '`']) {
        return name.to_owned();
    }
    let mut snake = String::with_capacity(name.len());
    for character in name.chars() {
        if character.is_ascii_uppercase() {
            snake.push('_');
        }
        snake.push(character.to_ascii_lowercase());
    }
    snake
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for mut characters in words.map(str::chars) {
        camel.extend(characters.next().map(|first| first.to_ascii_uppercase()));
        camel.extend(characters);
    }
    camel
}
