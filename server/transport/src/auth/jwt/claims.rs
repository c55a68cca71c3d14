//! Converts the claims of a verified token to a principal with its groups. A token is rejected if a required claim
//! cannot be read completely.

use std::sync::Arc;

use callboard_types::{
    Millis,
    access::{Claim, Claims, Principal},
    actor_id::check_field,
    limits,
};
use serde_json::{Map, Value};

use super::LEEWAY_S;

/// The prefix of a principal's name.
const JWT: &str = "jwt:";
/// The prefix of a group's name.
pub(crate) const GROUP: &str = "group:";
/// Claims whose string value is a space-separated list (RFC 8693, section 4.2).
const SPACE_SEPARATED: [&str; 2] = ["scope", "scp"];

/// The trusted issuer, and the claims that identify a caller in its tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Issuer {
    /// The required `iss`.
    pub name: String,
    /// The audience that `aud` must contain.
    pub audience: String,
    /// A further audience, whose tokens are valid only at the MCP endpoint. Empty if there is none.
    pub mcp_audience: String,
    /// The claim with the caller's name.
    pub subject: String,
    /// The claim with the caller's groups.
    pub groups: String,
}

impl Issuer {
    /// Returns the principal that the claims describe, or the reason for rejecting them.
    pub(super) fn principal(
        &self,
        token: &Map<String, Value>,
        is_for_mcp: bool,
    ) -> Result<Principal, String> {
        self.check_issuer(token)?;
        self.check_audience(token, is_for_mcp)?;
        self.check_groups_included(token)?;
        let claims = convert(token);
        let seconds = token.get("exp").and_then(Value::as_f64).unwrap_or_default();
        #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
        let expires_at = Millis(((seconds + f64::from(LEEWAY_S)) * 1_000.0) as i64);
        Ok(Principal {
            name: format!("{JWT}{}", self.subject_in(&claims)?),
            groups: self.groups_in(&claims)?.iter().map(|name| format!("{GROUP}{name}")).collect(),
            claims: Arc::new(claims),
            expires_at,
            ..Principal::default()
        })
    }

    fn check_issuer(&self, token: &Map<String, Value>) -> Result<(), String> {
        match token.get("iss").unwrap_or(&Value::Null) {
            issuer if *issuer == *self.name => Ok(()),
            issuer => Err(format!(
                "the token's issuer is {issuer}, but access.jwt_issuer is {:?}; they must be equal",
                self.name
            )),
        }
    }

    fn check_audience(&self, token: &Map<String, Value>, is_for_mcp: bool) -> Result<(), String> {
        // Access tokens of Amazon Cognito have no audience, and name the application in `client_id`.
        let is_cognito = token.get("token_use").is_some_and(|purpose| purpose == "access");
        let client = || token.get("client_id").filter(|_| is_cognito);
        let audience = token.get("aud").or_else(client).unwrap_or(&Value::Null);
        let audiences = audience.as_array().map_or(std::slice::from_ref(audience), Vec::as_slice);
        if audiences.iter().any(|one| *one == *self.audience) {
            return Ok(());
        }
        let has_mcp = !self.mcp_audience.is_empty();
        let names_mcp = has_mcp && audiences.iter().any(|one| *one == *self.mcp_audience);
        let expected = format!("access.jwt_audience is {:?}", self.audience);
        let problem = match (names_mcp, is_for_mcp) {
            (true, true) => return Ok(()),
            (true, false) => "such tokens are valid only at the MCP endpoint".to_owned(),
            (false, true) if has_mcp => {
                format!("{expected}, and that of MCP is {:?}", self.mcp_audience)
            }
            (false, _) => expected,
        };
        Err(format!("the token's audience is {audience}, but {problem}"))
    }

    /// Rejects a token whose groups were omitted. Entra ID replaces a long list of groups with a marker, and rules that
    /// deny a group could not be applied to such a token.
    fn check_groups_included(&self, token: &Map<String, Value>) -> Result<(), String> {
        let name = self.groups.as_str();
        let outer = name.split('.').next().unwrap_or(name);
        let omitted = token.get("_claim_names");
        let is_omitted = omitted.is_some_and(|all| all.get(name).or(all.get(outer)).is_some())
            || name == "groups"
                && token.get("hasgroups").is_some_and(|it| it == true || it == "true");
        if !is_omitted {
            return Ok(());
        }
        Err(format!(
            "the token's issuer omitted the claim {name:?} because the user has too many groups. The access rules \
             cannot be checked without the groups. Configure the issuer to send only the groups assigned to the \
             application, or use app roles with access.jwt_groups = \"roles\""
        ))
    }

    fn subject_in<'a>(&self, claims: &'a Claims) -> Result<&'a str, String> {
        let subject = match claims.get(&self.subject) {
            Some(Claim::Text(subject)) if !subject.is_empty() => subject,
            _ => {
                return Err(format!(
                    "the token's claim {:?} is missing, empty or not a string; set access.jwt_subject to the claim \
                     that identifies a caller",
                    self.subject
                ));
            }
        };
        check_field("the token's subject", subject, limits::PRINCIPAL_BYTES_MAX - JWT.len())
            .map_err(|error| error.message)?;
        Ok(subject)
    }

    fn groups_in<'a>(&self, claims: &'a Claims) -> Result<Vec<&'a str>, String> {
        let name = self.groups.as_str();
        let mut groups: Vec<&str> = match claims.get(name) {
            None => Vec::new(),
            Some(Claim::Text(list)) if SPACE_SEPARATED.contains(&name) => list.split(' ').collect(),
            // AD FS sends a plain string for a user with one group. Do not split it, because group names may contain
            // spaces.
            Some(Claim::Text(group)) => vec![group],
            Some(Claim::Texts(groups)) => groups.iter().map(String::as_str).collect(),
            Some(Claim::Integers(_) | Claim::Object(_) | Claim::Other) => {
                return Err(format!(
                    "the token's claim {name:?} is neither a string nor an array of strings, so the caller's groups \
                     cannot be read; check access.jwt_groups"
                ));
            }
        };
        groups.retain(|group| !group.is_empty());
        if groups.len() > limits::GROUPS_MAX {
            let count = groups.len();
            let limit = limits::GROUPS_MAX;
            return Err(format!("the token has {count} groups, over the limit of {limit}"));
        }
        Ok(groups)
    }
}

/// Converts JSON claims. A null claim is treated as absent.
pub(crate) fn convert(object: &Map<String, Value>) -> Claims {
    let present = object.iter().filter(|(_, value)| !value.is_null());
    Claims(present.map(|(name, value)| (name.clone(), claim(value))).collect())
}

fn claim(value: &Value) -> Claim {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let integer = |value: &Value| (value.is_i64() || value.is_u64()).then(|| value.to_string());
    let items = match value {
        Value::String(text) => return Claim::Text(text.clone()),
        Value::Object(inner) => return Claim::Object(convert(inner)),
        Value::Array(items) => items.as_slice(),
        other => std::slice::from_ref(other),
    };
    let texts = items.iter().map(text).collect::<Option<_>>().map(Claim::Texts);
    let integers = || items.iter().map(integer).collect::<Option<_>>().map(Claim::Integers);
    texts.or_else(integers).unwrap_or(Claim::Other)
}
