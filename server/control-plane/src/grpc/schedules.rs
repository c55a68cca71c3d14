//! `callboard.control.v1.SchedulesService`.

mod access;
mod convert;

use callboard_proto::control::v1::{
    CreateScheduleRequest, CreateScheduleResponse, DeleteScheduleRequest, DeleteScheduleResponse,
    GetScheduleRequest, GetScheduleResponse, ListSchedulesRequest, ListSchedulesResponse,
    PauseScheduleRequest, PauseScheduleResponse, PreviewScheduleRequest, PreviewScheduleResponse,
    ResumeScheduleRequest, ResumeScheduleResponse, Schedule, ScheduleSpec, TriggerScheduleRequest,
    TriggerScheduleResponse, UpdateScheduleRequest, UpdateScheduleResponse,
    schedules_service_server::SchedulesService,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{CallError, ErrorKind, Millis, Permission, Target, access::PRINCIPAL_ENTRY};
use tonic::{Request, Response, Status};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    Handle,
    machine::{DEFAULT_SYSTEM, schedules::Spec},
    schedules,
};

/// The default number of times in a preview.
const PREVIEW_DEFAULT: usize = 5;
/// The default number of schedules per page.
const PAGE_DEFAULT: usize = 100;

/// The service that manages schedules.
#[derive(Clone, Debug)]
pub struct Schedules(Handle);

impl Schedules {
    /// Creates the service.
    #[must_use]
    pub fn new(handle: Handle) -> Self {
        Self(handle)
    }

    fn all(&self) -> &schedules::Schedules {
        self.0.schedules()
    }

    /// Converts the requested spec, authorizes it, and records the caller as its principal.
    fn spec(
        &self,
        auth: &AuthContext,
        system: &str,
        name: &str,
        spec: Option<ScheduleSpec>,
    ) -> Result<Spec, CallError> {
        let mut spec = convert::spec(spec.unwrap_or_default())?;
        if spec.key.is_empty() {
            let target = if spec.system.is_empty() { system } else { &spec.system };
            let view = self.0.view();
            let view = view.borrow();
            let target = view.type_of(target, &spec.actor_type);
            spec.key = convert::key(target.map(|target| &target.definition), &spec, name);
        }
        self.admit(auth, system, &spec)?;
        spec.metadata.retain(|(entry, _)| entry != PRINCIPAL_ENTRY);
        let principal = auth.caller.name();
        if !principal.is_empty() {
            spec.metadata.push((PRINCIPAL_ENTRY.to_owned(), principal.to_owned()));
            spec.metadata.sort();
        }
        Ok(spec)
    }

    /// Checks that the caller has the method's permission for the schedule's target.
    fn admit(&self, auth: &AuthContext, own: &str, spec: &Spec) -> Result<(), CallError> {
        access::check(auth, &super::current(&self.0.view()), own, spec)
    }

    /// Authorizes the caller for the named schedule's target, if the schedule exists.
    async fn admit_named(
        &self,
        auth: &AuthContext,
        system_name: &str,
        name: &str,
    ) -> Result<(), CallError> {
        let resolved = system(system_name)?;
        let mut found = self.all().get(resolved, name);
        if found.is_none() && !auth.sees(&Target::system(resolved)) {
            auth.check_within(resolved)?;
            // Catch up with the leader before concluding that there is nothing to authorize. The schedule may have just
            // been created through another node, with a target that the caller may not access.
            self.all().catch_up().await?;
            found = self.all().get(resolved, name);
        }
        let admitted = found.map_or(Ok(()), |found| self.admit(auth, resolved, &found.spec()));
        admitted.map_err(|refusal| access::without_target(refusal, name))
    }

    async fn create(
        &self,
        auth: &AuthContext,
        request: CreateScheduleRequest,
    ) -> Result<CreateScheduleResponse, CallError> {
        let system = system(&request.system)?;
        let id = request.request_id.as_str();
        let name = match request.name.as_str() {
            "" if id.is_empty() => uuid::Uuid::now_v7().to_string(),
            // Derive the name from the request id, so that retries use the same name.
            "" => format!("request-{:032x}", xxh3_128(id.as_bytes())),
            given => given.to_owned(),
        };
        let spec = self.spec(auth, system, &name, request.spec)?;
        let sent_spec = spec.clone();
        let created = if request.replace {
            self.all().set(system, &name, spec, request.paused, id).await?
        } else {
            self.all().create(system, &name, spec, request.paused, id).await?
        };
        let gone = created.is_none();
        let schedule = match created {
            Some(created) => access::response(auth, &created, Some(&sent_spec)),
            None => convert::from_request(system, name, Some(sent_spec)),
        };
        Ok(CreateScheduleResponse { schedule: Some(schedule), gone })
    }

    async fn update(
        &self,
        auth: &AuthContext,
        request: UpdateScheduleRequest,
    ) -> Result<Schedule, CallError> {
        let system = system(&request.system)?;
        let name = &request.name;
        let spec = self.spec(auth, system, name, request.spec)?;
        let updated = self.all().update(system, name, spec.clone(), request.if_generation).await?;
        Ok(access::response(auth, &updated, Some(&spec)))
    }

    fn list(
        &self,
        auth: &AuthContext,
        request: &ListSchedulesRequest,
    ) -> Result<ListSchedulesResponse, CallError> {
        let size = match request.page_size {
            0 => PAGE_DEFAULT,
            asked => usize::try_from(asked).unwrap_or(usize::MAX),
        };
        let system = system(&request.system)?;
        auth.check(&Target::system(system))?;
        let page = self.all().list(system, &request.name_prefix, &request.page_token, size);
        Ok(ListSchedulesResponse {
            schedules: page.schedules.iter().map(|one| convert::schedule(one)).collect(),
            next_page_token: page.next.map(|name| name.to_string()).unwrap_or_default(),
        })
    }

    fn get(&self, request: &GetScheduleRequest) -> Result<Schedule, CallError> {
        let system = system(&request.system)?;
        let schedule = self.all().get(system, &request.name);
        let schedule = schedule.ok_or_else(|| {
            let text = format!(
                "system {system} has no schedule \"{}\"; run `callboard schedule list` to see its schedules",
                request.name.escape_debug()
            );
            CallError::new(ErrorKind::UnknownSchedule, text)
        })?;
        Ok(convert::schedule(&schedule))
    }
}

fn preview(
    request: PreviewScheduleRequest,
    now: Millis,
) -> Result<PreviewScheduleResponse, CallError> {
    let spec = convert::spec(request.spec.unwrap_or_default())?;
    let after = if request.after_ms == 0 { now } else { Millis(request.after_ms) };
    let count = match request.count {
        0 => PREVIEW_DEFAULT,
        asked => usize::try_from(asked).unwrap_or(usize::MAX),
    };
    let times = schedules::Schedules::preview(&spec, after, count)?;
    Ok(PreviewScheduleResponse { times_ms: times.into_iter().map(|time| time.0).collect() })
}

/// Returns the auth context of a request that changes a schedule.
fn scheduler<T>(request: &Request<T>) -> AuthContext {
    AuthContext::of(request).needing(Permission::Schedule)
}

/// Validates a request's system name. Empty means the default system.
fn system(name: &str) -> Result<&str, CallError> {
    if name.is_empty() {
        return Ok(DEFAULT_SYSTEM);
    }
    callboard_types::actor_id::check_name("system", name).map(|()| name)
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn status(error: CallError) -> Status {
    to_status(&error)
}

#[tonic::async_trait]
impl SchedulesService for Schedules {
    async fn create_schedule(
        &self,
        request: Request<CreateScheduleRequest>,
    ) -> Result<Response<CreateScheduleResponse>, Status> {
        let auth = scheduler(&request);
        if request.get_ref().replace {
            let CreateScheduleRequest { system, name, .. } = request.get_ref();
            self.admit_named(&auth, system, name).await.map_err(status)?;
        }
        let result = self.create(&auth, request.into_inner()).await;
        result.map(Response::new).map_err(status)
    }

    async fn update_schedule(
        &self,
        request: Request<UpdateScheduleRequest>,
    ) -> Result<Response<UpdateScheduleResponse>, Status> {
        let auth = scheduler(&request);
        let UpdateScheduleRequest { system, name, .. } = request.get_ref();
        self.admit_named(&auth, system, name).await.map_err(status)?;
        let schedule = Some(self.update(&auth, request.into_inner()).await.map_err(status)?);
        Ok(Response::new(UpdateScheduleResponse { schedule }))
    }

    async fn get_schedule(
        &self,
        request: Request<GetScheduleRequest>,
    ) -> Result<Response<GetScheduleResponse>, Status> {
        let GetScheduleRequest { system: system_name, name, .. } = request.get_ref();
        self.admit_named(&AuthContext::of(&request), system_name, name).await.map_err(status)?;
        let schedule = Some(self.get(request.get_ref()).map_err(status)?);
        Ok(Response::new(GetScheduleResponse { schedule }))
    }

    async fn list_schedules(
        &self,
        request: Request<ListSchedulesRequest>,
    ) -> Result<Response<ListSchedulesResponse>, Status> {
        self.list(&AuthContext::of(&request), request.get_ref()).map(Response::new).map_err(status)
    }

    async fn pause_schedule(
        &self,
        request: Request<PauseScheduleRequest>,
    ) -> Result<Response<PauseScheduleResponse>, Status> {
        let auth = scheduler(&request);
        let PauseScheduleRequest { system: system_name, name, .. } = request.get_ref();
        self.admit_named(&auth, system_name, name).await.map_err(status)?;
        let request = request.into_inner();
        let system = system(&request.system).map_err(status)?;
        let paused = self.all().pause(system, &request.name).await.map_err(status)?;
        Ok(Response::new(PauseScheduleResponse {
            schedule: Some(access::response(&auth, &paused, None)),
        }))
    }

    async fn resume_schedule(
        &self,
        request: Request<ResumeScheduleRequest>,
    ) -> Result<Response<ResumeScheduleResponse>, Status> {
        let auth = scheduler(&request);
        let ResumeScheduleRequest { system: system_name, name, .. } = request.get_ref();
        self.admit_named(&auth, system_name, name).await.map_err(status)?;
        let request = request.into_inner();
        let system = system(&request.system).map_err(status)?;
        let resumed = self.all().resume(system, &request.name).await.map_err(status)?;
        Ok(Response::new(ResumeScheduleResponse {
            schedule: Some(access::response(&auth, &resumed, None)),
        }))
    }

    async fn trigger_schedule(
        &self,
        request: Request<TriggerScheduleRequest>,
    ) -> Result<Response<TriggerScheduleResponse>, Status> {
        let auth = scheduler(&request);
        let TriggerScheduleRequest { system: system_name, name, .. } = request.get_ref();
        self.admit_named(&auth, system_name, name).await.map_err(status)?;
        let request = request.into_inner();
        let system = system(&request.system).map_err(status)?;
        let triggered = self.all().trigger(system, &request.name, &request.request_id).await;
        let triggered = triggered.map_err(status)?;
        let schedule = Some(access::response(&auth, &triggered, None));
        Ok(Response::new(TriggerScheduleResponse { schedule }))
    }

    async fn delete_schedule(
        &self,
        request: Request<DeleteScheduleRequest>,
    ) -> Result<Response<DeleteScheduleResponse>, Status> {
        let auth = scheduler(&request);
        let DeleteScheduleRequest { system: system_name, name, .. } = request.get_ref();
        self.admit_named(&auth, system_name, name).await.map_err(status)?;
        let request = request.into_inner();
        let system = system(&request.system).map_err(status)?;
        let deleted = self.all().delete(system, &request.name, &request.request_id).await;
        deleted.map_err(status)?;
        Ok(Response::new(DeleteScheduleResponse {}))
    }

    async fn preview_schedule(
        &self,
        request: Request<PreviewScheduleRequest>,
    ) -> Result<Response<PreviewScheduleResponse>, Status> {
        let now = Millis::now().advanced(self.0.lease().clock().offset_ms());
        preview(request.into_inner(), now).map(Response::new).map_err(status)
    }
}
