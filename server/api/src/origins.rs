//! Which web pages may call. A browser sends some requests without asking first, so the others are refused, and not only
//! kept from reading the answer.

use std::{net::IpAddr, time::Duration};

use callboard_types::{CallError, ErrorKind};
use http::{
    Request, Uri,
    header::{CONTENT_TYPE, HOST, ORIGIN},
    uri::Authority,
};
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, Any, CorsLayer};

use crate::headers;

/// How long a browser may remember that it asked.
const PREFLIGHT_AGE: Duration = Duration::from_secs(7_200);

/// The web pages that may call.
#[derive(Clone, Debug)]
pub struct Origins {
    listed: Vec<Origin>,
    all: bool,
    is_local: bool,
    asks: bool,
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
        let (scheme, host) = (uri.scheme_str()?.to_owned(), uri.host()?.to_owned());
        let port = uri.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
        (uri.path().len() <= 1 && !host.contains('*')).then_some(Self { scheme, host, port })
    }
}

impl Origins {
    /// Those that are `listed`, and the node's own. If a node listens on `loopback` and `asks` nobody who they are, because
    /// only its own machine reaches it, pages of that machine may call it too.
    ///
    /// # Errors
    /// Names what is no origin.
    pub fn new(listed: &[String], loopback: bool, asks: bool) -> Result<Self, String> {
        let (all, named): (Vec<_>, Vec<_>) = listed.iter().partition(|text| text.trim() == "*");
        let parse = |text: &String| {
            Origin::parse(text).ok_or_else(|| {
                format!("{text:?} is no origin: write it as https://shop.example, without a path, or * for all")
            })
        };
        let listed = named.into_iter().map(parse).collect::<Result<_, _>>()?;
        Ok(Self { listed, all: !all.is_empty(), is_local: loopback && !asks, asks })
    }

    /// What tells a browser that a page which was let in may do all.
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
        let asked = request.uri().authority().cloned();
        let asked = asked.or_else(|| header(HOST.as_str()).parse::<Authority>().ok());
        if request.headers().contains_key(ORIGIN) {
            let said = header(ORIGIN.as_str());
            let is_own = |it: &Origin| {
                let here =
                    asked.as_ref().and_then(|at| Origin::parse(&format!("{}://{at}", it.scheme)));
                // A proxy may change the host. No page can make a browser say this falsely.
                let is_same =
                    here.as_ref() == Some(it) || header("sec-fetch-site") == "same-origin";
                // Anybody can let a name of theirs lead here, which must not be all that it takes.
                is_same && (self.asks || is_loopback(&it.host) || address(&it.host).is_some())
            };
            let may = |it: Origin| {
                self.listed.contains(&it) || (self.is_local && is_loopback(&it.host)) || is_own(&it)
            };
            if Origin::parse(said).is_some_and(may) {
                return Ok(());
            }
            return refused(format!(
                "pages of {said:?} may not call; add that to listen.cors_origins"
            ));
        }
        // Only pages are in question, and none sends this without its origin.
        if request.method() == http::Method::POST && request.headers().contains_key(CONTENT_TYPE) {
            return Ok(());
        }
        if header("sec-fetch-site") == "cross-site" {
            return refused("a page of another site made the request without saying which; use fetch, or the attribute crossorigin".into());
        }
        // Anybody's page is of the same origin once its name leads to this machine (DNS rebinding).
        let Some(host) = asked.filter(|_| self.is_local) else { return Ok(()) };
        let host = host.host().to_ascii_lowercase();
        if is_loopback(&host)
            || address(&host).is_some()
            || self.listed.iter().any(|it| it.host == host)
        {
            return Ok(());
        }
        refused(format!(
            "this node asks nobody who they are, and does not know itself as {host}; add that site to listen.cors_origins"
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
    fn a_node_lets_in_its_own_pages_unless_a_name_alone_would_open_it() {
        let may = |asks, origin: &str, host: &str, site: &str| {
            let request = Request::post("/").header(ORIGIN, origin).header(HOST, host);
            let request = request.header("sec-fetch-site", site).body(()).expect("a request");
            Origins::new(&[], false, asks).expect("none is listed").check(&request).is_ok()
        };
        assert!(may(true, "https://node.example:7070", "node.example:7070", ""));
        assert!(may(true, "https://ops.example", "node.example:7070", "same-origin"));
        assert!(!may(true, "https://node.example", "node.example:7070", "same-site"));
        assert!(may(false, "http://192.0.2.7:7070", "192.0.2.7:7070", ""));
        assert!(!may(false, "http://evil.example:7070", "evil.example:7070", "same-origin"));
    }
}
