//! Measures the cost of authentication and authorization in isolation. An end-to-end measurement cannot show this cost,
//! because it is smaller than the difference in speed between two identical nodes on one machine.

use std::{convert::Infallible, future::ready, sync::Arc};

use callboard_transport::auth::{AccessRules, AuthContext, Authenticator, Keys, api_key};
use callboard_types::{
    Access, Lease, Millis, Target,
    access::{ApiKey, Effect, Role, Rule},
};
use futures::FutureExt as _;
use tonic::{
    body::Body,
    codegen::{
        Service,
        http::{Request, Response, StatusCode},
    },
};
use tower::{Layer, service_fn};

use crate::{error::Error, measure};

const PATH: &str = "/callboard.gateway.v1.GatewayService/Invoke";
/// The number of API keys in the cluster, each with its own rule.
const KEYS: usize = 100;
const CALLS: u32 = 50_000;
/// The number of rounds. The fastest is reported, because other load on the machine can only add time.
const ROUNDS: usize = 7;

/// Returns the time per call, in microseconds, to authenticate an API key and check that a rule allows it to call an
/// actor.
pub(crate) fn check_us() -> Result<f64, Error> {
    let mut keys = Vec::new();
    let mut rules = Vec::new();
    let secret = api_key::generate();
    for number in 0..KEYS {
        let name = format!("key-{number}");
        let rule = Rule::parse(Effect::Allow, &format!("key:{name}"), Role::Caller, [""; 4]);
        rules.push(rule.map_err(|error| Error::failed(error.to_string()))?);
        let shown = if number == KEYS / 2 { &secret } else { &name };
        let hash = api_key::hash_of(shown);
        keys.push(ApiKey { name, hash, created_at: Millis(1), expires_at: Millis(0) });
    }
    let access_rules = AccessRules::default();
    access_rules.set(0, Arc::new(Access::new(keys, rules)));
    let asking = Authenticator::required(Keys::default(), access_rules, Lease::unlimited());
    let open = Authenticator::disabled();
    let authorization = format!("Bearer {secret}");
    Ok(per_call(&asking, &authorization)? - per_call(&open, &authorization)?)
}

fn per_call(authenticator: &Authenticator, authorization: &str) -> Result<f64, Error> {
    let mut service = authenticator.layer(service_fn(|request: Request<Body>| {
        let target = Target::actor("default", "Bench", "k1").action("Echo");
        let auth = request.extensions().get::<AuthContext>();
        let may = auth.is_some_and(|auth| auth.check(&target).is_ok());
        let mut answer = Response::new(Body::empty());
        *answer.status_mut() = if may { StatusCode::OK } else { StatusCode::FORBIDDEN };
        ready(Ok::<_, Infallible>(answer))
    }));
    let mut fastest = f64::INFINITY;
    for _ in 0..ROUNDS {
        let begun = measure::now();
        for _ in 0..CALLS {
            let request = Request::post(PATH).header("authorization", authorization);
            let request = request
                .body(Body::empty())
                .map_err(|_| Error::failed("failed to build the request"))?;
            let answer = service.call(request).now_or_never();
            // The auth layer reports a rejection in the response headers.
            let in_order = |Ok(answer): Result<Response<Body>, Infallible>| {
                answer.status() == StatusCode::OK && answer.headers().is_empty()
            };
            if !answer.is_some_and(in_order) {
                return Err(Error::failed("the auth layer rejected a valid API key"));
            }
        }
        fastest = fastest.min(begun.elapsed().as_secs_f64() * 1e6 / f64::from(CALLS));
    }
    Ok(fastest)
}
