//! Looks up the permission that each method requires in the protocol's descriptors.

use std::{collections::HashMap, sync::LazyLock};

use callboard_proto::{FILE_DESCRIPTOR_SET, options::v1::Permission as Declared};
use callboard_types::Permission;
use prost_reflect::{DescriptorPool, ServiceDescriptor};

/// The method option that declares the permission.
const OPTION: &str = "callboard.options.v1.permission";
/// The permissions of the standard gRPC services on this port. Reflection is open to callers with any permission, and
/// reveals nothing to other callers.
const OTHERS: [(&str, RequiredPermission); 2] = [
    ("/grpc.health.v1.Health/", RequiredPermission::Public),
    ("/grpc.reflection.", RequiredPermission::Any),
];

/// The permission that a method requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequiredPermission {
    /// No authentication.
    Public,
    /// Any permission.
    Any,
    /// A specific permission.
    One(Permission),
}

/// The properties of a method that matter for authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Method {
    /// The method's path. Empty if it is not a built-in method.
    pub(super) path: &'static str,
    pub(super) needs: RequiredPermission,
    /// True if the response is a stream, which may last as long as the connection.
    pub(super) streams: bool,
}

impl Method {
    /// Returns true for gRPC's health service, whose response does not depend on the caller.
    pub(super) fn is_health_check(self) -> bool {
        self.needs == RequiredPermission::Public && self.path.is_empty()
    }

    /// Returns true if the method can carry ad-hoc queries and log reads, for which the viewer role is enough. Requests
    /// over HTTP have no path here.
    pub(super) fn serves_queries(self) -> bool {
        let name = self.path.strip_prefix("/callboard.gateway.v1.GatewayService/");
        self.path.is_empty() || matches!(name, Some("Invoke" | "InvokeStream" | "StreamAction"))
    }

    /// Returns true if calls of the method are written to the audit log.
    pub(super) fn is_administrative(self) -> bool {
        matches!(self.needs, RequiredPermission::One(Permission::Operate | Permission::Admin))
    }
}

static METHODS: LazyLock<HashMap<&str, Method>> = LazyLock::new(|| {
    let pool =
        DescriptorPool::decode(FILE_DESCRIPTOR_SET).expect("the built-in descriptors are valid");
    let option = pool.get_extension_by_name(OPTION).expect("the protocol has its options");
    let methods = pool.services().flat_map(|service: ServiceDescriptor| {
        let option = option.clone();
        service.methods().collect::<Vec<_>>().into_iter().filter_map(move |method| {
            let declared = method.options().get_extension(&option).as_enum_number();
            let needs = match Declared::try_from(declared.unwrap_or_default()) {
                Ok(Declared::None) => RequiredPermission::Public,
                Ok(
                    Declared::Call | Declared::Publish | Declared::Subscribe | Declared::Schedule,
                ) => RequiredPermission::One(Permission::Call),
                Ok(Declared::Host) => RequiredPermission::One(Permission::Host),
                Ok(Declared::View) => RequiredPermission::One(Permission::View),
                Ok(Declared::Operate) => RequiredPermission::One(Permission::Operate),
                Ok(Declared::Admin) => RequiredPermission::One(Permission::Admin),
                Ok(Declared::Unspecified) | Err(_) => return None,
            };
            // Leak the path, because the table lives for the whole process.
            let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
            let path: &str = path.leak();
            Some((path, Method { path, needs, streams: method.is_server_streaming() }))
        })
    });
    methods.collect()
});

/// Returns the method for a path. A method that declares no permission requires the admin permission.
pub(super) fn of(path: &str) -> Method {
    if let Some(method) = METHODS.get(path) {
        return *method;
    }
    let other = OTHERS.iter().find(|(start, _)| path.starts_with(start));
    let needs = other.map_or(RequiredPermission::One(Permission::Admin), |(_, needs)| *needs);
    Method { path: "", needs, streams: true }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_that_callers_can_reach_says_what_it_needs() {
        let pool = DescriptorPool::decode(FILE_DESCRIPTOR_SET).expect("sound");
        let mut count = 0;
        // Nodes authenticate each other on a separate port.
        let reachable = |service: &ServiceDescriptor| service.package_name() != "callboard.peer.v1";
        for service in pool.services().filter(reachable) {
            for method in service.methods() {
                let path = format!("/{}/{}", service.full_name(), method.name());
                assert!(METHODS.contains_key(path.as_str()), "{path} has no option {OPTION}");
                count += 1;
            }
        }
        assert!(count > 40, "{count}");
        let needs = |path| of(path).needs;
        assert_eq!(
            needs("/callboard.gateway.v1.GatewayService/Invoke"),
            RequiredPermission::One(Permission::Call)
        );
        assert_eq!(
            needs("/callboard.nobody.v1.Knows/This"),
            RequiredPermission::One(Permission::Admin)
        );
        assert_eq!(needs("/grpc.health.v1.Health/Check"), RequiredPermission::Public);
    }
}
