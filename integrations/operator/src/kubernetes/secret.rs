//! Reads and writes Secrets by name. They are never cached, and their watch receives only metadata.

use std::collections::BTreeMap;

use k8s_openapi::{ByteString, api::core::v1};
use kube::{Api, Client, ResourceExt, api::Patch};
use parking_lot::Mutex;

use super::{apply_params, name_conflict};
use crate::{
    names::{Owner, string_map},
    problem::{Problem, Result},
};

/// The text values of a Secret.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Secret {
    pub(crate) name: String,
    pub(crate) values: BTreeMap<String, String>,
}

impl Secret {
    pub(crate) fn new<const N: usize>(name: &str, values: [(&str, &str); N]) -> Self {
        Self { name: name.to_owned(), values: string_map(values) }
    }

    /// Returns a value without the line break and byte-order mark that `echo` and editors add. Blank means unset.
    pub(crate) fn exact(&self, key: &str) -> Option<&str> {
        let value =
            self.values.get(key)?.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        Some(value).filter(|value| !value.trim().is_empty())
    }

    /// Returns a value without surrounding white space.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.exact(key).map(str::trim)
    }

    pub(crate) fn require(&self, key: &str) -> Result<&str> {
        self.get(key).ok_or_else(|| {
            self.invalid(&format!("the key {key:?} is missing, empty or not UTF-8 text"))
        })
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.values.insert(key.to_owned(), value.to_owned());
    }

    pub(crate) fn invalid(&self, cause: &str) -> Problem {
        Problem::new("InvalidSecret", format!("Secret {}: {cause}", self.name))
    }
}

impl From<&v1::Secret> for Secret {
    fn from(secret: &v1::Secret) -> Self {
        let values = secret.data.iter().flatten();
        let text = values.filter_map(|(key, value)| {
            Some((key.clone(), String::from_utf8(value.0.clone()).ok()?))
        });
        Self { name: secret.name_any(), values: text.collect() }
    }
}

/// The Secrets in the namespace of one resource.
pub(crate) struct Secrets<'a> {
    api: Api<v1::Secret>,
    pub(crate) owner: &'a Owner,
    /// The `resourceVersion` of each Secret that was read or written.
    versions: Mutex<BTreeMap<String, String>>,
}

/// Whether a generated Secret outlives its owner.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Retention {
    Keep,
    Delete,
}

impl<'a> Secrets<'a> {
    pub(crate) fn new(client: &Client, owner: &'a Owner) -> Self {
        Self {
            api: Api::namespaced(client.clone(), &owner.namespace),
            owner,
            versions: Mutex::default(),
        }
    }

    pub(crate) fn versions(&self) -> BTreeMap<String, String> {
        self.versions.lock().clone()
    }

    fn record(&self, secret: &v1::Secret) {
        self.versions
            .lock()
            .insert(secret.name_any(), secret.resource_version().unwrap_or_default());
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Option<Secret>> {
        Ok(self.api.get_opt(name).await?.inspect(|it| self.record(it)).as_ref().map(Secret::from))
    }

    /// Reads the Secret that a field of the spec names.
    pub(crate) async fn require(&self, name: &str, field: &str) -> Result<Secret> {
        self.get(name.trim()).await?.ok_or_else(|| {
            let namespace = &self.owner.namespace;
            let message = format!("Secret {name} does not exist in namespace {namespace}; create it, or change {field}");
            Problem::new("SecretNotFound", message)
        })
    }

    /// Reads a generated Secret, and applies what `update` makes of it. A missing Secret is passed as an empty one.
    pub(crate) async fn update<F>(
        &self,
        suffix: &str,
        retention: Retention,
        update: impl FnOnce(Secret) -> F,
    ) -> Result<Secret>
    where
        F: Future<Output = Result<Secret>>,
    {
        let name = self.owner.child(suffix);
        let live = self.api.get_opt(&name).await?.inspect(|it| self.record(it));
        if live.as_ref().is_some_and(|live| !self.owner.matches(live.labels())) {
            return Err(name_conflict(self.owner, &format!("Secret {name}")));
        }
        let old = live.as_ref().map_or_else(|| Secret::new(&name, []), Secret::from);
        let new = update(old.clone()).await?;
        let is_owned =
            live.iter().flat_map(ResourceExt::owner_references).any(|it| it.uid == self.owner.uid);
        if new != old || (retention == Retention::Delete && !is_owned) {
            let mut metadata = match retention {
                Retention::Keep => self.owner.kept_metadata(&name, suffix),
                Retention::Delete => self.owner.metadata(&name, suffix),
            };
            // The version keeps this write from undoing a user's edit.
            metadata.resource_version = live.and_then(|live| live.resource_version());
            let data = new.values.clone().into_iter().map(|(key, it)| (key, ByteString(it.into())));
            let secret = v1::Secret { metadata, data: Some(data.collect()), ..Default::default() };
            self.record(&self.api.patch(&name, &apply_params(), &Patch::Apply(secret)).await?);
        }
        Ok(new)
    }
}
