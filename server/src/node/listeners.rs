//! Binds the ports for callers, hosts and other nodes. The module `monitoring` binds the admin port, which opens
//! earlier.

use std::net::{Ipv4Addr, SocketAddr};

use callboard_transport::{accept, peer::PeerIdentity};

use super::{Background, Error, Secrets, certificates::Certificates, config_error, peers, reload};
use crate::Config;

/// The number of connections that a single worker serves alone. It shares further ones with a second thread.
const SINGLE_THREAD_CONNECTIONS: usize = 32;

/// The bound ports of a node.
pub(super) struct Listeners {
    pub(super) gateway: (accept::Acceptor, Vec<accept::Incoming>),
    /// The gateway's certificates, if it uses TLS.
    certificates: Option<Certificates>,
    pub(super) peer: Option<(accept::Acceptor, accept::Incoming)>,
    /// The credentials for authenticating to other nodes. `None` on a standalone node.
    secrets: Option<Secrets>,
}

/// The addresses that the ports are bound to.
#[derive(Clone, Copy)]
pub(super) struct Addresses {
    pub(super) gateway: SocketAddr,
    pub(super) peer: Option<SocketAddr>,
}

impl Listeners {
    pub(super) fn bind(config: &Config) -> Result<Self, Error> {
        let certificates = Certificates::load(&config.listen).map_err(Error::Certificate)?;
        let has_cores = std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1);
        let has_extra_thread = config.worker_count() == 1 && has_cores;
        let limits = accept::Options {
            connections_max: config.listen.connections_max,
            connections_per_ip_max: config.listen.connections_per_ip_max,
            tls: certificates.as_ref().map(Certificates::tls),
            http1: true,
            spread_above: if has_extra_thread { SINGLE_THREAD_CONNECTIONS } else { 0 },
            ..accept::Options::default()
        };
        let to_error = |address| move |error| Error::Listen { address, error };
        let address = config.listen.gateway;
        let threads = config.worker_count() + usize::from(has_extra_thread);
        let gateway = accept::listen(address, limits, threads).map_err(to_error(address))?;
        let secrets = Secrets::load(config).map_err(|error| config_error(&error))?;
        let mut peer = None;
        if let Some(secrets) = &secrets {
            let limits = accept::Options {
                connections_max: peers::LIMITS.0,
                connections_per_ip_max: peers::LIMITS.1,
                tls: Some(secrets.identity().tls()),
                ..accept::Options::default()
            };
            let address = config.listen.peer;
            let (acceptor, mut incoming_streams) =
                accept::listen(address, limits, 1).map_err(to_error(address))?;
            peer = incoming_streams.pop().map(|incoming| (acceptor, incoming));
        }
        Ok(Self { gateway, certificates, peer, secrets })
    }

    /// Redeems the join token, if any, and starts reloading certificates and secrets. Returns the node's peer
    /// credentials, or `None` on a standalone node.
    pub(super) async fn start_credentials(
        &mut self,
        background: &mut Background,
    ) -> Result<Option<PeerIdentity>, Error> {
        if let Some(certificates) = self.certificates.take() {
            background.spawn(reload::reload_periodically(certificates));
        }
        let Some(secrets) = self.secrets.take() else { return Ok(None) };
        let identity = secrets.identity();
        secrets.start(background).await?;
        Ok(Some(identity))
    }

    pub(super) fn addresses(&self) -> Addresses {
        Addresses {
            gateway: self.gateway.0.local_address(),
            peer: self.peer.as_ref().map(|(acceptor, _)| acceptor.local_address()),
        }
    }
}

impl Addresses {
    /// Returns the advertised gateway address and peer address. `own_ip` replaces an unspecified listen address.
    pub(super) fn advertised(&self, config: &Config, own_ip: Option<Ipv4Addr>) -> (String, String) {
        let advertised = |given: &str, bound: SocketAddr| match (given, own_ip) {
            ("", Some(ip)) if bound.ip().is_unspecified() => format!("{ip}:{}", bound.port()),
            ("", _) => bound.to_string(),
            (given, _) => given.to_owned(),
        };
        let gateway = advertised(&config.listen.advertise, self.gateway);
        let peer = self.peer.map(|bound| advertised(&config.listen.advertise_peer, bound));
        (gateway, peer.unwrap_or_default())
    }
}
