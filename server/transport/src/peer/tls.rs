//! Encrypts connections between nodes without any configured certificate.
//!
//! Each process generates a key pair at startup and presents the raw public key (RFC 7250). Nothing verifies who owns
//! that key, so TLS alone protects only against eavesdropping.
//!
//! Authentication comes from the handshake that follows. Each side proves that it knows the cluster secret, and the
//! proof covers the channel binding (RFC 9266), a value that is unique to the TLS connection. A man in the middle has a
//! separate connection to each side, so a proof that it relays is invalid.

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

/// The server and client TLS configurations for peer connections. Created once per identity.
#[derive(Clone, Debug)]
pub(super) struct PeerTls {
    pub(super) listening: Tls,
    dialing: Arc<ArcSwap<Dialing>>,
}

/// The TLS configuration for outgoing connections.
#[derive(Debug)]
pub(super) struct Dialing {
    pub(super) config: Arc<ClientConfig>,
    pub(super) name: Name,
}

/// The name that a dialed node's certificate must contain.
#[derive(Debug)]
pub(super) enum Name {
    /// Nodes have no certificates.
    None,
    /// The host of the dialed address.
    Host,
    /// One name that all nodes share.
    Shared(ServerName<'static>),
}

/// A verifier that accepts any public key, but checks that the server has the private key.
#[derive(Debug)]
struct AnyKey(WebPkiSupportedAlgorithms);

// === impl PeerTls ===

impl PeerTls {
    pub(super) fn new() -> Self {
        let provider = Arc::new(provider());
        let algorithms = provider.signature_verification_algorithms;
        let key =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new())
                .expect("the system provides random numbers");
        let key = PrivatePkcs8KeyDer::from(key.as_ref().to_vec()).into();
        let key = provider.key_provider.load_private_key(key).expect("the generated key is valid");
        let public = key.public_key().expect("an ECDSA key has a public key").to_vec();
        let certified_key = CertifiedKey::new(vec![CertificateDer::from(public)], key);
        let listening = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider supports TLS 1.3");
        let mut listening = listening.with_no_client_auth().with_cert_resolver(Arc::new(
            AlwaysResolvesServerRawPublicKeys::new(Arc::new(certified_key)),
        ));
        listening.send_tls13_tickets = 0;
        let dialing = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider supports TLS 1.3");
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

    /// Returns true if both sides present certificates.
    pub(super) fn is_mutual(&self) -> bool {
        !matches!(self.dialing.load().name, Name::None)
    }

    /// Starts TLS on a connection to `address`, which is host:port.
    pub(super) async fn connect(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> io::Result<(TlsStream<TcpStream>, Binding)> {
        let dialing = self.dialing.load_full();
        let name = match &dialing.name {
            // This name is never sent or checked, because raw keys have no names.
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
