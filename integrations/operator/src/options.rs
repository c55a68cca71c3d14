//! The command line.

use std::collections::BTreeSet;

use clap::{Parser, Subcommand};

use crate::template::PodUser;

/// Run Callboard on Kubernetes
///
/// The operator manages the resources ActorSystem, ActorHost and Activator. It must run inside the Kubernetes cluster,
/// because it connects to the nodes' Services. Its replicas elect a leader with a Lease in their own namespace.
#[derive(Debug, Parser)]
#[command(version)]
pub(crate) struct Options {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// Namespaces to manage, separated by commas [default: all]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    namespaces: Vec<String>,
    /// Callboard image for each new ActorSystem that names none
    #[arg(long, default_value = concat!("callboard:", env!("CARGO_PKG_VERSION")))]
    pub(crate) image: String,
    /// DNS domain of the Kubernetes cluster
    #[arg(long, value_name = "DOMAIN", default_value = "cluster.local")]
    pub(crate) cluster_domain: String,
    /// User of the Pods that the operator creates [default: assigned on OpenShift, otherwise fixed]
    #[arg(long, value_name = "USER")]
    pub(crate) pod_user: Option<PodUser>,
    /// Port for /healthz, /readyz and /metrics, on all addresses of the Pod
    #[arg(long, value_name = "PORT", default_value_t = 7075)]
    pub(crate) admin_port: u16,
    /// Name of this replica in the Lease, which must differ from the others [default: a random name]
    #[arg(long, value_name = "NAME")]
    identity: Option<String>,
    /// Log filter, such as debug or callboard_operator=debug
    #[arg(long, value_name = "FILTER", default_value = "callboard_operator=info")]
    pub(crate) log: String,
    /// Log format
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub(crate) log_format: String,
}

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum Command {
    /// Print the CustomResourceDefinitions as YAML
    Crds {
        /// Print a JSON list instead
        #[arg(long)]
        json: bool,
    },
}

impl Options {
    pub(crate) fn identity(&self) -> String {
        self.identity.clone().unwrap_or_else(callboard::raw::request_id)
    }

    /// Returns the namespaces to watch. `None` stands for the whole Kubernetes cluster.
    pub(crate) fn scopes(&self) -> BTreeSet<Option<String>> {
        let names = self.namespaces.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
        let names: BTreeSet<_> = names.map(|name| Some(name.to_owned())).collect();
        if names.is_empty() { [None].into() } else { names }
    }
}
