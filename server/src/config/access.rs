//! The `access` settings, which control the authentication of callers and hosts.

use std::path::PathBuf;

use callboard_transport::{auth::api_key::unquoted, peer::SECRET_BYTES_MIN};
use serde::{Deserialize, Serialize};

use super::{Error, Secret, secret};

/// Authentication settings. API keys and access rules are stored in the cluster metadata instead; manage them with
/// `callboard keys` and `callboard access`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AccessConfig {
    /// Whether callers and hosts must authenticate. If true, they can perform only the operations that access rules
    /// allow. Use the same value on every node.
    pub required: bool,
    /// An authentication key with all permissions, for creating the first API keys and access rules. It must be at
    /// least 16 bytes long. Printed settings show "redacted" in place of the value.
    pub admin_key: Secret,
    /// A file that contains the admin key, as an alternative to `admin_key`. Surrounding white space is ignored. The
    /// file must not be world-readable.
    pub admin_key_file: PathBuf,
    /// The issuer (`iss` claim) whose JSON Web Tokens are accepted. If empty, no tokens are accepted.
    pub jwt_issuer: String,
    /// The audience that a token's `aud` claim must contain.
    pub jwt_audience: String,
    /// The URL or file of the issuer's public keys (JWKS). If empty, the node finds them with OpenID Connect discovery.
    pub jwt_keys: String,
    /// A PEM file with the CAs for verifying the issuer's TLS certificate. If empty, the operating system's CAs are
    /// used.
    pub jwt_ca: PathBuf,
    /// The claim that identifies a caller, such as `oid` or `upn`. If empty, `sub` is used. Choose a claim that users
    /// cannot set themselves, or they could impersonate each other.
    pub jwt_subject: String,
    /// The claim that lists a caller's groups, as a name or as a path such as `realm_access.roles`. If empty, `groups`
    /// is used.
    pub jwt_groups: String,
}

impl AccessConfig {
    pub(super) fn check(&self) -> Result<(), Error> {
        let key = self.read_admin_key()?;
        if key.as_ref().is_some_and(|key| !key.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(Error::Invalid(
                "access.admin_key contains spaces, line breaks or non-ASCII characters, which cannot be sent \
                     in a header; generate a key with `openssl rand -hex 32`"
                    .into(),
            ));
        }
        let has_key = key.is_some();
        if !self.required && (has_key || !self.jwt_issuer.is_empty()) {
            return Err(Error::Invalid(
                "access.admin_key and access.jwt_issuer have no effect while access.required is false, which gives \
                 everyone full access; set access.required to true, or remove these settings"
                    .into(),
            ));
        }
        if self.jwt_issuer.is_empty() != self.jwt_audience.is_empty() {
            return Err(Error::Invalid(
                "access.jwt_issuer and access.jwt_audience must be set together; without an audience, tokens \
                     issued for other services would be accepted"
                    .into(),
            ));
        }
        Ok(())
    }

    /// Reads the admin key from its setting or file. Returns `None` if neither is set.
    ///
    /// # Errors
    /// Fails if the key is too short, or if the file is unreadable or world-readable.
    pub fn read_admin_key(&self) -> Result<Option<String>, Error> {
        let inline = &self.admin_key;
        let file = &self.admin_key_file;
        let key = secret::read("access.admin_key", inline, file, SECRET_BYTES_MIN)?;
        Ok(key.map(|key| unquoted(&key).to_owned()))
    }
}
