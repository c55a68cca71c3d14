//! The signatures of workflows and signals, and the definition that a host registers.

use std::{any::type_name, sync::Arc, time::Duration};

use callboard_proto::types::v1::{
    ActorTypeDefinition, SignalDefinition, SignalWithStart, WorkflowDefinition,
};
use futures::FutureExt;
use serde::{Serialize, de::DeserializeOwned};
use tonic::Extensions;

use super::{Started, Workflow, execution::Execution, values::decode_received};
use crate::{
    ActionFn, ActionResult, Call, Codec, Payload, Result, Tool,
    actor::bad_argument,
    codec::{Decoder, always_copy},
    raw::{BoxFuture, Handler, TurnInput, TurnOutput, spawn_on_drop},
    time,
};

/// The name, input type and result type of a workflow. Hosts and callers share it as a constant.
#[derive(Debug)]
pub struct WorkflowRef<I, R> {
    pub(super) name: &'static str,
    pub(super) input: Codec<I>,
    pub(super) result: Codec<R>,
}

always_copy!(WorkflowRef<I, R>);

impl<I: Serialize + DeserializeOwned, R: Serialize + DeserializeOwned> WorkflowRef<I, R> {
    /// Declares a workflow with a JSON input and result.
    pub const fn json(name: &'static str) -> Self {
        Self::new(name, Codec::json(), Codec::json())
    }
}

impl<I, R> WorkflowRef<I, R> {
    /// Declares a workflow with any codecs.
    pub const fn new(name: &'static str, input: Codec<I>, result: Codec<R>) -> Self {
        Self { name, input, result }
    }

    /// Describes the call that starts a run, for example for [`Context::tell`](crate::Context::tell).
    pub fn start(self, id: &str, input: &I) -> Call<Started> {
        Call::new(
            [self.name, id, "start"],
            self.input.encoder.encode("input", input),
            Decoder::JSON,
        )
    }

    /// Describes the call that starts a run unless it exists, and sends it a signal.
    pub fn signal_with_start<T>(
        self,
        id: &str,
        signal: Signal<'_, T>,
        value: &T,
        input: &I,
    ) -> Call<Started> {
        let argument = signal.codec.encoder.encode("signal", value).and_then(|value| {
            let input = Some(self.input.encoder.encode("input", input)?);
            let message =
                SignalWithStart { signal: signal.name.to_owned(), value: Some(value), input };
            Codec::protobuf("callboard.type.v1.SignalWithStart").encode(&message)
        });
        Call::new([self.name, id, "signalWithStart"], argument, Decoder::JSON)
    }

    /// Describes the call that sends a signal to a run.
    pub fn signal<T>(self, id: &str, signal: Signal<'_, T>, value: &T) -> Call<()> {
        let value = signal.codec.encoder.encode("signal", value);
        Call::new([self.name, id, &format!("signal.{}", signal.name)], value, Decoder::JSON)
    }
}

/// The name and value type of a signal.
#[derive(Debug)]
pub struct Signal<'a, T> {
    pub(super) name: &'a str,
    pub(super) codec: Codec<T>,
}

impl<T> Copy for Signal<'_, T> {}

impl<T> Clone for Signal<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<'a, T> Signal<'a, T> {
    /// Declares a signal with a JSON value. Use `()` for no value.
    pub const fn json(name: &'a str) -> Self
    where
        T: Serialize + DeserializeOwned,
    {
        Self::new(name, Codec::json())
    }

    /// Declares a signal with any codec.
    pub const fn new(name: &'a str, codec: Codec<T>) -> Self {
        Self { name, codec }
    }
}

/// A workflow's function and settings.
#[must_use = "a workflow does nothing until it is added to a host"]
pub struct WorkflowType {
    pub(crate) definition: ActorTypeDefinition,
    pub(crate) files: Vec<&'static [u8]>,
    extensions: Arc<Extensions>,
    function: Arc<Function>,
    function_name: &'static str,
}

/// Fails if the input cannot be decoded.
type Function =
    dyn Fn(Workflow<'_>, Payload) -> Result<BoxFuture<'_, ActionResult<Payload>>> + Send + Sync;

impl WorkflowType {
    /// Defines a workflow with an `async fn(Workflow<'_>, I) -> ActionResult<R>`.
    pub fn new<I: 'static, R: 'static, F>(workflow: WorkflowRef<I, R>, function: F) -> Self
    where
        F: for<'a> ActionFn<Workflow<'a>, I, R>,
    {
        let WorkflowRef { name, input, result } = workflow;
        let function: Arc<Function> = Arc::new(move |wf, payload| {
            let value = decode_received(wf.execution, ("input", None), input, &payload)?;
            let run = function(wf, value);
            Ok(run.map(move |value| Ok(result.encoder.encode("result", &value?)?)).boxed())
        });
        let workflow = Some(WorkflowDefinition {
            input_type: input.encoder.message.to_owned(),
            output_type: result.encoder.message.to_owned(),
            ..WorkflowDefinition::default()
        });
        let definition = ActorTypeDefinition { name: name.to_owned(), workflow, ..<_>::default() };
        Self {
            definition,
            files: Vec::new(),
            extensions: Arc::default(),
            function,
            function_name: type_name::<F>(),
        }
    }

    /// Declares a signal. Once one is declared, runs reject the signals that are not.
    pub fn signal<T>(mut self, signal: Signal<'_, T>) -> Self {
        let input_type = signal.codec.encoder.message.to_owned();
        let signal =
            SignalDefinition { name: signal.name.to_owned(), input_type, ..<_>::default() };
        self.definition.workflow.get_or_insert_default().signals.push(signal);
        self
    }

    /// Sets how long a finished run is kept.
    pub fn retention(mut self, retention: Duration) -> Self {
        self.definition.workflow.get_or_insert_default().retention_ms = time::millis(retention);
        self
    }

    /// Offers the workflow to MCP clients.
    pub fn tool(mut self, tool: Tool) -> Self {
        let workflow = self.definition.workflow.get_or_insert_default();
        workflow.tool = Some(tool.options);
        if !tool.input_schema.is_empty() {
            workflow.input_json_schema = tool.input_schema;
        }
        self
    }

    /// Makes a value, such as a connection pool, available through [`Workflow::extension`].
    pub fn extension(mut self, value: impl Clone + Send + Sync + 'static) -> Self {
        Arc::make_mut(&mut self.extensions).insert(value);
        self
    }

    /// Adds encoded `FileDescriptorProto`s, imports first.
    pub fn descriptors(mut self, files: &[&'static [u8]]) -> Self {
        self.files.extend(files);
        self
    }

    /// Changes any other setting, such as `service` or `shards`.
    pub fn configure(mut self, change: impl FnOnce(&mut ActorTypeDefinition)) -> Self {
        change(&mut self.definition);
        self
    }
}

impl Handler for WorkflowType {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        let payload = input.handle.turn().payload.clone().unwrap_or_default();
        let execution = Execution::new(input.handle, self.extensions.clone(), self.function_name);
        let function = Arc::clone(&self.function);
        Box::pin(spawn_on_drop(async move {
            match function(execution.handle(), payload) {
                Ok(function) => execution.run(function).await,
                Err(error) => {
                    bad_argument(&execution.turn.actor().r#type, error.message()).into_output()
                }
            }
        }))
    }
}
