//! Renders this process's share of the connectors' status for Prometheus.

use callboard_connect_api::State;
use prometheus::{GaugeVec, IntCounterVec, Opts, Registry, TextEncoder};

use crate::process::Process;

/// Builds all series for each request, so that a partition that has moved to another process leaves none behind.
pub(crate) fn render(process: &Process) -> prometheus::Result<String> {
    let registry = Registry::new();
    let gauge = |name: &str, help: &str, labels: &[&str]| {
        let series = GaugeVec::new(Opts::new(name, help), labels)?;
        registry.register(Box::new(series.clone())).map(|()| series)
    };
    let counter = |name: &str, help: &str, labels: &[&str]| {
        let series = IntCounterVec::new(Opts::new(name, help), labels)?;
        registry.register(Box::new(series.clone())).map(|()| series)
    };
    let connector = &["connector"];
    let partition = &["connector", "partition"];
    let connected =
        gauge("callboard_connect_cluster_connected", "1 if the process can reach Callboard.", &[])?;
    let states =
        gauge("callboard_connect_state", "1 for the current state.", &["connector", "state"])?;
    let events =
        counter("callboard_connect_events_total", "Events by result.", &["connector", "result"])?;
    let errors = counter("callboard_connect_errors_total", "Errors of any kind.", connector)?;
    let last_error = gauge(
        "callboard_connect_last_error_timestamp_seconds",
        "The time of the last error.",
        connector,
    )?;
    let lag = gauge("callboard_connect_lag_events", "Events that wait in the broker.", partition)?;
    let pending = gauge(
        "callboard_connect_pending_events",
        "Stored events that wait for their actors.",
        partition,
    )?;
    let stalled = gauge(
        "callboard_connect_stalled_seconds",
        "The time with lag and without progress.",
        partition,
    )?;

    connected.with_label_values::<&str>(&[]).set(process.is_connected().into());
    for (name, handle) in process.directory.all() {
        let status = handle.monitor.status(&process.name);
        for state in State::ALL {
            states
                .with_label_values(&[&name, &state.to_string()])
                .set((state == status.state).into());
        }
        for (result, count) in [
            ("accepted", status.counts.accepted),
            ("filtered", status.counts.filtered),
            ("duplicate", status.counts.duplicates),
            ("dead_letter", status.counts.dead_letters),
            ("missed", status.counts.missed),
        ] {
            events.with_label_values(&[name.as_str(), result]).inc_by(count);
        }
        errors.with_label_values(&[&name]).inc_by(handle.monitor.errors());
        last_error
            .with_label_values(&[&name])
            .set(status.last_error.map_or(0.0, |it| it.at_ms as f64 / 1e3));
        let logs = handle.monitor.logs();
        for (id, it) in status.partitions {
            for (series, value) in
                [(&lag, it.lag), (&pending, Some(it.pending)), (&stalled, Some(it.stalled_seconds))]
            {
                if let Some(value) = value {
                    series.with_label_values(&[&name, &logs.label(id)]).set(value as f64);
                }
            }
        }
    }
    TextEncoder::new().encode_to_string(&registry.gather())
}
