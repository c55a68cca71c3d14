//! Sends the guide's event through `callboard-connect`, which must be next to `$CALLBOARD`.

use std::{env, fs, path::PathBuf, time::Duration};

use callboard::{ActorType, Call, Host, testing::TestNode};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    process::Command,
    time::timeout,
};

#[tokio::test]
async fn the_guides_event_reaches_a_sink() -> Result<(), Box<dyn std::error::Error>> {
    let receiver = TcpListener::bind("127.0.0.1:0").await?;
    let address = receiver.local_addr()?;
    let order = ActorType::json("Order").action("ship", super::ship);
    let node = TestNode::start(Host::builder().actor(order)).await?;

    let program = PathBuf::from(env::var("CALLBOARD")?);
    let _connect = Command::new(program.with_file_name("callboard-connect"))
        .args(["--server", node.address(), "--allow-host", &address.to_string()])
        .args(["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--log", "warn"])
        .kill_on_drop(true)
        .spawn()?;
    fs::write(
        "sink.yaml",
        format!("sinks:\n  shipments:\n    http:\n      url: http://{address}\n"),
    )?;
    let apply = ["--server", node.address(), "connectors", "apply", "sink.yaml"];
    let applied = timeout(Duration::from_mins(2), async {
        loop {
            let output = Command::new(&program).args(apply).output().await?;
            let is_starting = String::from_utf8_lossy(&output.stderr).contains("NO_HOST");
            if !is_starting {
                return std::io::Result::Ok(output);
            }
        }
    });
    let applied = applied.await??;
    assert!(applied.status.success(), "{applied:?}");

    node.client().call(Call::<()>::json("Order", "o1", "ship", &())).await?;
    let request = timeout(Duration::from_mins(2), receive(&receiver)).await??;
    assert!(request.ends_with(r#"{"order":"o1"}"#), "{request}");
    assert!(request.contains("event-key: o1\r\n") && request.contains("carrier: post\r\n"));
    Ok(())
}

/// Returns the first request with a JSON body. The sink may open other connections to check the address.
async fn receive(receiver: &TcpListener) -> std::io::Result<String> {
    loop {
        let (mut stream, _) = receiver.accept().await?;
        let mut request = Vec::new();
        while stream.read_buf(&mut request).await? > 0 {
            if request.ends_with(b"}") {
                stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
                return Ok(String::from_utf8_lossy(&request).into_owned());
            }
        }
    }
}
