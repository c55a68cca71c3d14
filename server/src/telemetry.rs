//! Sets up logging and the metrics recorder behind `/metrics`. Both are global to the process, not specific to a node.

mod escape;
pub(crate) mod otlp;
mod prometheus_text;
mod recorder;
pub(crate) mod scrape;
mod snapshot;

use std::sync::{Arc, OnceLock};

use callboard_transport::auth::AUDIT;
use tracing_subscriber::{
    EnvFilter, Layer as _, Registry,
    filter::LevelFilter,
    fmt::{self, time::SystemTime},
    layer::SubscriberExt as _,
    reload,
    util::SubscriberInitExt as _,
};

use crate::config::{LogConfig, LogFormat};
use recorder::Recorder;

/// The maximum length of a log filter, in bytes.
const FILTER_BYTES_MAX: usize = 4_096;

/// The handle for changing the process's log filter.
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Starts logging to standard error.
///
/// # Errors
/// Fails if the filter is invalid or a logger is already installed.
pub fn log_to_stderr(config: &LogConfig) -> Result<(), String> {
    let (filter, handle) = reload::Layer::new(read(&config.filter)?);
    let lines = fmt::layer()
        .with_timer(SystemTime)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()));
    let lines = match config.format {
        LogFormat::Text => lines.fmt_fields(escape::Fields).boxed(),
        LogFormat::Json => lines.json().with_writer(|| escape::Json(std::io::stderr())).boxed(),
    };
    tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .try_init()
        .map_err(|error| error.to_string())?;
    let _ = FILTER.set(handle);
    Ok(())
}

/// Replaces the log filter.
///
/// # Errors
/// Fails if the filter is invalid or logging was not set up by [`log_to_stderr`].
pub(crate) fn set_log_filter(filter: &str) -> Result<(), String> {
    let filter = read(filter)?;
    let log = FILTER.get().ok_or("the log filter cannot be changed, because the program that embeds this node controls logging")?;
    log.reload(filter).map_err(|error| error.to_string())
}

fn read(filter: &str) -> Result<EnvFilter, String> {
    if filter.len() > FILTER_BYTES_MAX {
        return Err(format!("log.filter is longer than {FILTER_BYTES_MAX} bytes"));
    }
    let read = EnvFilter::try_new(filter)
        .map_err(|error| format!("invalid log.filter {filter:?}: {error}"))?;
    // If the filter has no default level, use `warn`. Otherwise all modules that it does not name would be silent. A
    // misspelt level would silence them too, because it is parsed as a module name.
    let has_level = filter.split(',').any(|part| part.trim().parse::<LevelFilter>().is_ok());
    let parsed = if has_level || filter.trim().is_empty() {
        read
    } else {
        read.add_directive(LevelFilter::WARN.into())
    };
    // Audit records of denied requests and of changes are always logged, regardless of the filter.
    let audit = format!("{AUDIT}=info").parse().expect("the audit directive is valid");
    // The PostgreSQL driver would log every statement, which slows commits.
    let driver = "tokio_postgres=off".parse().expect("the driver's directive is valid");
    Ok(parsed.add_directive(audit).add_directive(driver))
}

/// Returns the process's metrics recorder, installing it on first use.
///
/// # Panics
/// Panics if another recorder is already installed.
pub(crate) fn metrics() -> &'static Recorder {
    static RECORDER: OnceLock<Arc<Recorder>> = OnceLock::new();
    RECORDER.get_or_init(|| {
        let recorder = Arc::new(Recorder::new());
        let installed = metrics::set_global_recorder(Arc::clone(&recorder));
        assert!(installed.is_ok(), "another metrics recorder is installed");
        recorder
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_logged_unless_the_filter_sets_a_default_level() {
        let most = |filter| read(filter).expect("a filter").max_level_hint();
        assert_eq!(most("off"), Some(LevelFilter::INFO), "the audit log alone");
        let shown = |filter: &str| read(filter).expect("a filter").to_string();
        for filter in ["callboard_server=debug", "inof"] {
            assert!(shown(filter).contains("warn"), "{}", shown(filter));
        }
        for filter in ["error", "off,callboard_server=debug", "INFO"] {
            assert!(!shown(filter).contains("warn"), "{}", shown(filter));
        }
    }
}
