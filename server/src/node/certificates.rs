//! The certificates of the gateway's port: read at the start, and again whenever their files change. Connections that there
//! are stay as they are.

use std::path::Path;

use callboard_transport::{accept::Tls, metrics::CERTIFICATE_EXPIRES};
use callboard_types::Millis;

use super::files::Files;
use crate::config::{Error, ListenConfig, TlsFiles};

/// What the port speaks TLS with, and the files that it came from.
pub(super) struct Certificates {
    listen: ListenConfig,
    tls: Tls,
    /// What is in use.
    used: TlsFiles,
    expiry: Expiry,
}

/// Tells operators when a certificate ends.
pub(super) struct Expiry {
    /// From when until when the certificate is good.
    validity: (Millis, Millis),
    /// The log hears of a certificate that is about to end once a day.
    next_word: Millis,
}

const DAY_MS: i64 = 24 * 3_600_000;
/// How long before its end a certificate should be renewed: this, or a quarter of the time that it is good for.
const RENEW_WITHIN_MS: i64 = 14 * DAY_MS;

/// True for a certificate that should have been renewed by now.
fn is_overdue((begins, ends): (Millis, Millis), now: Millis) -> bool {
    let within = RENEW_WITHIN_MS.min(ends.0.saturating_sub(begins.0) / 4);
    now.0 >= ends.0.saturating_sub(within)
}

// === impl Expiry ===

impl Expiry {
    pub(super) fn of(files: &TlsFiles, now: Millis) -> Result<Self, Error> {
        Ok(Self { validity: files.validity(now)?, next_word: now })
    }

    /// Sets the gauge, and warns if the certificate in this file is overdue.
    pub(super) fn report(&mut self, gauge: &'static str, file: &Path, now: Millis) {
        ::metrics::gauge!(gauge).set((self.validity.1.0 / 1_000) as f64);
        if is_overdue(self.validity, now) && now >= self.next_word {
            self.next_word = now.plus(DAY_MS);
            let hours = (self.validity.1.0 - now.0) / 3_600_000;
            tracing::warn!(
                "the certificate {} ends in {hours} hours, and nobody can connect then: put a new one there. The node \
                 takes it by itself",
                file.display()
            );
        }
    }
}

// === impl Certificates ===

impl Certificates {
    /// Reads the files. None if the port speaks plain text.
    ///
    /// # Errors
    /// The setting, the file, and why it cannot be used.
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

impl Files for Certificates {
    const WHAT: &'static str = "the certificate";

    fn look(&mut self) -> Result<(), Error> {
        let now = Millis::now();
        if let Some(files) = TlsFiles::read(&self.listen)?
            && files != self.used
        {
            let expiry = Expiry::of(&files, now)?;
            self.tls.replace(files.server_config(now)?);
            (self.used, self.expiry) = (files, expiry);
            tracing::info!("new connections get the new certificate");
        }
        self.expiry.report(CERTIFICATE_EXPIRES, &self.listen.tls_cert, now);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
