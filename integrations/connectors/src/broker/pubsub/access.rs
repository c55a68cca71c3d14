//! Decides which endpoint a Pub/Sub connector uses, and which credentials that endpoint may receive.

use std::time::Duration;

use google_cloud_auth::credentials::{
    self,
    service_account::{self, AccessSpecifier},
};
use serde_json::Value;
use tokio_rustls::rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use tonic::transport::{self, Certificate, ClientTlsConfig, Endpoint};
use url::{Host, Url};

use super::{Connection, Resource, Settings, invalid};
use crate::{
    error::{Error, Result, with_causes},
    policy::Policy,
    tls::Tls,
};

/// The global endpoint, which is also the audience of tokens.
const SERVICE: &str = "https://pubsub.googleapis.com/";
const SCOPE: &str = "https://www.googleapis.com/auth/pubsub";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A failed acknowledgement has a cause for each of its ids in a header.
const HEADER_BYTES_MAX: u32 = 4 << 20;
const KEY_FIELDS: [&str; 4] = ["client_email", "private_key", "private_key_id", "project_id"];

/// A validated endpoint with its identity.
pub(super) struct Access {
    endpoint: Endpoint,
    identity: Identity,
}

enum Identity {
    Anonymous,
    ServiceAccount(Value),
    Process,
}

impl Access {
    pub(super) fn new(settings: &Settings, policy: &Policy) -> Result<Self> {
        let Settings { emulator, endpoint, credentials, tls, .. } = settings;
        if let Some(emulator) = emulator {
            if endpoint.is_some() || credentials.is_some() || tls.is_some() {
                return Err(invalid("`emulator` excludes `endpoint`, `credentials` and `tls`"));
            }
            let endpoint = endpoint_of(&policy.url(emulator, &[("http", 80)])?)?;
            return Ok(Self { endpoint, identity: Identity::Anonymous });
        }
        let url = policy.url(endpoint.as_deref().unwrap_or(SERVICE), &[("https", 443)])?;
        let tls = tls.clone().unwrap_or_default();
        let identity = match credentials {
            Some(name) => Identity::ServiceAccount(service_account_key(&policy.secret(name)?)?),
            None => {
                policy.check_cloud_identity()?;
                check_recipient(&url, &tls)?;
                Identity::Process
            }
        };
        let endpoint = endpoint_of(&url)?.tls_config(tls_config(&tls, policy)?);
        Ok(Self { endpoint: endpoint.map_err(|error| invalid(&with_causes(&error)))?, identity })
    }

    /// Starts obtaining tokens. The first request opens the connection.
    pub(super) fn open(self, resource: Resource) -> Result<Connection> {
        let credentials = match self.identity {
            Identity::Anonymous => None,
            // The key signs its own tokens, so no URL in it is ever used.
            Identity::ServiceAccount(key) => Some(
                service_account::Builder::new(key)
                    .with_access_specifier(AccessSpecifier::from_audience(SERVICE))
                    .build(),
            ),
            Identity::Process => Some(credentials::Builder::default().with_scopes([SCOPE]).build()),
        };
        let credentials = credentials.transpose().map_err(|error| {
            Error::Broker(format!("cannot load the credentials for Pub/Sub: {error}"))
        })?;
        Ok(Connection { channel: self.endpoint.connect_lazy(), credentials, resource })
    }
}

/// The process's token may be valid for all of Google Cloud, so a definition cannot direct it to another machine.
fn check_recipient(url: &Url, tls: &Tls) -> Result<()> {
    match url.host() {
        Some(Host::Domain(name)) if name.ends_with(".googleapis.com") && tls.ca.is_none() => Ok(()),
        Some(Host::Ipv4(address)) if address.is_loopback() => Ok(()),
        Some(Host::Ipv6(address)) if address.is_loopback() => Ok(()),
        _ => Err(invalid(
            "the identity of the process is sent only to *.googleapis.com without tls.ca, or to a loopback address; \
             add `credentials`",
        )),
    }
}

/// Accepts only service account keys. Other types of credentials name URLs, files or commands for the library to use.
fn service_account_key(text: &str) -> Result<Value> {
    let key: Value = serde_json::from_str(text).unwrap_or_default();
    if key["type"] != "service_account" || !KEY_FIELDS.iter().all(|name| key[name].is_string()) {
        return Err(invalid(
            "the credentials must be the JSON key of a service account; for any other type, give callboard-connect \
             GOOGLE_APPLICATION_CREDENTIALS and --allow-cloud-identity",
        ));
    }
    // The library's own error may quote a line of the key.
    PrivatePkcs8KeyDer::from_pem_slice(key["private_key"].as_str().unwrap_or_default().as_bytes())
        .map_err(|_| invalid("the private_key of the credentials is not a PKCS #8 key in PEM"))?;
    Ok(key)
}

fn endpoint_of(url: &Url) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(url.origin().ascii_serialization());
    Ok(endpoint
        .map_err(|error| invalid(&with_causes(&error)))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_max_header_list_size(HEADER_BYTES_MAX))
}

fn tls_config(tls: &Tls, policy: &Policy) -> Result<ClientTlsConfig> {
    // Tonic builds its own configuration. This call validates the section, with the usual errors.
    tls.client_config(policy)?;
    let config = ClientTlsConfig::new().timeout(CONNECT_TIMEOUT);
    let config = match &tls.ca {
        Some(ca) => config.ca_certificate(Certificate::from_pem(policy.text(ca)?)),
        None => config.with_native_roots(),
    };
    let (Some(certificate), Some(key)) = (&tls.certificate, &tls.key) else { return Ok(config) };
    let identity = transport::Identity::from_pem(policy.text(certificate)?, policy.secret(key)?);
    Ok(config.identity(identity))
}
