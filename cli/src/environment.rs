//! Reads environment variables that are not flags.

/// Reads a variable as the SDKs do: without a byte-order mark, white space and quotes around it. Blank means unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?;
    let value = value.to_string_lossy();
    let text = value.trim_start_matches('\u{feff}').trim();
    let unquoted =
        ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    Some(unquoted.unwrap_or(text).trim().to_owned()).filter(|text| !text.is_empty())
}
