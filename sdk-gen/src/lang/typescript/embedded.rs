//! Extracts two things that the generated code needs from a file's descriptor: its base64 encoding, and the names of
//! the numeric fields that JavaScript represents as strings.

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, field_options::JsType,
};

use crate::model::File;

/// Returns the descriptor in the form that `fileDesc` expects: base64 without padding. The runtime adds the imports
/// itself.
pub(super) fn embedded(file: &File) -> String {
    base64(&file.descriptor)
}

fn base64(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for chunk in bytes.chunks(3) {
        let word = chunk
            .iter()
            .enumerate()
            .fold(0_u32, |word, (index, byte)| word | u32::from(*byte) << (16 - 8 * index));
        for digit in 0..=chunk.len() {
            text.push(char::from(ALPHABET[(word >> (18 - 6 * digit) & 63) as usize]));
        }
    }
    text
}

/// Returns the full names of fields and extensions with `jstype = JS_STRING`, which the runtime represents as strings.
pub(super) fn long_strings(file: &File) -> BTreeSet<String> {
    fn add(scope: &str, fields: &[FieldDescriptorProto], found: &mut BTreeSet<String>) {
        for field in fields {
            let options = field.options.as_ref();
            if options.is_some_and(|options| options.jstype() == JsType::JsString) {
                found.insert(join(scope, field.name()));
            }
        }
    }
    fn visit(scope: &str, message: &DescriptorProto, found: &mut BTreeSet<String>) {
        let full_name = join(scope, message.name());
        add(&full_name, &message.field, found);
        add(&full_name, &message.extension, found);
        for nested in &message.nested_type {
            visit(&full_name, nested, found);
        }
    }
    let mut names = BTreeSet::new();
    // This process encoded the descriptor, so it always decodes. A failure would only cause `jstype` to be ignored.
    if let Ok(descriptor) = FileDescriptorProto::decode(file.descriptor.as_slice()) {
        add(&file.package, &descriptor.extension, &mut names);
        for message in &descriptor.message_type {
            visit(&file.package, message, &mut names);
        }
    }
    names
}

fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

#[cfg(test)]
mod tests {
    use super::base64;

    #[test]
    fn base64_has_no_padding() {
        for (bytes, text) in
            [("", ""), ("f", "Zg"), ("fo", "Zm8"), ("foo", "Zm9v"), ("foob", "Zm9vYg")]
        {
            assert_eq!(base64(bytes.as_bytes()), text);
        }
    }
}
