//! Finds the field marked `actor_id` in each request message.

use std::collections::HashMap;

use callboard_schema::key_field::KeyField;
use callboard_types::{Kind, workflows::SIGNAL_PREFIX};

use super::TypeRuntime;

/// The request message and key field of each action that has such a field.
#[derive(Debug, Default)]
pub struct KeyFields {
    by_action: HashMap<String, (String, KeyField)>,
    /// The key field of the state, if the type is a projection in Spawn's style.
    pub(crate) of_row: Option<KeyField>,
}

impl KeyFields {
    pub(super) fn of(actor_type: &TypeRuntime) -> Self {
        let definition = &actor_type.definition;
        if definition.kind != Kind::Unnamed || actor_type.view.descriptor_set.is_empty() {
            return Self::default();
        }
        let Ok(pool) = actor_type.descriptors() else { return Self::default() };
        let service = pool.get_service_by_name(definition.service.trim_start_matches('.'));
        let of_other_versions = actor_type.evolution.history.interface.actions.keys();
        let fields = definition.actions.keys().chain(of_other_versions).filter_map(|action| {
            let request = pool.get_message_by_name(actor_type.input_type(action)?)?;
            let name = match action.strip_prefix(SIGNAL_PREFIX) {
                _ if !definition.is_workflow() => action,
                signal => signal.unwrap_or("Run"),
            };
            let method = service.iter().flat_map(|it| it.methods()).find(|it| it.name() == name);
            let field = KeyField::of(&request, method.as_ref())?;
            Some((action.clone(), (request.full_name().to_owned(), field)))
        });
        let has_rows =
            actor_type.queries.projection.feeds.iter().any(|feed| feed.source.state_only);
        let state = pool.get_message_by_name(&definition.state_type).filter(|_| has_rows);
        Self {
            by_action: fields.collect(),
            of_row: state.and_then(|state| KeyField::of(&state, None)),
        }
    }

    /// Returns the name of an action's request message and its key field.
    #[must_use]
    pub fn get(&self, action: &str) -> Option<&(String, KeyField)> {
        self.by_action.get(action)
    }
}
