//! Decides which web origins may call the node (CORS).
//!
//! A request from an origin that is not allowed is rejected. Omitting the CORS headers would not be enough: browsers
//! send some requests without a preflight, so the call would run and only its response would be hidden.

use std::{net::IpAddr, time::Duration};

use callboard_types::{CallError, ErrorKind};
use http::{
    Request, Uri,
    header::{CONTENT_TYPE, HOST, ORIGIN},
    uri::Authority,
};
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, Any, CorsLayer};

use crate::headers;

/// How long a browser may cache a preflight response.
const PREFLIGHT_AGE: Duration = Duration::from_secs(7_200);

/// The web origins that may call the node.
#[derive(Clone, Debug)]
pub struct Origins {
    listed: Vec<Origin>,
    all: bool,
    is_local: bool,
    has_auth: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Origin {
    scheme: String,
    host: String,
    port: u16,
}

impl Origin {
    fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.trim().to_ascii_lowercase().parse().ok()?;
        let scheme = uri.scheme_str()?.to_owned();
        let host = uri.host()?.to_owned();
        let port = uri.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
        (uri.path().len() <= 1 && !host.contains('*')).then_some(Self { scheme, host, port })
    }
}

impl Origins {
    /// Allows the `listed` origins and the node's own origin. If the node listens on `loopback` without authentication,
    /// it also allows pages that are served from the same machine.
    ///
    /// # Errors
    /// Returns a message that names the invalid origin.
    pub fn new(listed: &[String], loopback: bool, has_auth: bool) -> Result<Self, String> {
        let (all, named): (Vec<_>, Vec<_>) = listed.iter().partition(|text| text.trim() == "*");
        let parse = |text: &String| {
            Origin::parse(text).ok_or_else(|| {
                format!("{text:?} is not a valid origin; write it without a path, as in https://shop.example, or \
                    use * to allow all origins")
            })
        };
        let listed = named.into_iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { listed, all: !all.is_empty(), is_local: loopback && !has_auth, has_auth })
    }

    /// Returns the CORS layer for requests that passed the origin check. It allows all methods and headers.
    pub(crate) fn cors() -> CorsLayer {
        CorsLayer::new()
            .allow_origin(AllowOrigin::mirror_request())
            .allow_methods(AllowMethods::mirror_request())
            .allow_headers(AllowHeaders::mirror_request())
            .expose_headers(Any)
            .max_age(PREFLIGHT_AGE)
    }

    pub(crate) fn check<B>(&self, request: &Request<B>) -> Result<(), CallError> {
        let header = |name: &str| headers::text(request.headers(), name);
        let refused = |text: String| Err(CallError::new(ErrorKind::PermissionDenied, text));
        if self.all {
            return Ok(());
        }
        let authority = request.uri().authority().cloned();
        let authority = authority.or_else(|| header(HOST.as_str()).parse::<Authority>().ok());
        if request.headers().contains_key(ORIGIN) {
            let origin_header = header(ORIGIN.as_str());
            let is_own = |it: &Origin| {
                let own_origin = authority
                    .as_ref()
                    .and_then(|at| Origin::parse(&format!("{}://{at}", it.scheme)));
                // A proxy may rewrite the Host header, so also trust Sec-Fetch-Site, which a page cannot forge.
                let is_same =
                    own_origin.as_ref() == Some(it) || header("sec-fetch-site") == "same-origin";
                // An attacker can point their own DNS name at this node, which makes their page same-origin. Without
                // authentication, therefore, accept only a loopback name or an IP address.
                is_same && (self.has_auth || is_loopback(&it.host) || address(&it.host).is_some())
            };
            let is_allowed = |it: Origin| {
                self.listed.contains(&it) || (self.is_local && is_loopback(&it.host)) || is_own(&it)
            };
            if Origin::parse(origin_header).is_some_and(is_allowed) {
                return Ok(());
            }
            return refused(format!(
                "origin {origin_header:?} is not allowed to call this node; add it to listen.cors_origins"
            ));
        }
        // Allow a POST that has a Content-Type but no Origin. Browsers never send such a request, and only browsers
        // need this check.
        if request.method() == http::Method::POST && request.headers().contains_key(CONTENT_TYPE) {
            return Ok(());
        }
        if header("sec-fetch-site") == "cross-site" {
            return refused("a cross-site request must have an Origin header; send the request with fetch(), or add \
                the `crossorigin` attribute to the HTML element".into());
        }
        // Check the Host header to prevent DNS rebinding: any page becomes same-origin once its DNS name points at this
        // machine.
        let Some(host) = authority.filter(|_| self.is_local) else { return Ok(()) };
        let host = host.host().to_ascii_lowercase();
        if is_loopback(&host)
            || address(&host).is_some()
            || self.listed.iter().any(|it| it.host == host)
        {
            return Ok(());
        }
        refused(format!(
            "host name {host} is not allowed, because this node runs without authentication; use localhost, or add \
             an origin with that host name to listen.cors_origins"
        ))
    }
}

fn address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

fn is_loopback(host: &str) -> bool {
    host.rsplit('.').next() == Some("localhost") || address(host).is_some_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_origin_is_allowed_unless_dns_rebinding_could_forge_it() {
        let may = |has_auth, origin: &str, host: &str, site: &str| {
            let request = Request::post("/").header(ORIGIN, origin).header(HOST, host);
            let request = request.header("sec-fetch-site", site).body(()).expect("a request");
            Origins::new(&[], false, has_auth)
                .expect("an empty list is valid")
                .check(&request)
                .is_ok()
        };
        assert!(may(true, "https://node.example:7070", "node.example:7070", ""));
        assert!(may(true, "https://ops.example", "node.example:7070", "same-origin"));
        assert!(!may(true, "https://node.example", "node.example:7070", "same-site"));
        assert!(may(false, "http://192.0.2.7:7070", "192.0.2.7:7070", ""));
        assert!(!may(false, "http://evil.example:7070", "evil.example:7070", "same-origin"));
    }
}
