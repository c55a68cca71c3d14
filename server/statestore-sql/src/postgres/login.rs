//! Configures tokio-postgres with the same host, user and TLS settings as sea-orm's driver, which runs the migrations.

use std::{env, fmt::Display, fs, net::IpAddr, sync::Arc, time::Duration};

use percent_encoding::percent_decode_str;
use sqlx::{
    ConnectOptions as _,
    postgres::{PgConnectOptions, PgSslMode},
};
use tokio::net::lookup_host;
use tokio_postgres::{
    Config,
    config::{ChannelBinding, SslMode},
};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::rustls::{
    self, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WantsClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};
use url::Url;

use super::connection::Connection;
use crate::shared::dialect::{ConnectError, Target};

fn refused(error: impl Display) -> ConnectError {
    ConnectError::Refused(error.to_string())
}

pub(super) async fn connect(target: &Target) -> Result<Connection, ConnectError> {
    let url = Url::parse(&target.url).map_err(refused)?;
    // sqlx completes the URL from libpq's environment variables and password file.
    let options = PgConnectOptions::from_url(&url).map_err(refused)?;
    let mut config = Config::new();
    config.port(options.get_port()).user(options.get_username());
    config.dbname(options.get_database().unwrap_or(options.get_username()));
    config.application_name(options.get_application_name().unwrap_or(super::APPLICATION_NAME));
    if let Some(startup_options) = options.get_options() {
        config.options(startup_options);
    }
    // sqlx reveals the password only in a URL, and cannot build one for every user and host.
    let login = options.clone().username("user").socket("/socket").to_url_lossy();
    config.password(Vec::from_iter(percent_decode_str(login.password().unwrap_or_default())));
    // Without keepalive, an idle connection to a dead machine stays open for hours. The intervals are whole seconds.
    let pause = target.lease.max(Duration::from_secs(1));
    config.keepalives_idle(pause).keepalives_interval(pause).tcp_user_timeout(pause);
    config.channel_binding(ChannelBinding::Disable).ssl_mode(match options.get_ssl_mode() {
        PgSslMode::Disable | PgSslMode::Allow => SslMode::Disable,
        PgSslMode::Prefer => SslMode::Prefer,
        PgSslMode::Require | PgSslMode::VerifyCa | PgSslMode::VerifyFull => SslMode::Require,
    });
    // An unusable client certificate is an error only if the server offers TLS. To find that out, connect with a
    // configuration that trusts no server.
    let (tls, tls_error) = match (tls(&url, options.get_ssl_mode()), options.get_ssl_mode()) {
        (Err(error), PgSslMode::Prefer) => {
            (builder(Some(RootCertStore::empty()), true)?.with_no_client_auth(), Some(error))
        }
        (tls, _) => (tls?, None),
    };
    let tls = MakeRustlsConnect::new(tls);
    let host = match options.get_socket() {
        Some(folder) => folder.to_string_lossy(),
        None => options.get_host().trim_matches(['[', ']']).into(),
    };
    config.host(&*host);
    if options.get_socket().is_some() || host.starts_with('/') {
        return Connection::open(&config, tls, target.modes.pooled).await;
    }
    // The driver would try the host's next address after any error, and so hide a wrong password or a failed handshake.
    let name = setting(&url, "hostaddr", "PGHOSTADDR").filter(|it| it.parse::<IpAddr>().is_ok());
    let addresses = lookup_host((name.as_deref().unwrap_or(&host), 0)).await;
    let mut reasons = Vec::new();
    for address in addresses.map_err(|error| ConnectError::io(&error))? {
        let mut config = config.clone();
        config.hostaddr(address.ip());
        match Connection::open(&config, tls.clone(), target.modes.pooled).await {
            Err(ConnectError::Unavailable(why)) => reasons.push(why),
            Err(error @ ConnectError::Tls(_)) => return Err(tls_error.unwrap_or(error)),
            answer => return answer,
        }
    }
    reasons.dedup();
    Err(ConnectError::Unavailable(reasons.join("; ")))
}

fn parameter(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().find(|(other, _)| other == name).map(|(_, value)| value.into_owned())
}

fn setting(url: &Url, name: &str, variable: &str) -> Option<String> {
    parameter(url, name).or_else(|| env::var(variable).ok())
}

/// Reads a setting that is the path of a PEM file, or the contents of one.
fn pem(setting: &str) -> Result<Vec<u8>, ConnectError> {
    if setting.trim_start().starts_with("-----BEGIN") {
        return Ok(setting.into());
    }
    fs::read(setting)
        .map_err(|error| ConnectError::Unavailable(format!("{setting} cannot be read: {error}")))
}

fn certificates(setting: &str) -> Result<Vec<CertificateDer<'static>>, ConnectError> {
    let certificates: Result<_, _> = CertificateDer::pem_slice_iter(&pem(setting)?).collect();
    certificates.map_err(|error| refused(format!("a certificate of store.url is invalid: {error}")))
}

fn tls(url: &Url, mode: PgSslMode) -> Result<ClientConfig, ConnectError> {
    let mut roots = None;
    if matches!(mode, PgSslMode::VerifyCa | PgSslMode::VerifyFull) {
        let roots = roots.insert(RootCertStore::empty());
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let custom_roots =
            parameter(url, "sslrootcert").map(|file| certificates(&file)).transpose()?;
        custom_roots.into_iter().flatten().try_for_each(|root| roots.add(root)).map_err(refused)?;
    }
    let builder = builder(roots, matches!(mode, PgSslMode::VerifyFull))?;
    match (setting(url, "sslcert", "PGSSLCERT"), setting(url, "sslkey", "PGSSLKEY")) {
        _ if matches!(mode, PgSslMode::Disable | PgSslMode::Allow) => {
            Ok(builder.with_no_client_auth())
        }
        (None, None) => Ok(builder.with_no_client_auth()),
        (Some(certificate), Some(key)) => {
            let key = PrivateKeyDer::from_pem_slice(&pem(&key)?);
            let key = key.map_err(|error| refused(format!("no keys found in sslkey: {error}")))?;
            let config = builder.with_client_auth_cert(certificates(&certificate)?, key);
            config.map_err(|error| ConnectError::tls(&error.to_string(), ""))
        }
        _ => Err(refused("sslcert and sslkey must be given together")),
    }
}

fn builder(
    roots: Option<RootCertStore>,
    checks_name: bool,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, ConnectError> {
    #[expect(deprecated, reason = "the recommended replacement needs a large C library")]
    let provider = Arc::new(ring::default_provider());
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Arc::new(Verifier { roots, checks_name, algorithms });
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Ok(builder.map_err(refused)?.dangerous().with_custom_certificate_verifier(verifier))
}

/// Verifies the server's certificate as far as the TLS mode asks.
#[derive(Debug)]
struct Verifier {
    /// The trusted CAs, or `None` to accept any certificate.
    roots: Option<RootCertStore>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
