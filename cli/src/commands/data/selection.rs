//! Selects the actors for a bulk command and reads them in order.

use std::collections::{BTreeSet, HashMap, VecDeque};

use callboard_proto::{
    control::v1::{ActorData, ExportActorsRequest, ListActorTypesRequest},
    types::v1::ActorId,
};
use clap::{Args, builder::NonEmptyStringValueParser};
use serde::Serialize;

use crate::{
    connection::Connection,
    failure::{Exit, Failure},
};

/// The filters that select actors. An actor must match all of them. Empty values are rejected, so that an unset shell
/// variable cannot select every actor.
#[derive(Args, Clone, Default, Serialize)]
pub(super) struct Selection {
    /// Select only actors of this type, repeatable
    #[arg(long = "type", value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
    pub(super) types: Vec<String>,

    /// Select only actors with this key, repeatable
    #[arg(long = "key", value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    pub(super) keys: Vec<String>,

    /// Select only actors whose key starts with this prefix
    #[arg(long, value_name = "TEXT", conflicts_with = "keys", value_parser = NonEmptyStringValueParser::new())]
    pub(super) prefix: Option<String>,

    /// Select only actors with this tag, repeatable (all tags must match)
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = tag)]
    pub(super) tags: Vec<(String, String)>,
}

pub(crate) fn tag(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(crate) fn check_tags(tags: &[(String, String)]) -> Result<(), Failure> {
    let mut names = BTreeSet::new();
    match tags.iter().find(|(name, _)| !names.insert(name)) {
        Some((name, _)) => Err(Failure::usage(format!(
            "--tag {name:?} is given twice, but an actor has only one value per tag"
        ))
        .advice("run the command once for each value")),
        None => Ok(()),
    }
}

impl Selection {
    pub(super) fn check(&self) -> Result<(), Failure> {
        check_tags(&self.tags)
    }

    pub(super) fn has(&self, id: &ActorId, tags: &HashMap<String, String>) -> bool {
        (self.types.is_empty() || self.types.contains(&id.r#type))
            && (self.keys.is_empty() || self.keys.contains(&id.key))
            && self.prefix.as_ref().is_none_or(|prefix| id.key.starts_with(prefix))
            && self.tags.iter().all(|(name, value)| tags.get(name) == Some(value))
    }

    /// Prepares a scan of the selected actors in `system`, or in all systems if `system` is empty.
    pub(super) async fn scan(
        &self,
        connection: &Connection,
        system: &str,
    ) -> Result<Scan, Failure> {
        self.check()?;
        let mut keys: BTreeSet<&str> = self.keys.iter().map(String::as_str).collect();
        if keys.is_empty() {
            keys.insert("");
        }
        let mut requests = VecDeque::new();
        for (system, name) in self.types_in(connection, system).await? {
            requests.extend(keys.iter().map(|key| ExportActorsRequest {
                system: system.clone(),
                r#type: name.clone(),
                key_prefix: self.prefix.clone().unwrap_or_default(),
                only_key: (*key).to_owned(),
                tags: self.tags.iter().cloned().collect(),
                ..ExportActorsRequest::default()
            }));
        }
        Ok(Scan(requests))
    }

    async fn types_in(
        &self,
        connection: &Connection,
        system: &str,
    ) -> Result<BTreeSet<(String, String)>, Failure> {
        // The user named the types, so do not ask the node for the list. A user with access to only some actors of a
        // type is not allowed to list that type.
        if !system.is_empty() && !self.types.is_empty() {
            return Ok(self.types.iter().map(|name| (system.to_owned(), name.clone())).collect());
        }
        let request = ListActorTypesRequest { system: system.to_owned() };
        let registered = connection.call(connection.types().list_actor_types(request)).await?.types;
        let type_names =
            registered.into_iter().filter_map(|one| Some((one.system, one.definition?.name)));
        let types: BTreeSet<_> = type_names
            .filter(|(_, name)| self.types.is_empty() || self.types.contains(name))
            .collect();
        let text =
            match self.types.iter().find(|name| types.iter().all(|(_, known)| known != *name)) {
                Some(name) => format!("no system has a type {name:?}"),
                None if types.is_empty() && !system.is_empty() => {
                    format!("system {system:?} has no actor types")
                }
                None => return Ok(types),
            };
        Err(Failure::new(Exit::NotFound, "UNKNOWN_TYPE", text)
            .advice("list the registered types with `callboard types list --all-systems`"))
    }
}

/// The remaining export requests of a scan, ordered by system, type and key.
pub(super) struct Scan(VecDeque<ExportActorsRequest>);

impl Scan {
    pub(super) fn names_only(mut self) -> Self {
        self.0.iter_mut().for_each(|request| request.names_only = true);
        self
    }

    /// Skips `last` and all actors before it.
    pub(super) fn skip_through(&mut self, last: &ActorId) {
        self.0.retain_mut(|request| {
            let order = (&request.system, &request.r#type).cmp(&(&last.system, &last.r#type));
            if order.is_eq() {
                request.after_key.clone_from(&last.key);
            }
            order.is_ge()
        });
    }

    pub(super) async fn next_page(
        &mut self,
        connection: &Connection,
    ) -> Result<Option<Vec<ActorData>>, Failure> {
        let Some(request) = self.0.pop_front() else { return Ok(None) };
        let read_page = async || connection.data().export_actors(request.clone()).await;
        let page = connection.call_with_retry(read_page).await?;
        if !page.next_after_key.is_empty() {
            self.0.push_front(ExportActorsRequest { after_key: page.next_after_key, ..request });
        }
        Ok(Some(page.actors))
    }
}
