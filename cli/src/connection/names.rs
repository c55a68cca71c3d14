//! Checks the names behind an empty result. A misspelt name would otherwise look like a healthy system.
//!
//! A check fails only if the node says that the name is unknown. A caller who may not view it gets the empty result.

use callboard_proto::{
    control::v1::{GetActorRequest, GetActorTypeRequest, ListActorTypesRequest},
    types::v1::ActorId,
};

use super::Connection;
use crate::failure::{Exit, Failure};

impl Connection {
    /// Fails if the system does not exist.
    pub(crate) async fn check_system(&self, system: &str) -> Result<(), Failure> {
        let request = ListActorTypesRequest { system: system.to_owned() };
        only_unknown(self.call(self.types().list_actor_types(request)).await)
    }

    /// Fails if the type is not registered.
    pub(crate) async fn check_type(&self, system: &str, name: &str) -> Result<(), Failure> {
        let request = GetActorTypeRequest {
            system: system.to_owned(),
            r#type: name.to_owned(),
            ..GetActorTypeRequest::default()
        };
        only_unknown(self.call(self.types().get_actor_type(request)).await)
    }

    /// Fails if the actor is not active and has never been stored.
    pub(crate) async fn check_actor(&self, actor: ActorId) -> Result<(), Failure> {
        let request = GetActorRequest { actor: Some(actor), ..GetActorRequest::default() };
        match self.call(self.actors().get_actor(request)).await {
            Err(failure) if failure.metadata_value("deleted").is_some() => Ok(()),
            answer => only_unknown(answer),
        }
    }
}

fn only_unknown<T>(answer: Result<T, Failure>) -> Result<(), Failure> {
    answer.err().filter(|failure| failure.exit() == Exit::NotFound).map_or(Ok(()), Err)
}
