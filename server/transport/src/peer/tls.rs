//! Encryption between nodes, for which nobody has to prepare a certificate.
//!
//! Each process makes a key pair when it starts, and shows the public key (RFC 7250). Nobody asks whose it is: TLS keeps
//! listeners out, and the handshake after it proves the cluster's secret together with what only the two ends of this one
//! TLS connection know (RFC 9266). Somebody in between has two connections, and a proof made for one fails on the other.

use std::{io, sync::Arc};

use arc_swap::ArcSwap;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair},
};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        CertificateError, ClientConfig, DigitallySignedStruct, Error, ServerConfig,
        SignatureScheme,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
        pki_types::{
            CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
        },
        server::AlwaysResolvesServerRawPublicKeys,
        sign::CertifiedKey,
        version::TLS13,
    },
};

use super::MutualTls;
use crate::{
    accept::{Binding, Tls, binding_of},
    certificates::provider,
};

/// What the process shows and takes. Made once per identity.
#[derive(Clone, Debug)]
pub(super) struct PeerTls {
    pub(super) listening: Tls,
    dialing: Arc<ArcSwap<Dialing>>,
}

/// How other nodes are called.
#[derive(Debug)]
pub(super) struct Dialing {
    pub(super) config: Arc<ClientConfig>,
    pub(super) name: Name,
}

/// The name that the node which is called must have in its certificate.
#[derive(Debug)]
pub(super) enum Name {
    /// It has no certificate.
    None,
    /// The host of the address that is called.
    Host,
    /// The same for all nodes.
    Shared(ServerName<'static>),
}

/// Takes every key, and makes sure that the other side has the private one.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

// === impl PeerTls ===

impl PeerTls {
    pub(super) fn new() -> Self {
        let provider = Arc::new(provider());
        let algorithms = provider.signature_verification_algorithms;
        let key =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new())
                .expect("the machine has random numbers");
        let key = PrivatePkcs8KeyDer::from(key.as_ref().to_vec()).into();
        let key = provider.key_provider.load_private_key(key).expect("it was just made");
        let public = key.public_key().expect("keys of this kind tell theirs").to_vec();
        let shown = CertifiedKey::new(vec![CertificateDer::from(public)], key);
        let listening = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has it");
        let mut listening = listening
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(Arc::new(shown))));
        listening.send_tls13_tickets = 0;
        let dialing = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has it");
        let dialing = dialing
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyKey(algorithms)))
            .with_no_client_auth();
        let dialing = Dialing { config: Arc::new(dialing), name: Name::None };
        Self {
            listening: Tls::or_plain(listening),
            dialing: Arc::new(ArcSwap::from_pointee(dialing)),
        }
    }

    pub(super) fn mutual(MutualTls { listening, dialing }: MutualTls) -> Self {
        Self { listening: Tls::new(listening), dialing: Arc::new(ArcSwap::from_pointee(dialing)) }
    }

    pub(super) fn renew(&self, MutualTls { listening, dialing }: MutualTls) {
        self.listening.replace(listening);
        self.dialing.store(Arc::new(dialing));
    }

    /// True if both sides show certificates.
    pub(super) fn is_mutual(&self) -> bool {
        !matches!(self.dialing.load().name, Name::None)
    }

    /// Encrypts a connection that was made to `address`, a host:port.
    pub(super) async fn connect(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> io::Result<(TlsStream<TcpStream>, Binding)> {
        let dialing = self.dialing.load_full();
        let name = match &dialing.name {
            // It is sent to nobody: keys have no names.
            Name::None => ServerName::IpAddress(stream.peer_addr()?.ip().into()),
            Name::Host => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
                    .map_err(io::Error::other)?
            }
            Name::Shared(name) => name.clone(),
        };
        let stream = TlsConnector::from(Arc::clone(&dialing.config)).connect(name, stream).await?;
        let binding = binding_of(stream.get_ref().1).map_err(io::Error::other)?;
        Ok((stream, binding))
    }
}

// === impl AnyKey ===

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _key: &CertificateDer<'_>,
        _chain: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _key: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
