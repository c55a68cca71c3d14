//! Quotes text that users paste into a shell.

/// Quotes text as a single word for a POSIX shell.
pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Formats a name as a single shell word, with quotes only if they are needed.
pub(crate) fn word(text: &str) -> String {
    let text = &*crate::name::encode(text);
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:/@".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) { text.to_owned() } else { quoted(text) }
}
