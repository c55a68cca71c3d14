//! Serves the static files of the web console. They contain no data and need no authentication; the console loads its
//! data with authenticated API calls.

use std::{io::Write as _, sync::LazyLock};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use tonic::body::Body;
use xxhash_rust::xxh3::xxh3_64;

use crate::headers;

/// The Content-Security-Policy. It blocks injected scripts even if a page fails to escape user text, and prevents other
/// sites from framing the console.
const POLICY: &str = "default-src 'self'; img-src 'self' data:; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'";

struct File {
    content_type: &'static str,
    plain: &'static [u8],
    gzip: Bytes,
    tag: String,
}

macro_rules! file {
    ($name:literal, $content_type:literal) => {
        LazyLock::new(|| {
            let plain = include_bytes!(concat!("../../console/dist/", $name));
            File::new(concat!($content_type, "; charset=utf-8"), plain)
        })
    };
}

static PAGE: LazyLock<File> = file!("index.html", "text/html");
static SCRIPT: LazyLock<File> = file!("app.js", "text/javascript");
static STYLE: LazyLock<File> = file!("app.css", "text/css");

impl File {
    fn new(content_type: &'static str, plain: &'static [u8]) -> Self {
        // This runs once per file, on a worker thread.
        let mut gzip = GzEncoder::new(Vec::new(), Compression::new(4));
        let gzip = gzip.write_all(plain).and_then(|()| gzip.finish());
        let gzip = gzip.expect("writing to a Vec cannot fail").into();
        Self { content_type, plain, gzip, tag: format!("W/\"{:016x}\"", xxh3_64(plain)) }
    }
}

/// Returns the response if the request is for the console. A request for `/` or `/console` is redirected to the console
/// only if it comes from a browser, so that users' own HTTP rules can still serve those paths.
pub(crate) fn serve<B>(request: &Request<B>) -> Option<Response<Body>> {
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return None;
    }
    let header_text = |name| headers::text(request.headers(), name);
    let file: &File = match request.uri().path() {
        "/console/" | "/console/index.html" => &PAGE,
        "/console/app.js" => &SCRIPT,
        "/console/app.css" => &STYLE,
        "/" | "/console" if header_text(header::ACCEPT).contains("text/html") => {
            // The redirect is relative, which preserves the path prefix of a proxy.
            let moved = Response::builder().status(StatusCode::FOUND);
            return moved.header(header::LOCATION, "console/").body(Body::empty()).ok();
        }
        _ => return None,
    };
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, file.content_type)
        .header(header::ETAG, &file.tag)
        .header(header::CACHE_CONTROL, "no-cache")
        .header(header::VARY, "accept-encoding")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CONTENT_SECURITY_POLICY, POLICY);
    if header_text(header::IF_NONE_MATCH).contains(&file.tag) {
        return response.status(StatusCode::NOT_MODIFIED).body(Body::empty()).ok();
    }
    let mut bytes = Bytes::from_static(file.plain);
    if header_text(header::ACCEPT_ENCODING).split(',').any(|coding| coding.trim() == "gzip") {
        (response, bytes) = (response.header(header::CONTENT_ENCODING, "gzip"), file.gzip.clone());
    }
    let response = response.header(header::CONTENT_LENGTH, bytes.len());
    let is_head = request.method() == Method::HEAD;
    response.body(if is_head { Body::empty() } else { Body::new(Full::new(bytes)) }).ok()
}
