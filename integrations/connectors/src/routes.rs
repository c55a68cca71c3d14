//! The routes of the two listeners. Webhooks may face the internet, so metrics have a port of their own.

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;

use crate::{
    directory::Endpoint,
    listener::{read_body, text, unavailable},
    metrics,
    process::Process,
    source::webhook,
};

pub(crate) async fn public(process: Arc<Process>, request: Request<Incoming>) -> Response<Bytes> {
    let (head, body) = request.into_parts();
    let name = head.uri.path().trim_end_matches('/').strip_prefix("/webhooks/");
    let handle = name.and_then(|name| process.directory.get(name));
    let Some(handle) = handle.filter(|it| !matches!(*it.endpoint.borrow(), Endpoint::None)) else {
        // A process that has not read the definitions must not tell a sender to give up.
        if name.is_some() && !process.is_connected() {
            return unavailable();
        }
        return text(
            StatusCode::NOT_FOUND,
            "there is no such webhook; the path of a source is /webhooks/NAME",
        );
    };
    match read_body(body).await {
        Ok(body) => webhook::respond(&handle, &Request::from_parts(head, body)).await,
        Err(response) => {
            handle.monitor.error(&format!("a request was refused with HTTP {}", response.status()));
            response
        }
    }
}

pub(crate) async fn admin(process: Arc<Process>, request: Request<Incoming>) -> Response<Bytes> {
    match request.uri().path() {
        "/readyz" if !process.is_connected() => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "Callboard is unreachable, or has denied a request; see the log",
        ),
        "/readyz" | "/healthz" => text(StatusCode::OK, "ok"),
        "/metrics" => match metrics::render(&process) {
            Ok(metrics) => text(StatusCode::OK, &metrics),
            Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
        },
        _ => text(StatusCode::NOT_FOUND, "this port serves /healthz, /readyz and /metrics"),
    }
}
