//! Tests that peer traffic cannot be read or downgraded, and that the secret can be rotated.

use tokio::net::TcpListener;

use super::*;

/// The behaviour of a man-in-the-middle proxy.
#[derive(Clone, Copy)]
pub(super) enum Interception {
    /// Terminates TLS from one side and opens a new TLS connection to the other.
    Reads,
    /// Blocks TLS to force a downgrade to plain text.
    Strips,
}

/// Starts a man-in-the-middle proxy and returns its address.
pub(super) async fn start_interceptor(listening: &TestListener, how: Interception) -> String {
    let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bind");
    let at = socket.local_addr().expect("bound").to_string();
    let to = listening.address;
    let tls = PeerTls::new();
    tokio::spawn(async move {
        while let Ok((mut from, _)) = socket.accept().await {
            let mut on = TcpStream::connect(to).await.expect("the node is there");
            let tls = tls.clone();
            tokio::spawn(async move {
                let mut first = [0];
                let seen = from.peek(&mut first).await;
                match how {
                    Interception::Reads => {
                        let mut from = tls.listening.accept(from).await.expect("it trusts any key");
                        let (mut on, _) = tls.connect(on, "").await.expect("so does the other one");
                        tokio::io::copy_bidirectional(&mut from, &mut on).await.map(drop)
                    }
                    Interception::Strips if seen.is_ok() && first == [22] => Ok(()),
                    Interception::Strips => {
                        tokio::io::copy_bidirectional(&mut from, &mut on).await.map(drop)
                    }
                }
            });
        }
    });
    at
}

#[tokio::test]
async fn a_man_in_the_middle_can_neither_read_nor_downgrade_a_connection() {
    let listening = TestListener::start(node(1));
    let dialer = PeerDialer::new(node(2));
    let read = dialer
        .identify(&start_interceptor(&listening, Interception::Reads).await)
        .await
        .expect_err("refused");
    assert!(read.is_secret_mismatch(), "{read}");
    let stripped =
        dialer.identify(&start_interceptor(&listening, Interception::Strips).await).await;
    let text = stripped.expect_err("refused").to_string();
    assert!(text.contains("both nodes support TLS"), "{text}");
    dialer.identify(&listening.address()).await.expect("without them all is well");
}

#[tokio::test]
async fn a_node_of_a_release_without_encryption_is_spoken_to_in_plain_text() {
    let old = PeerIdentity::with_protocols(SECRET, 1..=1);
    old.set_membership("cluster-a", NodeId(1));
    let at = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listening = TestListener::start_with(at, old, accept::Options::default());
    let mut client = client(&node(2), 1, &listening.address());
    client.renew_lease(renewal(2)).await.expect("served");
}

#[tokio::test]
async fn a_secret_is_changed_node_by_node_while_each_reaches_all() {
    const NEW: &str = "the secret that comes after";
    let nodes = [TestListener::start(node(1)), TestListener::start(node(2))];
    let all_meet = async |when: &str| {
        for (from, to) in [(0, 1), (1, 0)] {
            let dialer = PeerDialer::new(nodes[from].identity.clone());
            let met = dialer.identify(&nodes[to].address()).await;
            met.unwrap_or_else(|error| panic!("{when}, {from} to {to}: {error}"));
        }
    };
    all_meet("before").await;
    nodes[0].identity.renew(NEW, Some(SECRET));
    all_meet("one has the new one").await;
    nodes[1].identity.renew(NEW, Some(SECRET));
    all_meet("both have it").await;
    nodes[0].identity.renew(NEW, None::<&str>);
    all_meet("one has forgotten the old one").await;
    let late = PeerDialer::new(node(3)).identify(&nodes[0].address()).await.expect_err("refused");
    assert!(late.is_secret_mismatch(), "{late}");
}
