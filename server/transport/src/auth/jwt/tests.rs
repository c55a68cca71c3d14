use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use callboard_types::{ErrorKind, Millis};
use ring::{
    rand::SystemRandom,
    signature::{Ed25519KeyPair, KeyPair},
};
use serde_json::json;

use super::*;
use crate::auth::api_key::hash_of;

/// An issuer with one key, and a verifier for its tokens.
struct Fixture {
    key: Ed25519KeyPair,
    tokens: JwtVerifier,
}

impl Fixture {
    fn new() -> Self {
        Self::with_groups("realm.roles")
    }

    fn with_groups(claim: &str) -> Self {
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).expect("a key");
        let key = Ed25519KeyPair::from_pkcs8(document.as_ref()).expect("a key");
        let issuer = Issuer {
            name: "https://id.example".into(),
            audience: "shop".into(),
            mcp_audience: String::new(),
            subject: "sub".into(),
            groups: claim.into(),
        };
        let fixture = Self { key, tokens: JwtVerifier::new(issuer) };
        assert_eq!(fixture.tokens.set_keys(&fixture.published("one")), Ok(1));
        fixture
    }

    /// Returns the issuer's key set: its public key, and a symmetric key that must be ignored.
    fn published(&self, id: &str) -> String {
        let x = BASE64.encode(self.key.public_key());
        let own = json!({"kty": "OKP", "crv": "Ed25519", "kid": id, "use": "sig", "x": x});
        json!({"keys": [own, {"kty": "oct", "kid": "shared", "k": x}]}).to_string()
    }

    fn signed(&self, header: &Value, claims: &Value) -> String {
        let parts = [header, claims].map(|part| BASE64.encode(part.to_string()));
        let message = parts.join(".");
        let signature = BASE64.encode(self.key.sign(message.as_bytes()));
        format!("{message}.{signature}")
    }

    fn read(&self, token: &str) -> Result<Arc<Principal>, ErrorKind> {
        self.tokens.read(token, hash_of(token), false).map_err(|error| {
            let tells = !token.is_empty() && error.message.contains(token);
            assert!(!tells, "a token is a secret: {error}");
            error.kind
        })
    }
}

fn header() -> Value {
    json!({"alg": "EdDSA", "kid": "one", "typ": "JWT"})
}

fn claims() -> Value {
    let now = Millis::now().0 / 1_000;
    json!({
        "iss": "https://id.example", "aud": ["shop", "other"], "sub": "alice", "exp": now + 300,
        "nbf": now - 5, "realm": {"roles": ["ops", "eu"]}
    })
}

#[test]
fn a_valid_token_gives_the_principal_and_its_groups() {
    let fixture = Fixture::new();
    let token = fixture.signed(&header(), &claims());
    for _ in 0..2 {
        let alice = fixture.read(&token).expect("the token is valid");
        assert_eq!(alice.name, "jwt:alice");
        assert_eq!(*alice.groups, ["group:ops", "group:eu"]);
        assert!(alice.expires_at > Millis::now().plus(290_000));
    }
    fixture.tokens.set_keys(&fixture.published("two")).expect("a set");
    assert_eq!(fixture.read(&token), Err(ErrorKind::Unauthenticated), "its key was removed");
}

#[test]
fn invalid_tokens_are_rejected() {
    let fixture = Fixture::new();
    let now = Millis::now().0 / 1_000;
    let with = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        fixture.signed(&header(), &claims)
    };
    let without = |name: &str| {
        let mut claims = claims();
        claims.as_object_mut().expect("an object").remove(name);
        fixture.signed(&header(), &claims)
    };
    let good = fixture.signed(&header(), &claims());
    let (message, signature) = good.rsplit_once('.').expect("three parts");
    let other = Fixture::new();
    let bad = [
        with("exp", json!(now - 31)),
        with("exp", json!("never")),
        with("nbf", json!(now + 60)),
        with("iss", json!("https://id.example.evil")),
        with("aud", json!("bank")),
        with("sub", json!("a\u{0}b")),
        with("sub", json!("")),
        without("exp"),
        without("iss"),
        without("aud"),
        without("sub"),
        other.signed(&header(), &claims()),
        format!("{message}."),
        format!("{message}x.{signature}"),
        fixture.signed(&json!({"alg": "none", "kid": "one"}), &claims()),
        fixture.signed(&json!({"alg": "HS256", "kid": "shared"}), &claims()),
        fixture.signed(&json!({"alg": "EdDSA", "kid": "../../etc/passwd"}), &claims()),
        "x".repeat(2 * limits::TOKEN_BYTES_MAX),
        String::new(),
        "a.b.c".into(),
    ];
    for token in bad {
        assert_eq!(fixture.read(&token), Err(ErrorKind::Unauthenticated), "{token:.120}");
    }
    assert!(fixture.read(&good).is_ok(), "the valid token is still accepted");
}

/// Returns the groups of a token with these additional claims, or the reason why it is rejected.
fn groups(claim: &str, more: &Value) -> Result<Vec<String>, String> {
    let fixture = Fixture::with_groups(claim);
    let mut claims = claims();
    claims.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    let token = fixture.signed(&header(), &claims);
    let principal =
        fixture.tokens.read(&token, hash_of(&token), false).map_err(|error| error.message)?;
    Ok(principal.groups.iter().map(|group| group.replace("group:", "")).collect())
}

#[test]
fn groups_are_read_as_real_providers_send_them() {
    let url = "https://shop.example/roles";
    let cases = [
        ("groups", json!({"groups": "former admins"}), &["former admins"][..]),
        ("scp", json!({"scp": "read  write"}), &["read", "write"]),
        (url, json!({url: ["staff"]}), &["staff"]),
        ("cognito:groups", json!({"cognito:groups": ["staff"]}), &["staff"]),
        (
            "resource_access.my.app.roles",
            json!({"resource_access": {"my.app": {"roles": ["a"]}}}),
            &["a"],
        ),
        (
            "roles",
            json!({"roles": ["a"], "_claim_names": {"groups": "src1"}, "hasgroups": true}),
            &["a"],
        ),
        ("groups", json!({"groups": null}), &[]),
        ("groups", json!({"groups": []}), &[]),
        ("groups", json!({}), &[]),
    ];
    for (claim, more, expected) in cases {
        assert_eq!(groups(claim, &more).expect(claim), expected);
    }
    let entra: Vec<String> = (0..200).map(|number| format!("{number:036}")).collect();
    let token = json!({"groups": entra, "other": "x".repeat(4_000)});
    assert_eq!(groups("groups", &token), Ok(entra));
}

#[test]
fn a_token_that_cannot_be_read_completely_is_refused_with_the_reason() {
    let many: Vec<String> = (0..=limits::GROUPS_MAX).map(|number| number.to_string()).collect();
    let cases = [
        ("groups", json!({"_claim_names": {"groups": "src1"}}), "too many groups"),
        ("groups", json!({"hasgroups": true}), "too many groups"),
        ("groups", json!({"groups": many}), "over the limit"),
        ("groups", json!({"groups": ["staff", {"name": "trainees"}]}), "array of strings"),
        ("groups", json!({"groups": ["staff", 7]}), "array of strings"),
        ("groups", json!({"groups": {"trainees": true}}), "array of strings"),
        ("realm.roles", json!({"realm": "{\"roles\": []}"}), "array of strings"),
        ("groups", json!({"iss": "https://id.example/"}), "\"https://id.example/\", but"),
        ("groups", json!({"aud": "account"}), "\"account\", but"),
    ];
    for (claim, more, reason) in cases {
        let refusal = groups(claim, &more).expect_err(reason);
        assert!(refusal.contains(reason), "{refusal}");
    }
    let fixture = Fixture::new();
    let token = fixture.signed(&json!({"alg": "ES512"}), &claims());
    let refusal = fixture.tokens.read(&token, hash_of(&token), false).expect_err("not supported");
    assert!(refusal.message.contains("\"ES512\" is not supported"), "{refusal}");
}

#[test]
fn only_an_access_token_of_cognito_may_name_its_audience_as_client_id() {
    let fixture = Fixture::new();
    let accepts = |purpose: &str, client: &str, audience: Option<&str>| {
        let mut claims = claims();
        claims.as_object_mut().expect("an object").remove("aud");
        (claims["token_use"], claims["client_id"]) = (json!(purpose), json!(client));
        if let Some(audience) = audience {
            claims["aud"] = json!(audience);
        }
        fixture.read(&fixture.signed(&header(), &claims)).is_ok()
    };
    assert!(accepts("access", "shop", None));
    assert!(!accepts("access", "bank", None) && !accepts("id", "shop", None));
    assert!(!accepts("access", "shop", Some("bank")));
}

#[test]
fn every_signing_key_is_tried_and_no_other_key() {
    let fixture = Fixture::new();
    let other = Fixture::new();
    let key_of = |fixture: &Fixture, id: &str| {
        serde_json::from_str::<Value>(&fixture.published(id)).expect("JSON")["keys"][0].clone()
    };
    let token = fixture.signed(&json!({"alg": "EdDSA"}), &claims());
    let unknown = json!({"kty": "AKP", "alg": "ML-DSA-44", "pub": "x"});
    let set = json!({"keys": [unknown, key_of(&other, "a"), key_of(&fixture, "b")]});
    assert_eq!(fixture.tokens.set_keys(&set.to_string()), Ok(2));
    assert!(fixture.read(&token).is_ok());
    for (name, value) in
        [("use", json!("enc")), ("key_ops", json!(["wrapKey"])), ("alg", json!("ECDH-ES"))]
    {
        let mut own = key_of(&fixture, "b");
        own[name] = value;
        let set = json!({"keys": [key_of(&other, "a"), own]});
        assert_eq!(fixture.tokens.set_keys(&set.to_string()), Ok(1), "{name}");
        assert_eq!(fixture.read(&token), Err(ErrorKind::Unauthenticated), "{name}");
    }
}
