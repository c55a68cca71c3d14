//! The kinds of objects that the operator handles as JSON.

use k8s_openapi::api::{apps, autoscaling, core, policy};
use kube::api::ApiResource;
use serde::Deserialize;
use serde_json::Value;

use crate::resources::{activator::Activator, host::ActorHost, system::ActorSystem};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize)]
pub(crate) enum Kind {
    ActorSystem,
    ActorHost,
    Activator,
    ConfigMap,
    Deployment,
    HorizontalPodAutoscaler,
    PersistentVolumeClaim,
    Pod,
    PodDisruptionBudget,
    Service,
    StatefulSet,
}

impl Kind {
    pub(crate) const CUSTOM: [Self; 3] = [Self::ActorSystem, Self::ActorHost, Self::Activator];
    /// The kinds that the operator creates and watches. Secrets are missing, because it may not list them.
    pub(crate) const OWNED: [Self; 6] = [
        Self::ConfigMap,
        Self::Deployment,
        Self::HorizontalPodAutoscaler,
        Self::PodDisruptionBudget,
        Self::Service,
        Self::StatefulSet,
    ];

    pub(crate) fn of(object: &Value) -> Option<Self> {
        Self::deserialize(&object["kind"]).ok().filter(|kind| Self::OWNED.contains(kind))
    }

    pub(crate) fn resource(self) -> ApiResource {
        let erase = match self {
            Self::ActorSystem => ApiResource::erase::<ActorSystem>,
            Self::ActorHost => ApiResource::erase::<ActorHost>,
            Self::Activator => ApiResource::erase::<Activator>,
            Self::ConfigMap => ApiResource::erase::<core::v1::ConfigMap>,
            Self::Deployment => ApiResource::erase::<apps::v1::Deployment>,
            Self::HorizontalPodAutoscaler => {
                ApiResource::erase::<autoscaling::v2::HorizontalPodAutoscaler>
            }
            Self::PersistentVolumeClaim => ApiResource::erase::<core::v1::PersistentVolumeClaim>,
            Self::Pod => ApiResource::erase::<core::v1::Pod>,
            Self::PodDisruptionBudget => ApiResource::erase::<policy::v1::PodDisruptionBudget>,
            Self::Service => ApiResource::erase::<core::v1::Service>,
            Self::StatefulSet => ApiResource::erase::<apps::v1::StatefulSet>,
        };
        erase(&())
    }
}
