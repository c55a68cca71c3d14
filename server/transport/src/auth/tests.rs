use callboard_types::access::{ApiKey, Effect, Role, Rule};
use http::{HeaderValue, Response};
use tonic::{Status, body::Body};

use super::*;

const CALL: &str = "/callboard.gateway.v1.GatewayService/Invoke";
const DRAIN: &str = "/callboard.control.v1.ClusterService/DrainNode";
const HEALTH: &str = "/grpc.health.v1.Health/Check";

fn rule(who: &str, role: Role) -> Rule {
    Rule::parse(Effect::Allow, who, role, ["", "", "", ""]).expect("a rule")
}

/// Returns rules under which the key `web` may call, and that key.
fn cluster() -> (AccessRules, String) {
    let secret = api_key::generate();
    let hash = api_key::hash_of(&secret);
    let created_at = Millis(1);
    let expires_at = Millis(0);
    let web = ApiKey { name: "web".into(), hash, created_at, expires_at };
    let access = Access::new(vec![web], vec![rule("key:web", Role::Caller)]);
    let rules = AccessRules::default();
    rules.set(0, Arc::new(access));
    (rules, secret)
}

fn admit(authenticator: &Authenticator, path: &str, tokens: &[&str]) -> Result<String, ErrorKind> {
    let mut headers = HeaderMap::new();
    for token in tokens {
        headers.append(AUTHORIZATION, HeaderValue::from_str(token).expect("a header"));
    }
    let caller = authenticator.caller(&headers, None, false).map_err(|error| error.kind)?;
    authenticator
        .admit(&authenticator.0.rules.get(), &caller, method_permissions::of(path))
        .map_err(|error| error.kind)?;
    Ok(caller.name().to_owned())
}

#[test]
fn unauthenticated_callers_reach_only_the_health_check() {
    let (rules, secret) = cluster();
    let authenticator = Authenticator::required(Keys::default(), rules, Lease::unlimited());
    assert_eq!(admit(&authenticator, HEALTH, &[]), Ok(String::new()));
    let good = format!("Bearer {secret}");
    let spaced = format!("bearer   {secret} ");
    assert_eq!(admit(&authenticator, CALL, &[&good]), Ok("key:web".into()));
    assert_eq!(admit(&authenticator, CALL, &[&spaced]), Ok("key:web".into()), "as people paste it");
    assert_eq!(admit(&authenticator, DRAIN, &[&good]), Err(ErrorKind::PermissionDenied));
    let wrong = format!("Bearer {secret}x");
    let refused: [&[&str]; 5] = [&[], &[&wrong], &[&secret], &["Basic d2ViOg=="], &[&good, &good]];
    for tokens in refused {
        assert_eq!(
            admit(&authenticator, CALL, tokens),
            Err(ErrorKind::Unauthenticated),
            "{tokens:?}"
        );
    }
}

#[test]
fn the_admin_key_and_disabled_authentication_allow_everything() {
    let (rules, _) = cluster();
    let root = api_key::hash_of("a key of the operator's own");
    let authenticator =
        Authenticator::required(Keys { root: Some(root), tokens: None }, rules, Lease::unlimited());
    let tokens = ["Bearer a key of the operator's own"];
    for path in [CALL, DRAIN] {
        assert_eq!(admit(&authenticator, path, &tokens), Ok(ROOT.into()));
    }
    let authenticator = Authenticator::disabled();
    assert_eq!(admit(&authenticator, DRAIN, &["Basic whatever"]), Ok(String::new()));
}

#[test]
fn a_certificate_names_its_holder_unless_a_token_does() {
    let (rules, secret) = cluster();
    let authenticator = Authenticator::required(Keys::default(), rules, Lease::unlimited());
    let shown = PeerCertificate { name: "spiffe://shop/cart".into(), expires_at: Millis(0) };
    let mut headers = HeaderMap::new();
    let name = |headers: &HeaderMap| {
        authenticator.caller(headers, Some(&shown), false).map(|caller| caller.name().to_owned())
    };
    assert_eq!(name(&headers).as_deref(), Ok("cert:spiffe://shop/cart"));
    headers.insert(AUTHORIZATION, format!("Bearer {secret}").parse().expect("a header"));
    assert_eq!(name(&headers).as_deref(), Ok("key:web"));
}

#[tokio::test]
async fn a_stream_ends_when_its_callers_key_is_revoked() {
    let (rules, secret) = cluster();
    let authenticator = Authenticator::required(Keys::default(), rules.clone(), Lease::unlimited());
    let hash = api_key::hash_of(&secret);
    let holder = Caller::Known(rules.get().principal_for_key(&hash).expect("a key"));
    let (frames, body) = tokio::sync::mpsc::channel::<bytes::Bytes>(1);
    let body = tokio_stream::wrappers::ReceiverStream::new(body);
    let body = http_body_util::StreamBody::new(futures::StreamExt::map(body, |bytes| {
        Ok::<_, Status>(http_body::Frame::data(bytes))
    }));
    let answer = Response::new(Body::new(body));
    let method = method_permissions::of("/callboard.gateway.v1.GatewayService/Subscribe");
    let auth = AuthContext::new(holder, Permission::Subscribe, rules.clone());
    let mut answer = revocation::watch(answer, authenticator, auth, method).into_body();
    let mut next = async || http_body_util::BodyExt::frame(&mut answer).await;
    frames.send("heard".into()).await.expect("the stream is open");
    assert!(next().await.expect("open").expect("a message").is_data());

    let mut access = Access::clone(&rules.get());
    assert!(access.remove_key("web"));
    rules.set(1, Arc::new(access));
    let trailers = next().await.expect("an end").expect("trailers").into_trailers();
    let status = Status::from_header_map(&trailers.expect("trailers")).expect("a status");
    assert_eq!(status.code(), tonic::Code::Unauthenticated);
    assert!(next().await.is_none());
    assert!(frames.is_closed(), "the node has released the stream");
}

#[tokio::test]
async fn a_node_without_a_lease_neither_accepts_nor_rejects_a_key() {
    let (rules, secret) = cluster();
    let keys = Keys { root: Some(api_key::hash_of("root")), tokens: None };
    let lease = Lease::lapsed();
    let authenticator = Authenticator::required(keys, rules.clone(), lease.clone());
    let enter = |path: &str, token: &str| {
        let request = Request::builder().header(AUTHORIZATION, format!("Bearer {token}"));
        let request = request.body(()).expect("a request");
        authenticator
            .authenticate_method(&request, method_permissions::of(path))
            .map_err(|error| error.kind)
    };
    for token in [secret.as_str(), "cb_made_meanwhile"] {
        assert_eq!(enter(CALL, token).err(), Some(ErrorKind::LeaseLost));
        assert!(enter(HEALTH, token).is_ok());
    }
    assert!(enter(DRAIN, "root").is_ok(), "the admin key does not depend on rules");

    let now = Tick::now();
    lease.grant(now.plus_millis(60_000), now, 5);
    assert_eq!(enter(CALL, &secret).err(), Some(ErrorKind::LeaseLost), "its view is still older");
    rules.set(5, rules.get());
    let auth = enter(CALL, &secret).expect("the node is current");
    assert_eq!(enter(CALL, "cb_unknown").err(), Some(ErrorKind::Unauthenticated));

    let stream = authenticator.until_revoked(auth);
    lease.revoke();
    tokio::spawn(authenticator.watch_lease());
    assert_eq!(stream.await.kind, ErrorKind::LeaseLost);
}
