//! The metrics of this crate. They use base units, and every label has a fixed set of values.

/// Declares the names of metrics, and the list `HELP`. Each name's one-line comment is its help text.
#[macro_export]
macro_rules! metric_names {
    ($(#[doc = $help:literal] pub const $constant:ident: &str = $name:literal;)*) => {
        $(#[doc = $help] pub const $constant: &str = $name;)*
        /// The name and the help text of each metric.
        pub const HELP: &[(&str, &str)] = &[$(($name, $help.trim_ascii())),*];
    };
}

metric_names! {
    /// Connections that were accepted and handed to a worker.
    pub const CONNECTIONS_ACCEPTED: &str = "callboard_connections_accepted_total";
    /// Connections that are currently open.
    pub const CONNECTIONS_OPEN: &str = "callboard_connections_open";
    /// Connections that were closed before they were served; label `reason`.
    pub const CONNECTIONS_REFUSED: &str = "callboard_connections_refused_total";
    /// When the gateway's certificate expires, in Unix seconds.
    pub const CERTIFICATE_EXPIRES: &str = "callboard_tls_certificate_expires_timestamp_seconds";
    /// When the certificate that this node presents to other nodes expires, in Unix seconds.
    pub const PEER_CERTIFICATE_EXPIRES: &str = "callboard_peer_certificate_expires_timestamp_seconds";
    /// Requests that failed authentication or authorization; label `reason`.
    pub const REQUESTS_DENIED: &str = "callboard_requests_denied_total";
    /// Sessions that other nodes opened with this one.
    pub const PEER_SESSIONS_OPENED: &str = "callboard_peer_sessions_opened_total";
    /// Requests on the peer port that were rejected; label `reason`.
    pub const PEER_REFUSED: &str = "callboard_peer_refused_total";
    /// Failed attempts to connect to other nodes; label `reason`.
    pub const PEER_DIALS_FAILED: &str = "callboard_peer_dials_failed_total";
    /// UDP discovery packets that were ignored; label `reason`.
    pub const DISCOVERY_IGNORED: &str = "callboard_discovery_packets_ignored_total";
    /// Background tasks that ended with an error or a panic; label `task`.
    pub const TASKS_FAILED: &str = "callboard_tasks_failed_total";
}
