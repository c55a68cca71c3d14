//! The names and paths that prost gives to packages, messages and fields.

use crate::model::Model;

/// The keywords that can be raw identifiers.
const KEYWORDS: &str = "abstract as async await become box break const continue do dyn else enum false final fn for gen \
    if impl in let loop macro match mod move mut override priv pub ref return static struct trait true try type typeof \
    unsafe unsized use virtual where while yield";

/// Splits a name into lower-case words. Unlike in [`crate::names::words`], a digit has the case of the letter before it.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut previous: Option<char> = None;
    for (index, letter) in name.char_indices() {
        let next_is_lower = name[index..].chars().nth(1).is_some_and(char::is_lowercase);
        if letter.is_uppercase() && previous.is_some_and(|it| it.is_lowercase() || next_is_lower) {
            spaced.push('_');
        }
        spaced.push(letter.to_ascii_lowercase());
        if !letter.is_ascii_digit() {
            previous = Some(letter).filter(|letter| *letter != '_');
        }
    }
    spaced.split('_').filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn escape(name: String) -> String {
    match name.as_str() {
        "super" | "self" | "Self" | "extern" | "crate" => name + "_",
        _ if KEYWORDS.split(' ').any(|keyword| keyword == name) => format!("r#{name}"),
        _ if name.starts_with(char::is_numeric) => format!("_{name}"),
        _ => name,
    }
}

pub(super) fn snake(name: &str) -> String {
    escape(words(name).join("_"))
}

pub(super) fn screaming(name: &str) -> String {
    escape(words(name).join("_").to_uppercase())
}

pub(super) fn pascal(name: &str) -> String {
    escape(words(name).iter().map(|word| word[..1].to_uppercase() + &word[1..]).collect())
}

/// Returns the names of a service's actor trait and reference.
pub(super) fn service_names(service: &str) -> [String; 2] {
    ["actor", "ref"].map(|suffix| pascal(&format!("{service}_{suffix}")))
}

/// Returns the path of a message, as seen from the module of `package`.
pub(super) fn message_path(model: &Model, package: &str, message: &str) -> String {
    let mut modules: Vec<_> = message.split('.').collect();
    let name = pascal(modules.pop().unwrap_or_default());
    let (root, skipped) = if let Some(name) = message.strip_prefix("google.protobuf.") {
        if let Some(native) = native_type(name) {
            return native.to_owned();
        }
        ("::prost_types::".to_owned(), 2)
    } else if model.file_of(message).is_some_and(|file| file.is_callboard()) {
        ("::callboard::proto::".to_owned(), 0)
    } else {
        let segments = package.split_terminator('.');
        let shared = segments.clone().zip(&modules).take_while(|(a, b)| a == *b).count();
        ("super::".repeat(segments.count() - shared), shared)
    };
    modules[skipped..].iter().fold(root, |path, module| path + &snake(module) + "::") + &name
}

/// Returns the Rust type that prost uses instead of a well-known wrapper message.
fn native_type(name: &str) -> Option<&'static str> {
    Some(match name {
        "Empty" => "()",
        "BoolValue" => "bool",
        "Int32Value" => "i32",
        "Int64Value" => "i64",
        "UInt32Value" => "u32",
        "UInt64Value" => "u64",
        "FloatValue" => "f32",
        "DoubleValue" => "f64",
        "StringValue" => "::std::string::String",
        "BytesValue" => "::std::vec::Vec<u8>",
        _ => return None,
    })
}
