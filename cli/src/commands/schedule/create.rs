//! `callboard schedule create NAME TYPE/KEY ACTION`.

use callboard_proto::control::v1::CreateScheduleRequest;
use clap::Args;
use uuid::Uuid;

use super::{
    display::Schedule,
    times::{Call, Times},
};
use crate::{args::Global, failure::Failure};

/// The arguments of `callboard schedule create`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard schedule create report Report/daily Send --cron '0 9 * * MON-FRI' --zone Europe/Berlin\n  \
    callboard schedule create poll Feed/news Refresh --every 15m --jitter 30s\n  \
    callboard schedule create statement Account/u1 Close --every 1month --from 2027-01-31T08:00:00Z\n  \
    callboard schedule create goodbye Guest/u1 Remind -d '{\"text\": \"see you\"}' --in 2h")]
pub(crate) struct CreateArgs {
    /// Name of the schedule. If an identical schedule with this name exists, the command changes nothing
    #[arg(value_name = "NAME")]
    name: String,

    #[command(flatten)]
    call: Call,

    #[command(flatten)]
    times: Times,

    /// Replace an existing schedule with the same name. With --in, the delay is counted from the moment of the
    /// replacement
    #[arg(long)]
    replace: bool,

    /// Create the schedule in the paused state
    #[arg(long)]
    paused: bool,

    /// Request id (idempotency key). A retry with the same id does not create the schedule again, even if the schedule
    /// has since fired or been deleted. Default: a new id
    #[arg(long, value_name = "REQUEST_ID")]
    key: Option<String>,
}

// === impl CreateArgs ===

impl CreateArgs {
    /// Creates the schedule and prints it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let spec = self.call.fill(self.times.spec()?)?;
        let request = CreateScheduleRequest {
            system: global.system.clone(),
            name: self.name,
            spec: Some(spec.clone()),
            paused: self.paused,
            request_id: self.key.unwrap_or_else(|| Uuid::now_v7().to_string()),
            replace: self.replace,
        };
        let connection = global.connect().await?;
        global.reporter().detail(&format!("request id {}", request.request_id));
        let answer = connection.call(connection.schedules().create_schedule(request)).await?;
        if answer.gone {
            global.reporter().note(
                "an earlier attempt created the schedule, and it has since fired or been deleted",
            );
        }
        let schedule = Schedule::from_response(answer.schedule)?;
        if !answer.gone {
            global.reporter().note(&schedule.catch_up());
            super::check_action(&connection, global, &spec).await;
        }
        Ok(global.printer().one(&schedule)?)
    }
}
