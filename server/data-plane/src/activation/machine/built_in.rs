//! The data of an actor whose actions the node runs itself. It takes one pointer in every activation.

use callboard_types::TypeDefinition;

use crate::activation::{run::WorkflowActor, stream::StreamActor};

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
