//! Fields that a JSON state lacks: maps that a new version has added, and omitted fields that come back with a value.

use crate::{Error, Result, codec::codec_error, tree::Tree};

/// The most maps that are added to one state. Each needs another attempt to decode the state.
const ADDED_MAPS_MAX: usize = 64;

/// Decodes a state that has failed with `error`, and reads the missing maps as empty.
///
/// Serde names a missing field but not its type, so this function tries whether an empty object fits.
pub(super) fn read_with_empty_maps<S>(
    data: &[u8],
    error: Error,
    read: impl Fn(&[u8]) -> Result<S>,
) -> Result<S> {
    if missing_field(&error).is_none() {
        return Err(error);
    }
    let mut state = Tree::parse(data)?;
    let mut last = error;
    for _ in 0..=ADDED_MAPS_MAX {
        let text = state.to_string();
        let error = match read(text.as_bytes()) {
            Ok(state) => return Ok(state),
            Err(error) => error,
        };
        let Some((name, end)) = missing_field(&error) else { break };
        let object = text.get(..end).and_then(last_object);
        let added = object.is_some_and(|(depth, like)| add_map(&mut state, depth, &like, name));
        last = error;
        if !added {
            break;
        }
    }
    Err(codec_error(format!(
        "{}; put #[serde(default)] on the struct if the field is new, or else convert it in a migration",
        last.message()
    )))
}

/// Returns the name of the missing field, and the column at which its object ends.
fn missing_field(error: &Error) -> Option<(&str, usize)> {
    let (name, position) = error.message().rsplit_once("missing field `")?.1.rsplit_once('`')?;
    Some((name, position.rsplit(' ').next()?.parse().unwrap_or_default()))
}

/// Returns the object at the end of the start of a document, and its depth.
fn last_object(text: &str) -> Option<(usize, Tree)> {
    let mut open = Vec::new();
    let mut start = None;
    let mut is_quoted = false;
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_quoted = !is_quoted,
            b'{' | b'[' if !is_quoted => open.push(at),
            b'}' | b']' if !is_quoted => start = open.pop(),
            _ => {}
        }
    }
    Some((open.len(), Tree::parse(&text.as_bytes()[start?..]).ok()?))
}

/// Adds the map to all objects at this depth that have the same fields as `like`, such as the elements of a list.
fn add_map(value: &mut Tree, depth: usize, like: &Tree, name: &str) -> bool {
    let add = |added, inner: &mut Tree| add_map(inner, depth - 1, like, name) | added;
    match value {
        Tree::Object(fields) if depth == 0 => {
            let fits = !fields.contains_key(name) && fields.keys().eq(like.fields().map(|it| it.0));
            if fits {
                fields.insert(name.to_owned(), Tree::Object(Default::default()));
            }
            fits
        }
        Tree::Object(fields) => fields.values_mut().fold(false, add),
        Tree::Array(items) if depth > 0 => items.iter_mut().fold(false, add),
        _ => false,
    }
}
