//! The `mcp` settings, which control the endpoint for the Model Context Protocol.

use callboard_api::{McpSettings, ProtectedResource};
use serde::{Deserialize, Serialize};

use super::{AccessConfig, Error};

/// Settings of the MCP endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct McpConfig {
    /// Whether the gateway serves `/mcp`.
    pub enabled: bool,
    /// The URL at which clients reach the endpoint, such as `https://shop.example/mcp`. If it is set, the node publishes
    /// OAuth resource metadata, through which clients find `access.jwt_issuer` and sign their users in.
    pub url: String,
    /// The audience of the tokens that are valid only at the endpoint. If empty, `url` is used.
    pub audience: String,
    /// The OAuth scopes that clients request.
    pub scopes: Vec<String>,
}

impl McpConfig {
    /// Returns the audience that only the endpoint accepts, or an empty text.
    pub(crate) fn accepted_audience(&self) -> &str {
        if self.audience.is_empty() { &self.url } else { &self.audience }
    }

    /// Returns the endpoint's settings if it is enabled.
    pub(crate) fn settings(&self, access: &AccessConfig) -> Result<Option<McpSettings>, Error> {
        if !self.enabled {
            return Ok(None);
        }
        if access.jwt_issuer.is_empty() && !self.accepted_audience().is_empty() {
            let text = "mcp.url and mcp.audience have no effect without access.jwt_issuer; set it, or remove them";
            return Err(Error::Invalid(text.into()));
        }
        let resource = (!self.url.is_empty())
            .then(|| ProtectedResource::new(&self.url, &access.jwt_issuer, &self.scopes));
        Ok(Some(McpSettings { resource: resource.transpose().map_err(Error::Invalid)? }))
    }
}
