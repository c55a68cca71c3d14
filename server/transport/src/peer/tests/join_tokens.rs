//! Tests of which join tokens are exchanged for the secret, and of the errors for the others.

use super::{
    encryption::{Interception, start_interceptor},
    *,
};

const HOUR_MS: u64 = 3_600_000;

fn token_of(issuer: &PeerIdentity) -> JoinToken {
    issuer.accept_join_tokens(&ClusterClock::own());
    issuer.issue_join_token(HOUR_MS).expect("issued")
}

async fn redeem(token: &JoinToken, address: &str) -> Result<bytes::Bytes, PeerError> {
    PeerIdentity::new("not the secret").redeem(token, address).await
}

async fn assert_refused(token: &JoinToken, address: &str, why: &str) {
    let text = redeem(token, address).await.expect_err(why).to_string();
    assert!(text.contains(why), "{text}");
}

#[tokio::test]
async fn any_member_gives_the_secret_for_a_token_until_it_expires_by_the_clusters_clock() {
    let issuer = node(1);
    let member = TestListener::start(node(2));
    let clock = ClusterClock::unsynced();
    member.identity.accept_join_tokens(&clock);
    let early = redeem(&token_of(&node(3)), &member.address()).await.expect_err("no time yet");
    assert!(!early.is_refusal(), "{early}");
    clock.set(0, 0);
    issuer.accept_join_tokens(&clock);
    let text = issuer.issue_join_token(HOUR_MS).expect("issued").expose();
    let token: JoinToken = format!(" '{text}'\r\n").parse().expect("as people paste it");
    assert_eq!(redeem(&token, &member.address()).await.expect("granted"), SECRET);
    clock.set(HOUR_MS.cast_signed() * 1_000, 0);
    assert_refused(&token, &member.address(), "expired").await;
    let prolonged = text.replacen('.', ".9", 1).parse().expect("it reads like a token");
    assert_refused(&prolonged, &member.address(), "was altered").await;
}

#[tokio::test]
async fn a_token_of_another_cluster_or_of_the_previous_secret_is_refused() {
    let member = TestListener::start(node(1));
    let token = token_of(&member.identity);
    let foreign = token_of(&node_of("cluster-b", SECRET, 1));
    assert_refused(&foreign, &member.address(), "belongs to another cluster").await;
    member.identity.renew("the secret that comes after", Some(SECRET));
    assert_refused(&token, &member.address(), "secret has changed").await;
}

#[tokio::test]
async fn the_secret_is_not_sent_through_a_man_in_the_middle() {
    let member = TestListener::start(node(1));
    let token = token_of(&member.identity);
    assert_refused(
        &token,
        &start_interceptor(&member, Interception::Reads).await,
        "refused this node",
    )
    .await;
    assert_refused(
        &token,
        &start_interceptor(&member, Interception::Strips).await,
        "does not support join tokens",
    )
    .await;
    let mut client = HandshakeServiceClient::new(plain(&member).await);
    let status = client.redeem(RedeemRequest::default()).await.expect_err("plain text");
    assert!(status.message().contains("TLS only"), "{status}");
}

#[tokio::test]
async fn a_new_node_rejects_a_secret_from_a_server_that_cannot_prove_the_token() {
    let options = accept::Options { tls: Some(node(9).tls()), ..accept::Options::default() };
    let (acceptor, mut queues) = listen((Ipv4Addr::LOCALHOST, 0).into(), options, 1).expect("bind");
    let address = acceptor.local_address().to_string();
    tokio::spawn(acceptor.run(CancellationToken::new()));
    let server = Server::builder().add_service(HandshakeServiceServer::new(Echo));
    tokio::spawn(server.serve_with_incoming(queues.pop().expect("one queue")));
    assert_refused(&token_of(&node(1)), &address, "does not have the secret").await;
}

#[test]
fn a_token_expires_within_a_week_and_is_read_only_whole() {
    let issuer = node(1);
    let text = token_of(&issuer).expose();
    for lasts_ms in [0, 7 * 24 * HOUR_MS + 1, u64::MAX] {
        let error = issuer.issue_join_token(lasts_ms).expect_err("out of range");
        assert_eq!(error.kind, ErrorKind::InvalidArgument);
    }
    for end in 0..text.len() {
        text[..end].parse::<JoinToken>().expect_err("cut off");
    }
}
