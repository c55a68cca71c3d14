//! Tests clients that open a stream and then send nothing.

use callboard_proto::host::v1::{ConnectRequest, host_service_client::HostServiceClient};
use callboard_tests::local::LocalNode;
use callboard_transport::status::from_status;
use callboard_types::ErrorKind;
use futures::stream;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_never_sends_hello_is_rejected() {
    let node = LocalNode::start().await;
    let mut hosts = HostServiceClient::new(node.channel().await);
    let silence = stream::pending::<ConnectRequest>();
    let error = from_status(&hosts.connect(silence).await.expect_err("the host sent no Hello"));
    assert_eq!(error.kind, ErrorKind::InvalidArgument);
    assert!(error.message.contains("Hello in time"), "{error}");
}
