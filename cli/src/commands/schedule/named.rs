//! `callboard schedule get|pause|resume|trigger|delete NAME`.

use callboard_proto::control::v1::{
    DeleteScheduleRequest, GetScheduleRequest, PauseScheduleRequest, ResumeScheduleRequest,
    TriggerScheduleRequest,
};
use clap::Args;
use uuid::Uuid;

use super::display::Schedule;
use crate::{args::Global, failure::Failure, output::Confirmation};

/// The arguments of `callboard schedule get`, `pause` and `resume`.
#[derive(Args)]
pub(crate) struct NamedArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME")]
    name: String,
}

/// The arguments of `callboard schedule delete`.
#[derive(Args)]
pub(crate) struct DeleteArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME")]
    name: String,

    /// Request id (idempotency key). If a new schedule is created under the same name, a retry with the same id does
    /// not delete the new schedule. Default: a new id
    #[arg(long, value_name = "REQUEST_ID")]
    key: Option<String>,
}

/// The arguments of `callboard schedule trigger`.
#[derive(Args)]
pub(crate) struct TriggerArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME")]
    name: String,

    /// Request id (idempotency key). A retry with the same id does not fire the schedule again. Default: a new id
    #[arg(long, value_name = "REQUEST_ID")]
    key: Option<String>,
}

// === impl NamedArgs ===

impl NamedArgs {
    /// Shows the schedule.
    pub(super) async fn get(self, global: &Global) -> Result<(), Failure> {
        let system = global.system.clone();
        let name = self.name;
        let connection = global.connect().await?;
        let request = GetScheduleRequest { system, name };
        let answer = connection.call(connection.schedules().get_schedule(request)).await?;
        Ok(global.printer().one(&Schedule::from_response(answer.schedule)?)?)
    }

    /// Pauses the schedule and shows it.
    pub(super) async fn pause(self, global: &Global) -> Result<(), Failure> {
        let system = global.system.clone();
        let name = self.name;
        let connection = global.connect().await?;
        let request = PauseScheduleRequest { system, name };
        let answer = connection.call(connection.schedules().pause_schedule(request)).await?;
        Ok(global.printer().one(&Schedule::from_response(answer.schedule)?)?)
    }

    /// Resumes the schedule and shows it.
    pub(super) async fn resume(self, global: &Global) -> Result<(), Failure> {
        let system = global.system.clone();
        let name = self.name;
        let connection = global.connect().await?;
        let request = ResumeScheduleRequest { system, name };
        let answer = connection.call(connection.schedules().resume_schedule(request)).await?;
        Ok(global.printer().one(&Schedule::from_response(answer.schedule)?)?)
    }
}

// === impl DeleteArgs ===

impl DeleteArgs {
    /// Deletes the schedule.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let message = format!("deleted schedule \"{}\", if it existed", self.name);
        let request = DeleteScheduleRequest {
            system: global.system.clone(),
            name: self.name.clone(),
            request_id: self.key.unwrap_or_else(|| Uuid::now_v7().to_string()),
        };
        let connection = global.connect().await?;
        connection.check_system(&global.system).await?;
        global.reporter().detail(&format!("request id {}", request.request_id));
        connection.call(connection.schedules().delete_schedule(request)).await?;
        global.reporter().note(&message);
        global.confirm(&Confirmation::new("deleted", "schedule", &self.name))
    }
}

// === impl TriggerArgs ===

impl TriggerArgs {
    /// Fires the schedule and shows it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let request = TriggerScheduleRequest {
            system: global.system.clone(),
            name: self.name,
            request_id: self.key.unwrap_or_else(|| Uuid::now_v7().to_string()),
        };
        let connection = global.connect().await?;
        global.reporter().detail(&format!("request id {}", request.request_id));
        let answer = connection.call(connection.schedules().trigger_schedule(request)).await?;
        Ok(global.printer().one(&Schedule::from_response(answer.schedule)?)?)
    }
}
