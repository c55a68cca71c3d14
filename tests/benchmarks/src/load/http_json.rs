//! HTTP/JSON and MCP callers, each on its own HTTP/1.1 connection. They use the socket directly, because an HTTP library
//! would take much of the CPU time that the generator shares with the node.

use std::io::Write as _;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};
use tokio_util::sync::CancellationToken;

use crate::{
    cli::{LoadArgs, Mode},
    error::Error,
    load::{DRAIN, Shared, mark_time},
    measure,
    payload::{self, Ids, PAYLOAD_BYTES},
};

/// The maximum size of a response, with its headers.
const RESPONSE_BYTES_MAX: usize = 8 * 1024;

/// Runs `--concurrency` callers.
pub(crate) async fn run(args: &LoadArgs, shared: &Shared) -> Result<(), Error> {
    if args.ca.is_some() || args.token.is_some() {
        return Err(Error::failed("--mode http does not support --ca or --token"));
    }
    let mut sockets = Vec::new();
    for _ in 0..args.concurrency {
        let socket = TcpStream::connect(&args.server).await?;
        socket.set_nodelay(true)?;
        sockets.push(socket);
    }
    let stop = CancellationToken::new();
    let mut callers = JoinSet::new();
    for (number, socket) in sockets.into_iter().enumerate() {
        let args = args.of(number);
        let shared = shared.clone();
        let stop = stop.clone();
        callers.spawn(async move {
            if let Err(error) = call_until(&args, socket, &shared, &stop).await {
                shared.recorder().failure(error);
            }
        });
    }
    mark_time(args, shared, std::future::pending()).await?;
    stop.cancel();
    if tokio::time::timeout(DRAIN, callers.join_all()).await.is_err() {
        shared.recorder().failure("calls were still unanswered at the end");
    }
    Ok(())
}

async fn call_until(
    args: &LoadArgs,
    mut socket: TcpStream,
    shared: &Shared,
    stop: &CancellationToken,
) -> Result<(), Error> {
    let body = args.json.clone().unwrap_or_else(|| format!("{:?}", "x".repeat(PAYLOAD_BYTES - 2)));
    let (before_key, after_key) = match args.mode {
        Mode::Mcp => tool_call_around_key(args, &body)?,
        _ => call_around_key(args, &body)?,
    };
    let mut ids = Ids::new(args.seed);
    let mut request = Vec::new();
    let mut response = vec![0; RESPONSE_BYTES_MAX];
    while !stop.is_cancelled() {
        let key = payload::key(args.key_start + ids.below(args.keys));
        request.clear();
        write!(request, "{before_key}{key}{after_key}")?;
        let started = measure::now();
        socket.write_all(&request).await?;
        let mut received = 0;
        while !is_complete(&response[..received])? {
            match socket.read(&mut response[received..]).await? {
                0 => return Err(Error::failed("an HTTP response is cut off or too large")),
                bytes => received += bytes,
            }
        }
        // MCP reports the failure of a call with status 200.
        if args.mode == Mode::Mcp
            && !str::from_utf8(&response[..received])
                .is_ok_and(|text| text.contains("structuredContent"))
        {
            return Err(Error::failed(format!(
                "a tool failed: {}",
                response[..received].escape_ascii()
            )));
        }
        shared.recorder().success(started, measure::now());
    }
    Ok(())
}

/// Returns the parts of an HTTP/JSON request before and after the key.
fn call_around_key(args: &LoadArgs, body: &str) -> Result<(String, String), Error> {
    let (prefix, suffix) = path_around_key(args)?;
    let after_key = format!("{suffix} HTTP/1.1\r\n{}\r\n{body}", headers(args, body.len()));
    Ok((format!("POST {prefix}"), after_key))
}

/// Returns the parts of a `tools/call` of MCP's revision 2026-07-28 before and after the key.
fn tool_call_around_key(args: &LoadArgs, argument: &str) -> Result<(String, String), Error> {
    let tool = format!("{}_{}", args.actor_type, args.action);
    let fields = argument.strip_prefix('{');
    let fields = fields.ok_or_else(|| Error::failed("--mode mcp needs an object in --json"))?;
    let before = format!(
        r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{{"name":"{tool}","arguments":{{"key":""#
    );
    let meta = r#""io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}"#;
    let after = format!(r#"",{fields},"_meta":{{{meta}}}}}}}"#);
    let headers = headers(args, before.len() + payload::key(0).len() + after.len());
    let head = format!(
        "POST /mcp HTTP/1.1\r\n{headers}accept: application/json, text/event-stream\r\n\
         mcp-protocol-version: 2026-07-28\r\nmcp-method: tools/call\r\nmcp-name: {tool}\r\n\r\n"
    );
    Ok((head + &before, after))
}

fn headers(args: &LoadArgs, body_bytes: usize) -> String {
    format!(
        "host: {}\r\ncontent-type: application/json\r\ncontent-length: {body_bytes}\r\n",
        args.server
    )
}

/// Returns the parts of a request's path before and after the key.
fn path_around_key(args: &LoadArgs) -> Result<(String, String), Error> {
    let Some(path) = &args.path else {
        let system = if args.system.is_empty() { "default" } else { &args.system };
        return Ok((format!("/v1/{system}/{}/", args.actor_type), format!("/{}", args.action)));
    };
    match path.split_once("{key}") {
        Some((prefix, suffix)) => Ok((prefix.to_owned(), suffix.to_owned())),
        None => Err(Error::failed(format!("--path {path} must contain the placeholder {{key}}"))),
    }
}

/// Returns true once the whole response has arrived. Fails if its status is not 200.
fn is_complete(response: &[u8]) -> Result<bool, Error> {
    let Some(head) = response.windows(4).position(|bytes| bytes == b"\r\n\r\n") else {
        return Ok(false);
    };
    let mut lines = str::from_utf8(&response[..head]).unwrap_or_default().lines();
    match lines.find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok()) {
        Some(body) if response.len() < head + 4 + body => Ok(false),
        Some(_) if response.starts_with(b"HTTP/1.1 200") => Ok(true),
        _ => Err(Error::failed(format!("unexpected HTTP response: {}", response.escape_ascii()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_successful_response_counts() {
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
        for end in 0..=response.len() {
            assert_eq!(is_complete(&response[..end]).unwrap(), end == response.len());
        }
        assert!(is_complete(b"HTTP/1.1 503 Busy\r\ncontent-length: 2\r\n\r\n{}").is_err());
    }
}
