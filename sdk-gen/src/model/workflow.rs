//! A view of a service as a workflow.

use callboard_types::workflows::{CUSTOM_STATUS, SIGNAL_PREFIX, action_of_method};

use super::{ActorSettings, File, Method, Service};

/// A service with `(callboard.options.v1.workflow)`.
#[derive(Debug, Clone)]
pub struct Workflow<'a> {
    /// The service.
    pub service: &'a Service,
    /// The settings, which include the workflow's name.
    pub settings: &'a ActorSettings,
    /// How long a finished run is kept. 0 means the server's default.
    pub retention_ms: u64,
    /// The method that has the input and the result.
    pub run: &'a Method,
    /// The method whose reply is the custom status.
    pub status: Option<&'a Method>,
    /// The methods that send signals.
    pub signals: Vec<&'a Method>,
}

impl<'a> Workflow<'a> {
    /// Returns `None` if the service is not a workflow or has no method `Run`.
    pub(crate) fn of(service: &'a Service, settings: &'a ActorSettings) -> Option<Self> {
        let action = |method: &Method| action_of_method(&method.name, method.has_reply);
        let is_signal = |method: &&Method| action(method).starts_with(SIGNAL_PREFIX);
        Some(Self {
            service,
            settings,
            retention_ms: settings.run_retention_ms?,
            run: service.methods.iter().find(|method| method.name == "Run")?,
            status: service.methods.iter().find(|method| action(method) == CUSTOM_STATUS),
            signals: service.methods.iter().filter(is_signal).collect(),
        })
    }
}

impl File {
    /// Returns the workflows in declaration order.
    pub fn workflows(&self) -> impl Iterator<Item = Workflow<'_>> {
        self.types().filter_map(|(service, settings)| Workflow::of(service, settings))
    }
}
