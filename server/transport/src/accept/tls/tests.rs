//! Tests TLS against a real tonic server: which clients are served or rejected, and which client identity services see.

use std::{net::SocketAddr, ops::Range, time::Duration};

use callboard_types::Millis;
use http::Request;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use time::{Duration as TimeSpan, OffsetDateTime};
use tokio::{io::AsyncWriteExt as _, sync::mpsc};
use tokio_util::sync::CancellationToken;
use tonic::{
    body::Body,
    transport::{
        Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, server::TcpConnectInfo,
    },
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::util::MapRequestLayer;

use super::*;
use crate::{
    accept::{
        ConnectInfo, Options, listen,
        tests::{Fixture, closed},
    },
    certificates::{Files, server_config},
    server::configure,
};

struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Self(CertifiedIssuer::self_signed(params, key).expect("signed"))
    }

    fn issue(&self, name: &str) -> (String, String) {
        self.issue_for(name, -1..1)
    }

    /// Issues a certificate that is valid for the given range of days, relative to today.
    fn issue_for(&self, name: &str, days: Range<i64>) -> (String, String) {
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        let now = OffsetDateTime::now_utc();
        (params.not_before, params.not_after) =
            (now + TimeSpan::days(days.start), now + TimeSpan::days(days.end));
        params.distinguished_name.push(DnType::CommonName, "somebody");
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.0).expect("signed");
        (certificate.pem(), key.serialize_pem())
    }

    /// Returns the TLS configuration of a loopback listener that trusts client certificates from the same CA.
    fn tls(&self) -> Tls {
        let (certificate, key) = self.issue("127.0.0.1");
        let ca = self.0.pem();
        let files = Files {
            certificate: certificate.as_bytes(),
            key: key.as_bytes(),
            client_ca: Some(ca.as_bytes()),
        };
        Tls::new(server_config(files, Millis::now()).expect("good files"))
    }

    async fn connect(
        &self,
        address: SocketAddr,
        client: Option<(String, String)>,
    ) -> Result<Channel, tonic::transport::Error> {
        let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(self.0.pem()));
        if let Some((certificate, key)) = client {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        let endpoint = Endpoint::from_shared(format!("https://{address}")).expect("an address");
        endpoint.tls_config(tls)?.connect().await
    }
}

async fn is_served(channel: Channel) -> Result<(), tonic::Status> {
    HealthClient::new(channel).check(HealthCheckRequest::default()).await.map(drop)
}

#[tokio::test]
async fn a_stalled_handshake_is_closed_and_does_not_delay_other_clients() {
    let ca = Ca::new();
    let preface_timeout = Duration::from_secs(1);
    let tls = Some(ca.tls());
    let server = Fixture::start(Options { preface_timeout, tls, ..Options::default() });
    let mut slow = Vec::new();
    for opening in [&[][..], &[HANDSHAKE_RECORD], &[HANDSHAKE_RECORD, 3, 1, 2, 0, 1, 0, 1]] {
        let mut stream = server.connect().await;
        stream.write_all(opening).await.expect("sent");
        slow.push(stream);
    }
    let channel = ca.connect(server.address, None).await.expect("TLS");
    is_served(channel).await.expect("served");
    for stream in slow {
        closed(stream).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn plain_text_is_closed_at_once_where_tls_is_spoken() {
    let patient = Duration::from_secs(3_600);
    let tls = Some(Ca::new().tls());
    let server = Fixture::start(Options { preface_timeout: patient, tls, ..Options::default() });
    for opening in ["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "?"] {
        let mut stream = server.connect().await;
        stream.write_all(opening.as_bytes()).await.expect("sent");
        closed(stream).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn services_know_who_showed_a_good_certificate_and_others_are_not_served() {
    let ca = Ca::new();
    let other = Ca::new();
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let options = Options { tls: Some(ca.tls()), ..Options::default() };
    let (acceptor, mut queues) = listen(any_port, options, 1).expect("bound");
    let address = acceptor.local_address();
    let shutdown = CancellationToken::new();
    tokio::spawn(acceptor.run(shutdown.clone()));
    let (tell, mut received) = mpsc::unbounded_channel();
    let look = move |request: Request<Body>| {
        let known = request.extensions();
        let client = known.get::<ConnectInfo>().expect("known").certificate().cloned();
        let _ = tell.send((client, known.get::<TcpConnectInfo>().cloned()));
        request
    };
    let serving = configure(Server::builder())
        .layer(MapRequestLayer::new(look))
        .add_service(tonic_health::server::health_reporter().1)
        .serve_with_incoming(queues.pop().expect("one queue"));
    tokio::spawn(serving);
    for (shown, name) in [(None, None), (Some(ca.issue("web.example")), Some("web.example"))] {
        let channel = ca.connect(address, shown).await.expect("TLS");
        is_served(channel).await.expect("served");
        let (client, tcp) = received.recv().await.expect("a request came");
        assert_eq!(client.as_ref().map(|client| client.name.as_str()), name);
        assert!(client.is_none_or(|client| client.expires_at > Millis::now()));
        assert!(tcp.expect("libraries look for it").remote_addr.is_some());
    }
    for (bad, why) in [
        (other.issue("web.example"), "signed by another CA"),
        (ca.issue_for("web.example", -3..-1), "expired"),
        (ca.issue_for("web.example", 1..3), "not valid yet, or the clock here is slow"),
    ] {
        // With TLS 1.3, the client sees the rejection only on its first call.
        if let Ok(channel) = ca.connect(address, Some(bad)).await {
            is_served(channel).await.expect_err(why);
        }
    }
    assert!(received.try_recv().is_err(), "no request reached the service");
    shutdown.cancel();
}
