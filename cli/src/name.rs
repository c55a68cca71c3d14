//! Encodes names for `-o name` output and decodes them in command-line arguments.
//!
//! A name with a control character cannot be printed verbatim, so it is percent-encoded and prefixed with `%`:
//! `%Box/a%0Ab`. This form passes through a shell unchanged, and backslashes and percent signs in all other names keep
//! their meaning.

use std::{borrow::Cow, ffi::OsString};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::output::escape::is_hidden;

/// The maximum number of decoding rounds in `needs_encoding`. A decoded name can itself look encoded, so that function
/// decodes repeatedly. Each round removes one leading `%`.
const ROUNDS_MAX: usize = 256;

/// Returns the name in a form that is safe to print.
pub(crate) fn encode(name: &str) -> Cow<'_, str> {
    if needs_encoding(name) { encoded(name).into() } else { name.into() }
}

/// Decodes a command-line argument that is an encoded name. Returns any other argument unchanged.
pub(crate) fn decode(argument: OsString) -> OsString {
    let name = argument.to_str().and_then(decoded).filter(|name| needs_encoding(name));
    name.map_or(argument, Into::into)
}

/// Returns true if the name has a hidden character, such as a control character. Also returns true for a name that
/// looks encoded already, such as `%Box/a%0Ab`. If that name were printed unchanged, a later command would decode it by
/// mistake.
fn needs_encoding(name: &str) -> bool {
    let meanings = std::iter::successors(Some(name.to_owned()), |name| decoded(name));
    meanings.take(ROUNDS_MAX).any(|name| name.contains(is_hidden))
}

fn encoded(name: &str) -> String {
    let mut text = String::from('%');
    for character in name.chars() {
        match is_hidden(character) || character == '%' {
            true => {
                text.extend(utf8_percent_encode(
                    character.encode_utf8(&mut [0; 4]),
                    NON_ALPHANUMERIC,
                ));
            }
            false => text.push(character),
        }
    }
    text
}

/// Reverses [`encoded`]. Returns `None` unless `text` is exactly what that function would produce.
fn decoded(text: &str) -> Option<String> {
    let name = percent_decode_str(text.strip_prefix('%')?).decode_utf8().ok()?;
    (encoded(&name) == text).then(|| name.into_owned())
}
