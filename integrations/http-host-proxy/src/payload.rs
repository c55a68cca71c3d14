//! Reads the content types of payloads.

use callboard_proto::types::v1::Payload;

pub(crate) const JSON: &str = "application/json";
pub(crate) const PROTOBUF: &str = "application/protobuf";

/// Returns true if the payload has this media type, with any parameters.
pub(crate) fn is(payload: &Payload, media_type: &str) -> bool {
    let actual = payload.content_type.split(';').next().unwrap_or_default();
    actual.trim().eq_ignore_ascii_case(media_type)
}

/// Returns the version of a state, which is 0 if it has none.
pub(crate) fn state_version(state: &Payload) -> Result<u32, String> {
    let mut parameters = state.content_type.split(';').skip(1);
    let version = parameters.find_map(|parameter| parameter.trim().strip_prefix("version="));
    version.map_or(Ok(0), |text| text.parse().map_err(|_| format!("has the version {text:?}")))
}

pub(crate) fn json(text: String) -> Payload {
    Payload { content_type: JSON.to_owned(), type_url: String::new(), data: text.into() }
}
