//! `InsightService` of `callboard.control.v1`: counters, failures and live traces, filtered by the caller's
//! permissions.

mod trace;

use std::cmp::Reverse;

use callboard_proto::{
    control::v1::{
        EndedTurn, GetActivityRequest, GetActivityResponse, GetOutboxRequest, GetOutboxResponse,
        ListFailuresRequest, ListFailuresResponse, TraceTurnsRequest, TraceTurnsResponse,
        insight_service_server::InsightService,
    },
    peer::v1::survey_request::About,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{CallError, Target, actor_id::check_field, limits};
use futures::{StreamExt as _, stream::BoxStream};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{admin_operations::call_internal, convert, stats_query::StatsCollector};
use crate::{
    activation::operate::outbox_call,
    insight::{self, BOUNDS_MICROS},
};

/// The default number of failures in a response.
const FAILURES_DEFAULT: u32 = 20;

/// Returns when the host's result arrived, in Unix microseconds.
pub(super) fn ended_at(turn: &EndedTurn) -> i64 {
    turn.arrived_at_micros.saturating_add_unsigned(turn.wait_micros + turn.host_micros)
}

impl StatsCollector {
    /// Authorises a request for a system, a type or one actor. The results of a broader request are filtered
    /// afterwards.
    fn admit(&self, auth: &AuthContext, [system, name, key]: [&str; 3]) -> Result<(), CallError> {
        let catalog = self.router.catalog();
        match (name, key) {
            ("", "") => return auth.check_within(system),
            (_, "") => self.router.admit(auth, &Target::of_type(system, name))?,
            _ => self.router.admit(auth, &Target::actor(system, name, key))?,
        }
        check_field("key", key, limits::KEY_BYTES_MAX)?;
        catalog.require(system, name).map(drop).map_err(|it| self.router.unless_stale(it))
    }

    /// Returns true if the current access rules let the caller see a turn.
    fn shows(&self, auth: &AuthContext, turn: &EndedTurn) -> bool {
        turn.actor.as_ref().is_some_and(|actor| auth.sees(&convert::target_of(actor)))
    }
}

#[tonic::async_trait]
impl InsightService for StatsCollector {
    type TraceTurnsStream = BoxStream<'static, Result<TraceTurnsResponse, Status>>;

    async fn get_outbox(
        &self,
        request: Request<GetOutboxRequest>,
    ) -> Result<Response<GetOutboxResponse>, Status> {
        let auth = AuthContext::of(&request);
        let actor = request.into_inner().actor.unwrap_or_default();
        let route = self
            .router
            .admit(&auth, &convert::target_of(&actor))
            .and_then(|()| self.router.route(&self.router.catalog(), actor));
        let reply =
            call_internal(&self.router, route.map_err(|error| to_status(&error))?, outbox_call)
                .await;
        let depth =
            GetOutboxResponse::decode(reply.map_err(|error| to_status(&error))?.payload.data);
        depth.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }

    async fn get_activity(
        &self,
        request: Request<GetActivityRequest>,
    ) -> Result<Response<GetActivityResponse>, Status> {
        let auth = AuthContext::of(&request);
        let query = request.into_inner();
        if !query.system.is_empty() {
            let target = [query.system.as_str(), &query.r#type, ""];
            self.admit(&auth, target).map_err(|error| to_status(&error))?;
        }
        let (all, silent_nodes) = self.query_cluster(About::Activity(query)).await;
        let mut types = insight::merge_activity(all.types);
        types.retain(|it| auth.sees(&Target::of_type(&it.system, &it.r#type)));
        let bounds_micros = BOUNDS_MICROS.to_vec();
        let at_ms = self.router.clock().now().0;
        Ok(Response::new(GetActivityResponse { types, bounds_micros, at_ms, silent_nodes }))
    }

    async fn list_failures(
        &self,
        request: Request<ListFailuresRequest>,
    ) -> Result<Response<ListFailuresResponse>, Status> {
        let auth = AuthContext::of(&request);
        let mut query = request.into_inner();
        query.system = convert::system_or_default(&query.system).to_owned();
        let target = [query.system.as_str(), &query.r#type, &query.key];
        self.admit(&auth, target).map_err(|error| to_status(&error))?;
        let limit = if query.limit == 0 { FAILURES_DEFAULT } else { query.limit };
        let request_id = std::mem::take(&mut query.request_id);
        let (all, silent_nodes) = self.query_cluster(About::Failures(query)).await;
        let mut failures = all.failures;
        failures.retain(|turn| request_id.is_empty() || turn.request_id == request_id);
        failures.retain(|turn| self.shows(&auth, turn));
        failures.sort_by_key(|turn| Reverse(ended_at(turn)));
        failures.truncate(limit.min(limits::FAILURES_LISTED_MAX) as usize);
        Ok(Response::new(ListFailuresResponse { failures, silent_nodes }))
    }

    async fn trace_turns(
        &self,
        request: Request<TraceTurnsRequest>,
    ) -> Result<Response<Self::TraceTurnsStream>, Status> {
        let auth = AuthContext::of(&request);
        let filter = request.into_inner();
        let start = async {
            let system = convert::system_or_default(&filter.system);
            self.admit(&auth, [system, &filter.r#type, &filter.key])?;
            self.router.catalog().require(system, &filter.r#type)?;
            self.trace_everywhere(auth, insight::check_trace(filter)?).await
        };
        let turns = start.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(turns.map(Ok).boxed()))
    }
}
