//! Tests of nodes with certificates from the site's own CA.

use callboard_types::Millis;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};

use super::*;
use crate::certificates::{
    Files, TlsFileError,
    tests::{Ca, ca, issue},
};

fn valid_for(host: &str) -> CertificateParams {
    CertificateParams::new([host.to_owned()]).expect("a name")
}

fn load(
    params: &CertificateParams,
    issuer: &Ca,
    trusted: &[&Ca],
    name: Option<&'static str>,
) -> Result<MutualTls, TlsFileError> {
    let (certificate, key) = issue(issuer, params);
    let bundle: String = trusted.iter().map(|ca| ca.pem()).collect();
    let files = Files {
        certificate: certificate.as_bytes(),
        key: key.as_bytes(),
        client_ca: Some(bundle.as_bytes()),
    };
    MutualTls::new(files, name.map(|name| name.try_into().expect("a name")), Millis::now())
}

fn signed(issuer: &Ca, trusted: &[&Ca]) -> MutualTls {
    load(&valid_for("127.0.0.1"), issuer, trusted, None).expect("usable")
}

fn start(certificates: MutualTls) -> TestListener {
    TestListener::start(PeerIdentity::with_certificates(SECRET, certificates))
}

async fn meet(from: &TestListener, to: &TestListener) -> Result<PeerInfo, PeerError> {
    PeerDialer::new(from.identity.clone()).identify(&to.address()).await
}

#[tokio::test]
async fn a_node_needs_both_a_certificate_of_the_sites_ca_and_the_secret() {
    let site = ca("site", None);
    let other = ca("other", None);
    let member = start(signed(&site, &[&site]));
    for stranger in [start(signed(&other, &[&site, &other])), TestListener::start(node(2))] {
        for (from, to) in [(&stranger, &member), (&member, &stranger)] {
            let error = meet(from, to).await.expect_err("refused");
            assert!(matches!(error, PeerError::Certificate { .. }), "{error}");
        }
    }
    let second = start(signed(&site, &[&site]));
    meet(&second, &member).await.expect("it has both");
    second.identity.renew("the secret of another cluster", None::<&str>);
    assert!(meet(&second, &member).await.expect_err("refused").is_secret_mismatch());
}

#[tokio::test]
async fn plain_text_is_no_way_around_certificates() {
    let site = ca("site", None);
    let member = start(signed(&site, &[&site]));
    let old = PeerIdentity::with_protocols(SECRET, 1..=1);
    let at = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let old = TestListener::start_with(at, old, accept::Options::default());
    meet(&member, &old).await.expect_err("it is not called in plain text");
    let stripped = encryption::start_interceptor(&member, encryption::Interception::Strips).await;
    PeerDialer::new(old.identity.clone()).identify(&stripped).await.expect_err("nor served");
}

#[tokio::test]
async fn a_certificate_names_the_host_that_is_called_or_the_name_that_all_share() {
    let site = ca("site", None);
    let expecting =
        |name| start(load(&valid_for("nodes.test"), &site, &[&site], name).expect("usable"));
    let by_host = expecting(None);
    let by_name = expecting(Some("nodes.test"));
    meet(&by_name, &by_host).await.expect("it has that name");
    let text = meet(&by_host, &by_name).await.expect_err("refused").to_string();
    assert!(text.contains("not valid for name"), "{text}");
}

#[tokio::test]
async fn a_ca_is_rotated_node_by_node_while_each_reaches_all() {
    let old = ca("old", None);
    let new = ca("new", None);
    let [first, second, left_behind] = [(); 3].map(|()| start(signed(&old, &[&old])));
    for (issuer, trusted) in [(&old, &[&old, &new][..]), (&new, &[&old, &new]), (&new, &[&new])] {
        for node in [&first, &second] {
            node.identity.renew_certificates(signed(issuer, trusted));
            meet(&first, &second).await.expect("one way");
            meet(&second, &first).await.expect("and back");
        }
    }
    left_behind.identity.renew_certificates(signed(&old, &[&old, &new]));
    meet(&left_behind, &first).await.expect_err("the old CA is no longer taken");
    meet(&first, &left_behind).await.expect_err("in either direction");
}

#[test]
fn a_certificate_that_peers_would_refuse_is_not_taken_into_use() {
    let site = ca("site", None);
    let other = ca("other", None);
    let mut params = valid_for("nodes.test");
    let fault = load(&params, &other, &[&site], None).expect_err("of another CA");
    assert!(fault.reason.contains("cluster.tls_ca"), "{fault}");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let fault = load(&params, &site, &[&site], None).expect_err("for servers only");
    assert!(fault.reason.contains("clientAuth"), "{fault}");
}
