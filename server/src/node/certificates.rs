//! Loads the gateway's TLS certificates at startup and reloads them when their files change. Existing connections are
//! not affected.

use std::path::Path;

use callboard_transport::{accept::Tls, metrics::CERTIFICATE_EXPIRES};
use callboard_types::Millis;

use super::reload::Reloadable;
use crate::config::{Error, ListenConfig, TlsFiles};

/// The gateway's TLS configuration and the files that it was built from.
pub(super) struct Certificates {
    listen: ListenConfig,
    tls: Tls,
    /// The file contents currently in use.
    used: TlsFiles,
    expiry: Expiry,
}

/// Reports a certificate's expiry in a metric and in the log.
pub(super) struct Expiry {
    /// The start and end of the certificate's validity period.
    validity: (Millis, Millis),
    /// The earliest time of the next expiry warning, which is logged once a day.
    next_warning: Millis,
}

const DAY_MS: i64 = 24 * 3_600_000;
/// How long before its expiry a certificate should be renewed, in milliseconds. For a short-lived certificate, a
/// quarter of its validity period is used instead, if that is shorter.
const RENEW_WITHIN_MS: i64 = 14 * DAY_MS;

/// Returns true if the certificate should already have been renewed.
fn is_overdue((begins, ends): (Millis, Millis), now: Millis) -> bool {
    let margin_ms = RENEW_WITHIN_MS.min(ends.0.saturating_sub(begins.0) / 4);
    now.0 >= ends.0.saturating_sub(margin_ms)
}

// === impl Expiry ===

impl Expiry {
    pub(super) fn of(files: &TlsFiles, now: Millis) -> Result<Self, Error> {
        Ok(Self { validity: files.validity(now)?, next_warning: now })
    }

    /// Sets the expiry gauge, and logs a warning if the certificate in `file` is overdue for renewal.
    pub(super) fn report(&mut self, gauge: &'static str, file: &Path, now: Millis) {
        ::metrics::gauge!(gauge).set((self.validity.1.0 / 1_000) as f64);
        if is_overdue(self.validity, now) && now >= self.next_warning {
            self.next_warning = now.plus(DAY_MS);
            let hours = (self.validity.1.0 - now.0) / 3_600_000;
            tracing::warn!(
                "the certificate {} expires in {hours} hours, after which connections will fail; replace the \
                     file, and the node will reload it",
                file.display()
            );
        }
    }
}

// === impl Certificates ===

impl Certificates {
    /// Reads the files. Returns `None` if TLS is not configured.
    ///
    /// # Errors
    /// Fails if a file is unusable. The error names the setting, the file and the reason.
    pub(super) fn load(listen: &ListenConfig) -> Result<Option<Self>, Error> {
        let Some(used) = TlsFiles::read(listen)? else {
            return Ok(None);
        };
        let now = Millis::now();
        let tls = Tls::new(used.server_config(now)?);
        let expiry = Expiry::of(&used, now)?;
        Ok(Some(Self { listen: listen.clone(), tls, used, expiry }))
    }

    pub(super) fn tls(&self) -> Tls {
        self.tls.clone()
    }
}

impl Reloadable for Certificates {
    const WHAT: &'static str = "the certificate";

    fn reload(&mut self) -> Result<(), Error> {
        let now = Millis::now();
        if let Some(files) = TlsFiles::read(&self.listen)?
            && files != self.used
        {
            let expiry = Expiry::of(&files, now)?;
            self.tls.replace(files.server_config(now)?);
            (self.used, self.expiry) = (files, expiry);
            tracing::info!("reloaded the certificate; new connections use it");
        }
        self.expiry.report(CERTIFICATE_EXPIRES, &self.listen.tls_cert, now);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
