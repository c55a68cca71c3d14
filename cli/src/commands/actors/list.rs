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

/// The largest page that the server gives.
const PAGE_SIZE_MAX: u32 = 1_000;

/// Which actors to list.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// Only actors of this type; all types of the system if left out
    #[arg(value_name = "TYPE")]
    actor_type: Option<String>,

    /// Only keys that begin with this
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    prefix: String,

    /// Only actors with this tag; if repeated, with all of them
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = tag)]
    tags: Vec<(String, String)>,

    /// Only actors that hold calls
    #[arg(long, group = "only")]
    busy: bool,

    /// Only actors that hold calls and have ended none for five seconds
    #[arg(long, group = "only")]
    stuck: bool,

    /// Only actors in memory whose last turn crashed, timed out for good or was not understood, or that find no host
    #[arg(long, group = "only")]
    failing: bool,

    /// The largest first; for states, every stored actor is looked at
    #[arg(long, value_enum, value_name = "WHAT")]
    largest: Option<Largest>,

    /// How many actors to list at most; 0 for all, which with --largest is 1000
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: usize,
}

#[derive(Clone, Copy, ValueEnum)]
enum Largest {
    /// Calls that wait or run
    Mailbox,
    /// Bytes of state
    State,
}

// === impl ListArgs ===

impl ListArgs {
    /// Lists actors, page by page, until the limit.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let asked = self.request(&global.system)?;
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
        let (mut actors, mut truncated, mut silent) = (Vec::new(), false, BTreeSet::new());
        'types: for r#type in types {
            let mut request = ListActorsRequest { r#type, ..asked.clone() };
            loop {
                // One more than fits tells whether there is more.
                let room = if self.largest.is_some() { limit } else { limit - actors.len() };
                let wanted = u32::try_from(room.saturating_add(1)).unwrap_or(PAGE_SIZE_MAX);
                request.page_size = wanted.min(PAGE_SIZE_MAX);
                let page =
                    connection.answer(connection.actors().list_actors(request.clone())).await?;
                silent.extend(page.silent_nodes);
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
        global.talk().silent_nodes(&Vec::from_iter(silent));
        if truncated {
            let text =
                format!("only the first {limit} are shown: narrow with --prefix or raise --limit");
            global.talk().note(&text);
        }
        Ok(global.printer().list(&actors, truncated)?)
    }

    fn request(&self, system: &str) -> Result<ListActorsRequest, Failure> {
        let only = match self {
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
            only: only.into(),
            order: order.into(),
            ..ListActorsRequest::default()
        })
    }
}

async fn type_names(connection: &Connection, system: &str) -> Result<Vec<String>, Failure> {
    let request = ListActorTypesRequest { system: system.to_owned() };
    let answer = connection.answer(connection.types().list_actor_types(request)).await?;
    Ok(answer.types.into_iter().filter_map(|item| item.definition).map(|item| item.name).collect())
}
