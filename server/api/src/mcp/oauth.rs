//! Tells MCP clients where their users sign in (RFC 9728). The node itself issues no tokens.

use bytes::Bytes;
use callboard_data_plane::transcode::JSON;
use http::{
    HeaderMap, HeaderValue, Response, Uri,
    header::{AUTHORIZATION, WWW_AUTHENTICATE},
};
use serde_json::json;
use tonic::body::Body;

use crate::rest::response::buffered;

const WELL_KNOWN: &str = "/.well-known/oauth-protected-resource";

/// The OAuth metadata of the MCP endpoint.
#[derive(Debug)]
pub struct ProtectedResource {
    /// The path of the endpoint's public URL, without a final slash.
    path: String,
    metadata: Bytes,
    /// The parameters of the header `WWW-Authenticate`.
    challenge: String,
}

impl ProtectedResource {
    /// Describes the endpoint at a public URL.
    ///
    /// # Errors
    /// Returns a message that names the invalid setting.
    pub fn new(url: &str, issuer: &str, scopes: &[String]) -> Result<Self, String> {
        let is_token = |text: &str| {
            !text.is_empty()
                && text.bytes().all(|it| it.is_ascii_graphic() && !b"\"\\".contains(&it))
        };
        let uri = url.parse::<Uri>().ok().filter(|_| is_token(url) && !url.contains(['?', '#']));
        let parts =
            uri.as_ref().and_then(|it| Some((it.scheme_str()?, it.authority()?, it.path())));
        let Some((scheme @ ("http" | "https"), authority, path)) = parts else {
            return Err(format!(
                "mcp.url must be a URL such as https://shop.example/mcp, without a query, not {url:?}"
            ));
        };
        let scopes = Vec::from_iter(scopes.iter().flat_map(|it| it.split_whitespace()));
        if let Some(scope) = scopes.iter().find(|scope| !is_token(scope)) {
            return Err(format!("mcp.scopes has the invalid scope {scope:?}"));
        }
        let path = path.trim_end_matches('/').to_owned();
        let mut challenge =
            format!(r#"resource_metadata="{scheme}://{authority}{WELL_KNOWN}{path}""#);
        let mut metadata = json!({"resource": url, "authorization_servers": [issuer], "bearer_methods_supported": ["header"]});
        if !scopes.is_empty() {
            challenge = format!(r#"{challenge}, scope="{}""#, scopes.join(" "));
            metadata["scopes_supported"] = scopes.into();
        }
        Ok(Self { path, metadata: metadata.to_string().into(), challenge })
    }

    pub(super) fn is_metadata_path(&self, path: &str) -> bool {
        let suffix = path.strip_prefix(WELL_KNOWN).map(|it| it.trim_end_matches('/'));
        suffix.is_some_and(|it| it.is_empty() || it == self.path)
    }

    pub(super) fn metadata(&self) -> Response<Body> {
        buffered(JSON, HeaderMap::new(), self.metadata.clone())
    }
}

/// Adds the challenge of a response with status 401.
pub(super) fn challenge(
    resource: Option<&ProtectedResource>,
    request: &HeaderMap,
    response: &mut HeaderMap,
) {
    let error = request.contains_key(AUTHORIZATION).then_some(r#"error="invalid_token""#);
    let parameters =
        Vec::from_iter(error.into_iter().chain(resource.map(|it| it.challenge.as_str())));
    let value = format!("Bearer {}", parameters.join(", "));
    response.extend(HeaderValue::try_from(value.trim_end()).ok().map(|it| (WWW_AUTHENTICATE, it)));
}
