//! The node's only copy of the API keys and access rules.

use std::sync::Arc;

use arc_swap::ArcSwap;
use callboard_types::Access;
use tokio::sync::watch;

/// The current API keys and access rules. The control plane replaces them, and every access check reads them without a
/// lock. A committed change therefore applies to the whole node at once. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct AccessRules(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    current: ArcSwap<Versioned>,
    changes: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Versioned {
    view_version: u64,
    access: Arc<Access>,
}

impl AccessRules {
    /// Installs the API keys and access rules of a cluster view. Call this method before the view is published.
    pub fn set(&self, view_version: u64, access: Arc<Access>) {
        let next = Arc::new(Versioned { view_version, access });
        let previous = self.0.current.swap(Arc::clone(&next));
        if !Arc::ptr_eq(&previous.access, &next.access) {
            self.0.changes.send_replace(());
        }
    }

    /// Returns the current API keys and access rules.
    #[must_use]
    pub fn get(&self) -> Arc<Access> {
        self.with(Arc::clone)
    }

    /// Like [`get`](Self::get), but without touching the shared reference count, for use on the call path.
    pub(super) fn with<T>(&self, read: impl FnOnce(&Arc<Access>) -> T) -> T {
        read(&self.0.current.load().access)
    }

    /// Returns the version of the cluster view that the rules come from.
    pub(super) fn view_version(&self) -> u64 {
        self.0.current.load().view_version
    }

    /// Returns a receiver that is notified whenever the API keys or access rules change.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }
}

/// Reports changes of the access rules, but not those of the API keys.
#[derive(Debug)]
pub struct RuleChanges(Option<(AccessRules, watch::Receiver<()>, Arc<Access>)>);

impl RuleChanges {
    pub(super) fn new(rules: Option<&AccessRules>) -> Self {
        Self(rules.map(|rules| (rules.clone(), rules.changes(), rules.get())))
    }

    /// Waits until the rules differ from those at the previous call. It is safe to cancel.
    pub async fn changed(&mut self) {
        while let Some((rules, changes, known)) = &mut self.0
            && changes.changed().await.is_ok()
        {
            let earlier = std::mem::replace(known, rules.get());
            if !earlier.has_same_rules(known) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}
