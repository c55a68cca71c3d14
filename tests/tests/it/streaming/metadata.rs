//! Tests the metadata that an action attaches to its reply.

use callboard_transport::status;

use super::*;

#[tokio::test]
async fn reply_metadata_comes_with_replies_and_errors_but_not_in_error_metadata() {
    for gateway in GATEWAYS {
        let fixture = Fixture::served(gateway).await;
        let reply = fixture.caller.invoke(fixture.call("tag", 1)).await.expect("answered");
        assert_eq!(reply.metadata["etag"], "x");
        let mut stream = fixture.caller.stream().await;
        stream.send(vec![(1, fixture.call("tag", 2)), (2, fixture.call("fail", 3))]).await;
        assert_eq!(stream.reply().await.1.expect("answered").metadata["etag"], "xx");
        let error = status::to_proto(&stream.reply().await.1.expect_err("failed"));
        assert_eq!((error.reply_metadata["etag"].as_str(), error.metadata.len()), ("xxx", 0));
        let error = fixture.caller.invoke(fixture.call("fail", 1)).await.expect_err("failed");
        assert!(error.metadata.is_empty(), "{error:?}");
    }
}

#[tokio::test]
async fn too_much_metadata_discards_the_turn() {
    let fixture = Fixture::served(OWNER).await;
    for action in ["tag", "fail", "rows"] {
        let reading = fixture.read(&fixture.call(action, limits::METADATA_BYTES_MAX)).await;
        assert_eq!(error_of(reading).await, ErrorKind::MetadataTooLarge);
    }
    assert_eq!(fixture.caller.invoke(fixture.call("tag", 1)).await.expect("answered").revision, 1);
}

#[tokio::test]
async fn a_stored_outcome_keeps_its_metadata_and_whether_it_streamed() {
    let mut node = LocalNode::start().await;
    serve(node.host(report()).await);
    let caller = node.caller().await;
    // The first outcome is stored in the actor's row. The second is too large for the row and is stored separately.
    let tags = [1, 4_000].map(|bytes| (bytes, call("Report", "r", "tag", &bytes.to_string())));
    for (_, tag) in &tags {
        caller.invoke(tag.clone()).await.expect("answered");
    }
    let rows = call("Report", "r", "rows", "2");
    caller.read(rows.clone()).await.expect("taken").rest().await.1.expect("committed");
    node.restart().await;
    let caller = node.caller().await;
    for (bytes, tag) in tags {
        assert_eq!(caller.invoke(tag).await.expect("stored").metadata["etag"].len(), bytes);
    }
    assert_eq!(error_of(caller.read(rows).await.expect("taken")).await, ErrorKind::MessagesNotKept);
}
