//! `callboard actors list [TYPE]`.

use std::{cmp::Reverse, collections::BTreeSet};

use callboard_proto::control::v1::{
    ActorFilter, ActorOrder, ListActorTypesRequest, ListActorsRequest,
};
use clap::{Args, ValueEnum};

use crate::{
    args::Global,
    commands::{
        actors::actor::Actor,
        data::{check_tags, tag},
    },
    connection::Connection,
    failure::Failure,
};

/// The server's maximum page size.
const PAGE_SIZE_MAX: u32 = 1_000;

/// The arguments of `callboard actors list`.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// List only actors of this type. Default: all types in the system
    #[arg(value_name = "TYPE")]
    actor_type: Option<String>,

    /// List only actors whose key starts with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    prefix: String,

    /// List only actors with this tag, repeatable (all tags must match)
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = tag)]
    tags: Vec<(String, String)>,

    /// List only actors with queued or running calls
    #[arg(long, group = "only")]
    busy: bool,

    /// List only stuck actors: they have queued or running calls, but have completed none for five seconds. Also
    /// lists the senders of tells that have waited for five seconds without progress
    #[arg(long, group = "only")]
    stuck: bool,

    /// List only failing actors that are in memory. An actor is failing if it has no host, or if its last turn crashed,
    /// timed out on the final attempt or was incompatible with the host
    #[arg(long, group = "only")]
    failing: bool,

    /// Size to sort the actors by, largest first. Sorting by state size scans every stored actor
    #[arg(long, value_enum, value_name = "WHAT")]
    largest: Option<Largest>,

    /// Maximum number of actors to list. 0 means no limit. With --largest, 0 means 1000 actors
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: usize,
}

#[derive(Clone, Copy, ValueEnum)]
enum Largest {
    /// Number of queued and running calls
    Mailbox,
    /// Size of the state in bytes
    State,
}

// === impl ListArgs ===

impl ListArgs {
    /// Fetches pages of actors up to the limit and prints them.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let base_request = self.request(&global.system)?;
        let connection = global.connect().await?;
        let types = match &self.actor_type {
            Some(actor_type) => vec![actor_type.clone()],
            None => type_names(&connection, &global.system).await?,
        };
        let limit = match (self.limit, self.largest) {
            (0 | 1_000.., Some(_)) => PAGE_SIZE_MAX as usize,
            (0, None) => usize::MAX,
            (limit, _) => limit,
        };
        let mut actors = Vec::new();
        let mut truncated = false;
        let mut unresponsive = BTreeSet::new();
        'types: for r#type in types {
            let mut request = ListActorsRequest { r#type, ..base_request.clone() };
            loop {
                // Request one extra actor to detect whether the list is truncated.
                let remaining = if self.largest.is_some() { limit } else { limit - actors.len() };
                let page_size = u32::try_from(remaining.saturating_add(1)).unwrap_or(PAGE_SIZE_MAX);
                request.page_size = page_size.min(PAGE_SIZE_MAX);
                let page =
                    connection.call(connection.actors().list_actors(request.clone())).await?;
                unresponsive.extend(page.silent_nodes);
                actors.extend(page.actors.into_iter().map(Actor::from));
                match self.largest {
                    Some(Largest::Mailbox) => actors.sort_by_key(|it| Reverse(it.mailbox_depth)),
                    Some(Largest::State) => actors.sort_by_key(|it| Reverse(it.state_bytes)),
                    None => {}
                }
                truncated |= actors.len() > limit;
                actors.truncate(limit);
                if truncated && self.largest.is_none() {
                    break 'types;
                }
                request.page_token = page.next_page_token;
                if request.page_token.is_empty() {
                    break;
                }
            }
        }
        global.reporter().warn_unresponsive_nodes(&Vec::from_iter(unresponsive));
        if truncated {
            let text = format!(
                "showing only the first {limit}; narrow the list with --prefix or raise --limit"
            );
            global.reporter().note(&text);
        }
        Ok(global.printer().list(&actors, truncated)?)
    }

    fn request(&self, system: &str) -> Result<ListActorsRequest, Failure> {
        let filter = match self {
            Self { busy: true, .. } => ActorFilter::Busy,
            Self { stuck: true, .. } => ActorFilter::Stuck,
            Self { failing: true, .. } => ActorFilter::Failing,
            Self { .. } => ActorFilter::Unspecified,
        };
        let order = match self.largest {
            Some(Largest::Mailbox) => ActorOrder::Mailbox,
            Some(Largest::State) => ActorOrder::State,
            None => ActorOrder::Unspecified,
        };
        check_tags(&self.tags)?;
        Ok(ListActorsRequest {
            system: system.to_owned(),
            key_prefix: self.prefix.clone(),
            tags: self.tags.iter().cloned().collect(),
            only: filter.into(),
            order: order.into(),
            ..ListActorsRequest::default()
        })
    }
}

async fn type_names(connection: &Connection, system: &str) -> Result<Vec<String>, Failure> {
    let request = ListActorTypesRequest { system: system.to_owned() };
    let answer = connection.call(connection.types().list_actor_types(request)).await?;
    Ok(answer.types.into_iter().filter_map(|item| item.definition).map(|item| item.name).collect())
}
