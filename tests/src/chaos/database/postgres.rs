//! A minimal PostgreSQL client. Queries run many times per second, so spawning `psql` for each would be too slow.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use super::USER;

/// Runs a statement with the simple query protocol, and returns the first column of each row as text.
pub(super) fn query(mut stream: TcpStream, statement: &str) -> std::io::Result<Vec<String>> {
    let mut body = vec![0, 3, 0, 0];
    for word in ["user", USER, "database", "postgres"] {
        body.extend_from_slice(word.as_bytes());
        body.push(0);
    }
    body.push(0);
    stream.write_all(&frame(None, &body)?)?;
    let mut text = statement.as_bytes().to_vec();
    text.push(0);
    let mut asked = false;
    let mut rows = Vec::new();
    loop {
        let mut head = [0; 5];
        stream.read_exact(&mut head)?;
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        let mut body = vec![0; length.saturating_sub(4)];
        stream.read_exact(&mut body)?;
        match head[0] {
            b'Z' if asked => return Ok(rows),
            b'Z' => {
                asked = true;
                stream.write_all(&frame(Some(b'Q'), &text)?)?;
            }
            b'D' => rows.push(first_column(&body)),
            b'E' => {
                let words = String::from_utf8_lossy(&body).replace('\0', " ");
                return Err(std::io::Error::other(words));
            }
            _ => {}
        }
    }
}

fn frame(kind: Option<u8>, body: &[u8]) -> std::io::Result<Vec<u8>> {
    let length = u32::try_from(body.len() + 4).map_err(std::io::Error::other)?;
    let mut out: Vec<u8> = kind.into_iter().collect();
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(body);
    Ok(out)
}

fn first_column(row: &[u8]) -> String {
    let length =
        row.get(2..6).and_then(|bytes| bytes.try_into().ok()).map_or(0, i32::from_be_bytes);
    let end = 6 + usize::try_from(length).unwrap_or(0);
    String::from_utf8_lossy(row.get(6..end).unwrap_or_default()).into_owned()
}
