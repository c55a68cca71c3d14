//! Summarises a node's stored actors, to check that a restore or a move has kept all of them.

use std::hash::{DefaultHasher, Hash, Hasher};

use callboard_proto::control::v1::{ExportActorsRequest, data_service_client::DataServiceClient};

use crate::{error::Error, host::actors::DURABLE, payload, wire};

/// A summary of the durable actors in a store.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) actors: u64,
    /// The sum of the actors' counters.
    pub(super) sum: u64,
    /// A hash of all keys and states.
    hash: u64,
}

impl Contents {
    /// Reads every durable actor from a node's store.
    pub(super) async fn read(server: &str) -> Result<Self, Error> {
        let mut client = DataServiceClient::new(wire::connect(server).await?)
            .max_decoding_message_size(wire::MESSAGE_BYTES_MAX);
        let mut request = ExportActorsRequest { r#type: DURABLE.into(), ..Default::default() };
        let mut contents = Self::default();
        let mut hasher = DefaultHasher::new();
        loop {
            let page = client.export_actors(request.clone()).await?.into_inner();
            for actor in page.actors {
                let state = actor.state.unwrap_or_default();
                contents.actors += 1;
                contents.sum += payload::read_counter(&state);
                actor.actor.unwrap_or_default().key.hash(&mut hasher);
                state.data.hash(&mut hasher);
            }
            if page.next_after_key.is_empty() {
                return Ok(Self { hash: hasher.finish(), ..contents });
            }
            request.after_key = page.next_after_key;
        }
    }
}
