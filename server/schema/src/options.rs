//! Callboard's options on the methods of users' services.

use prost_reflect::{DescriptorPool, MethodDescriptor};

/// The option that describes an action.
const ACTION: &str = "callboard.options.v1.action";

/// Returns the names of the service's methods that are marked `internal`.
#[must_use]
pub fn internal_methods(pool: &DescriptorPool, service: &str) -> Vec<String> {
    let service = pool.get_service_by_name(service.trim_start_matches('.'));
    let methods = service.iter().flat_map(|service| service.methods().filter(is_internal));
    methods.map(|method| method.name().to_owned()).collect()
}

fn is_internal(method: &MethodDescriptor) -> bool {
    method.options().extensions().any(|(option, value)| {
        let action = value.as_message().filter(|_| option.full_name() == ACTION);
        action.and_then(|it| it.get_field_by_name("internal")?.as_bool()) == Some(true)
    })
}
