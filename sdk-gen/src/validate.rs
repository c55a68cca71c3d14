//! Checks a model for errors that protobuf compilers do not detect. Performs no I/O.
//!
//! All errors are reported together, each with its position and a suggested fix.

mod workflows;

use std::collections::BTreeMap;

use crate::{
    error::{Diagnostic, Error, Position},
    lang::Language,
    model::{
        ActorSettings, Durability, File, Message, Model, Service, ServiceKind, Shape, Workflow,
    },
};

/// The maximum length of an actor type name that the server accepts, in bytes.
const TYPE_NAME_BYTES_MAX: usize = 128;

/// Checks all target files.
///
/// # Errors
/// [`Error::Protos`] with every error, sorted by position.
pub fn check(model: &Model, language: &dyn Language) -> Result<(), Error> {
    let mut diagnostics = Vec::new();
    for file in model.targets() {
        check_names(file, language, &mut diagnostics);
        for (service, settings) in file.types() {
            check_actor(model, service, settings, &mut diagnostics);
            if settings.run_retention_ms.is_some() {
                workflows::check(service, settings, language, &mut diagnostics);
                continue;
            }
            check_actions(service, language, &mut diagnostics);
            check_query_names(service, language, &mut diagnostics);
        }
    }
    check_type_names(model, &mut diagnostics);
    Error::from_diagnostics(diagnostics)
}

/// Records the declaration that uses each generated name, and reports collisions.
struct Scope<'a> {
    language: &'a dyn Language,
    taken: BTreeMap<String, (String, Position)>,
}

impl<'a> Scope<'a> {
    fn new(language: &'a dyn Language) -> Self {
        Scope { language, taken: BTreeMap::new() }
    }

    fn claim(
        &mut self,
        name: String,
        what: String,
        position: &Position,
        diagnostics: &mut Vec<Diagnostic>,
    ) {
        if let Some((other, first)) = self.taken.get(&name) {
            diagnostics.push(Diagnostic::new(
                position,
                format!(
                    "{what} and {other} ({first}) would both be called {name} in {}",
                    self.language.name()
                ),
                "rename one of them",
            ));
        } else {
            self.taken.insert(name, (what, position.clone()));
        }
    }
}

fn check_names(file: &File, language: &dyn Language, diagnostics: &mut Vec<Diagnostic>) {
    let mut scope = Scope::new(language);
    for message in file.all_messages() {
        let name = language.type_name(&message.outer, &message.name);
        scope.claim(name, format!("message {}", message.name), &message.position, diagnostics);
        check_fields(message, language, diagnostics);
    }
    for item in file.all_enums() {
        let name = language.type_name(&item.outer, &item.name);
        scope.claim(name, format!("enum {}", item.name), &item.position, diagnostics);
    }
    for Workflow { service, .. } in file.workflows() {
        let name = language.type_name(&[], &format!("{}Def", service.name));
        let label = format!("the definition of workflow {}", service.name);
        scope.claim(name, label, &service.position, diagnostics);
    }
    for (service, _) in file.actors() {
        let mut names = language.service_names(&service.name);
        let queries = format!("{}Queries", service.name);
        // A language without service names keeps them in another scope than the messages.
        if !service.queries.is_empty() && !names.is_empty() && !names.contains(&queries) {
            names.push(queries);
        }
        for name in names {
            let label = format!("{name} of service {}", service.name);
            scope.claim(name, label, &service.position, diagnostics);
        }
    }
}

fn check_fields(message: &Message, language: &dyn Language, diagnostics: &mut Vec<Diagnostic>) {
    let mut scope = Scope::new(language);
    for field in &message.fields {
        let label = format!("field '{}'", field.name);
        let before = diagnostics.len();
        scope.claim(language.field_name(&field.name), label.clone(), &field.position, diagnostics);
        if let Some(name) =
            language.field_constant(&field.name).filter(|_| diagnostics.len() == before)
        {
            scope.claim(name, label, &field.position, diagnostics);
        }
    }
    for oneof in &message.oneofs {
        let name = language.field_name(&oneof.name);
        scope.claim(name, format!("oneof '{}'", oneof.name), &oneof.position, diagnostics);
    }
    let mut marked = message.fields.iter().filter(|field| field.actor_id);
    if let (Some(first), Some(second)) = (marked.next(), marked.next()) {
        diagnostics.push(Diagnostic::new(
            &second.position,
            format!("fields '{}' and '{}' are both marked as actor_id", first.name, second.name),
            "remove actor_id from one of them; an actor has only one key",
        ));
    }
    for field in message.fields.iter().filter(|field| field.actor_id) {
        use crate::model::{Scalar, ValueType};
        if field.shape != Shape::Singular(ValueType::Scalar(Scalar::String)) {
            diagnostics.push(Diagnostic::new(
                &field.position,
                format!("field '{}' is marked as actor_id but is not a string", field.name),
                "make it a string; actor keys are text",
            ));
        }
    }
}

fn check_actor(
    model: &Model,
    service: &Service,
    settings: &ActorSettings,
    diagnostics: &mut Vec<Diagnostic>,
) {
    let position = &service.position;
    let name = &settings.type_name;
    if name.len() > TYPE_NAME_BYTES_MAX || name.contains(['/', '\0']) {
        diagnostics.push(Diagnostic::new(
            position,
            format!("actor type name \"{name}\" cannot be used"),
            format!("use at most {TYPE_NAME_BYTES_MAX} bytes, and no '/' or NUL characters"),
        ));
    }
    if settings.durability != Durability::Snapshot && settings.snapshot_interval_ms != 0 {
        diagnostics.push(Diagnostic::new(
            position,
            "snapshot_interval_ms applies only to actor types with snapshot durability",
            "set durability to DURABILITY_SNAPSHOT, or remove snapshot_interval_ms",
        ));
    }
    if service.methods.is_empty() && !service.queries.is_empty() {
        diagnostics.push(Diagnostic::new(
            position,
            format!("actor service {} has queries, but no action", service.name),
            "add an rpc that changes the state, or one that receives the changes of a source",
        ));
    } else if service.methods.is_empty() && settings.run_retention_ms.is_none() {
        diagnostics.push(Diagnostic::new(
            position,
            format!("actor service {} has no methods", service.name),
            "add at least one rpc; each rpc defines an action",
        ));
    }
    if let Some(state) = &settings.state_type
        && model.message(state).is_none()
    {
        diagnostics.push(Diagnostic::new(
            position,
            format!("state_type {state} is a map entry, not a message"),
            "set state_type to a message that a proto file declares",
        ));
    }
}

fn check_actions(service: &Service, language: &dyn Language, diagnostics: &mut Vec<Diagnostic>) {
    let mut scope = Scope::new(language);
    for method in &service.methods {
        if method.client_streaming {
            diagnostics.push(Diagnostic::new(
                &method.position,
                format!("action {} takes a stream, but actors do not support client streaming", method.name),
                "remove 'stream' from its request, or move the rpc to a service without the actor option",
            ));
        }
        let name = language.action_name(&method.name);
        let conflict = language.reserved_action_names().iter().find(|(taken, _)| *taken == name);
        if let Some((_, what)) = conflict {
            diagnostics.push(Diagnostic::new(
                &method.position,
                format!(
                    "action {} would be called {name} in {}, but that name is reserved for {what}",
                    method.name,
                    language.name()
                ),
                "rename the rpc",
            ));
        }
        scope.claim(name, format!("action {}", method.name), &method.position, diagnostics);
    }
}

fn check_query_names(
    service: &Service,
    language: &dyn Language,
    diagnostics: &mut Vec<Diagnostic>,
) {
    let mut scope = Scope::new(language);
    for query in &service.queries {
        let name = language.action_name(&query.name);
        scope.claim(name, format!("query {}", query.name), &query.position, diagnostics);
    }
}

/// Checks that no two services in the run describe the same actor type.
fn check_type_names(model: &Model, diagnostics: &mut Vec<Diagnostic>) {
    let mut seen: BTreeMap<&str, &Service> = BTreeMap::new();
    for service in model.targets().flat_map(|file| &file.services) {
        let ServiceKind::Actor(settings) = &service.kind else {
            continue;
        };
        if let Some(first) = seen.insert(&settings.type_name, service) {
            diagnostics.push(Diagnostic::new(
                &service.position,
                format!(
                    "services {} and {} ({}) both define the actor type \"{}\"",
                    service.full_name, first.full_name, first.position, settings.type_name
                ),
                "give one of them another name with (callboard.options.v1.actor).name",
            ));
        }
    }
}
