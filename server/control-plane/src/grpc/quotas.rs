//! `callboard.control.v1.QuotasService`.

use std::{collections::HashMap, fmt, sync::Arc};

use callboard_proto::control::v1::{
    self as pb, DeleteQuotaRequest, DeleteQuotaResponse, ListQuotasRequest, ListQuotasResponse,
    SetQuotaRequest, SetQuotaResponse, quotas_service_server::QuotasService,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{Amounts, CallError, ErrorKind, Target, actor_id::check_name};
use futures::future::BoxFuture;
use tonic::{Request, Response, Status};

use super::current;
use crate::Handle;

/// A callback that returns the resource usage of each system that has a quota. The usage does not include the number of
/// schedules. A system is missing from the result if it has not been measured yet.
pub type Usage = Arc<dyn Fn() -> BoxFuture<'static, HashMap<Arc<str>, Amounts>> + Send + Sync>;

/// The service that manages quotas.
#[derive(Clone)]
pub struct Quotas {
    control: Handle,
    usage: Usage,
}

impl fmt::Debug for Quotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quotas").finish_non_exhaustive()
    }
}

impl Quotas {
    /// Creates the service.
    #[must_use]
    pub fn new(control: Handle, usage: Usage) -> Self {
        Self { control, usage }
    }

    /// Checks that the caller may change quotas. A role that is limited to one system is not enough, because a system's
    /// quota exists to protect the other systems.
    fn admit(&self, auth: &AuthContext, system: &str) -> Result<(), CallError> {
        check_name("system", system)?;
        auth.check_cluster(&format!("quota of {system}"))
    }

    async fn set(
        &self,
        auth: &AuthContext,
        request: SetQuotaRequest,
    ) -> Result<SetQuotaResponse, CallError> {
        let SetQuotaRequest { system, limits } = request;
        self.admit(auth, &system)?;
        let limits = amounts_from_proto(limits.unwrap_or_default());
        limits.check_limits()?;
        self.control.change_quota(&system, Some(limits)).await?;
        let system_exists = current(&self.control.view()).has_system(&system);
        let quota = Some(self.quota_to_proto(&system, &limits, &(self.usage)().await));
        Ok(SetQuotaResponse { quota, system_exists })
    }

    async fn delete(&self, auth: &AuthContext, system: &str) -> Result<(), CallError> {
        self.admit(auth, system)?;
        let is_there = || current(&self.control.view()).quotas.contains_key(system);
        if !is_there() {
            // The quota may have just been set through another node.
            self.control.catch_up_on_access().await?;
        }
        if !is_there() {
            let text = format!("system {system} has no quota; nothing was changed");
            return Err(CallError::new(ErrorKind::UnknownQuota, text));
        }
        self.control.change_quota(system, None).await
    }

    fn quota_to_proto(
        &self,
        system: &str,
        limits: &Amounts,
        usage: &HashMap<Arc<str>, Amounts>,
    ) -> pb::Quota {
        let schedules = Some(self.control.schedules().count(system));
        let used = Amounts { schedules, ..usage.get(system).copied().unwrap_or_default() };
        pb::Quota {
            system: system.to_owned(),
            limits: Some(amounts_to_proto(limits)),
            used: Some(amounts_to_proto(&used)),
        }
    }
}

fn amounts_from_proto(amounts: pb::Amounts) -> Amounts {
    let pb::Amounts {
        calls_per_second,
        concurrent_calls,
        actors,
        stored_bytes,
        schedules,
        streams,
    } = amounts;
    Amounts { calls_per_second, concurrent_calls, actors, stored_bytes, schedules, streams }
}

fn amounts_to_proto(amounts: &Amounts) -> pb::Amounts {
    let Amounts { calls_per_second, concurrent_calls, actors, stored_bytes, schedules, streams } =
        *amounts;
    pb::Amounts { calls_per_second, concurrent_calls, actors, stored_bytes, schedules, streams }
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn status(error: CallError) -> Status {
    to_status(&error)
}

#[tonic::async_trait]
impl QuotasService for Quotas {
    async fn set_quota(
        &self,
        request: Request<SetQuotaRequest>,
    ) -> Result<Response<SetQuotaResponse>, Status> {
        let auth = AuthContext::of(&request);
        self.set(&auth, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn delete_quota(
        &self,
        request: Request<DeleteQuotaRequest>,
    ) -> Result<Response<DeleteQuotaResponse>, Status> {
        let auth = AuthContext::of(&request);
        self.delete(&auth, &request.get_ref().system).await.map_err(status)?;
        Ok(Response::new(DeleteQuotaResponse {}))
    }

    async fn list_quotas(
        &self,
        request: Request<ListQuotasRequest>,
    ) -> Result<Response<ListQuotasResponse>, Status> {
        let auth = AuthContext::of(&request);
        let usage = (self.usage)().await;
        let view = current(&self.control.view());
        let seen = view.quotas.iter().filter(|(system, _)| auth.sees(&Target::system(system)));
        let quotas =
            seen.map(|(system, limits)| self.quota_to_proto(system, limits, &usage)).collect();
        Ok(Response::new(ListQuotasResponse { quotas }))
    }
}
