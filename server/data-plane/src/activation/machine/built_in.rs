//! The data of an actor whose actions the node runs itself. It takes one pointer in every activation.

use callboard_types::TypeDefinition;

use super::{Env, Work, resumable, runs};
use crate::{
    activation::{run::WorkflowActor, stream::StreamActor},
    call::Call,
};

#[derive(Debug)]
pub(super) struct BuiltIn(Option<Box<Actor>>);

#[derive(Debug)]
enum Actor {
    Workflow(WorkflowActor),
    Stream(StreamActor),
}

impl BuiltIn {
    pub(super) fn new(definition: &TypeDefinition) -> Self {
        Self(definition.is_built_in().then(|| match definition.is_stream() {
            true => Actor::Stream(StreamActor::default()).into(),
            false => Actor::Workflow(WorkflowActor::default()).into(),
        }))
    }

    pub(super) fn is_some(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the work for a call whose action the node runs.
    pub(super) fn work_of(&self, env: Env<'_>, call: &mut Call) -> Option<Work> {
        match self.0.as_deref()? {
            Actor::Workflow(_) => runs::work_of(env, call),
            Actor::Stream(_) => resumable::work_of(env, call),
        }
    }

    pub(super) fn workflow(&self) -> Option<&WorkflowActor> {
        if let Actor::Workflow(actor) = self.0.as_deref()? { Some(actor) } else { None }
    }

    pub(super) fn workflow_mut(&mut self) -> Option<&mut WorkflowActor> {
        if let Actor::Workflow(actor) = self.0.as_deref_mut()? { Some(actor) } else { None }
    }

    pub(super) fn stream(&self) -> Option<&StreamActor> {
        if let Actor::Stream(actor) = self.0.as_deref()? { Some(actor) } else { None }
    }

    pub(super) fn stream_mut(&mut self) -> Option<&mut StreamActor> {
        if let Actor::Stream(actor) = self.0.as_deref_mut()? { Some(actor) } else { None }
    }
}
