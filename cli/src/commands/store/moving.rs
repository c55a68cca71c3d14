//! `callboard store move|status`.

use std::{io, time::Duration};

use callboard_proto::control::v1::{
    AbandonMoveRequest, GetStoreRequest, GetStoreResponse, MovePhase, MoveStatus, StartMoveRequest,
    store_service_client::StoreServiceClient,
};
use clap::Args;
use serde::Serialize;

use crate::{
    args::Global,
    commands::cluster::change,
    connection::Connection,
    failure::{Exit, Failure},
    output::Printable,
    progress::Progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The arguments of `callboard store move`.
#[derive(Args)]
#[command(
    after_help = "The nodes copy all data, verify the copy, and switch to it. Calls wait briefly during the switch.\nThe move \
                  continues if this command is interrupted. Run the command again to follow it.\n\nExample:\n  callboard \
                  store move postgres://callboard:secret@db.internal/callboard"
)]
pub(crate) struct MoveArgs {
    /// The new database, which must be empty: postgres://... or mysql://... With -, the URL is read from stdin
    #[arg(value_name = "URL", required_unless_present = "abandon")]
    url: Option<String>,

    /// Copy and verify, but do not switch. The copy stays up to date until you repeat the command without --hold
    #[arg(long)]
    hold: bool,

    /// Stop the running move, and keep the current database
    #[arg(long, conflicts_with_all = ["url", "hold"])]
    abandon: bool,
}

/// A store in its output form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Store {
    url: String,
    setting_outdated: bool,
    r#move: Option<Move>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Move {
    url: String,
    phase: &'static str,
    rows_total: u64,
    rows_copied: u64,
    rows_verified: u64,
    changes_pending: u64,
    longest_pause_ms: u64,
    failure: String,
    #[serde(skip)]
    summary: String,
}

impl From<GetStoreResponse> for Store {
    fn from(response: GetStoreResponse) -> Self {
        let r#move = response.status.map(|status| Move {
            summary: describe(&status),
            phase: status.phase().as_str_name().trim_start_matches("MOVE_PHASE_"),
            url: status.url,
            rows_total: status.rows_total,
            rows_copied: status.rows_copied,
            rows_verified: status.rows_verified,
            changes_pending: status.changes_pending,
            longest_pause_ms: status.longest_pause_ms,
            failure: status.failure,
        });
        Self { url: response.url, setting_outdated: response.is_setting_outdated, r#move }
    }
}

impl Printable for Store {
    const KIND: &'static str = "Store";
    const COLUMNS: &'static [&'static str] = &["DATABASE", "SETTING", "MOVE"];

    fn cells(&self) -> Vec<String> {
        let setting = if self.setting_outdated {
            "store.url still names the old database"
        } else {
            "up to date"
        };
        let summary = self.r#move.as_ref().map(|it| format!("{} (to {})", it.summary, it.url));
        vec![
            self.url.clone(),
            setting.to_owned(),
            summary.unwrap_or_else(|| "none since the node started".to_owned()),
        ]
    }

    fn name(&self) -> String {
        self.url.clone()
    }
}

fn describe(status: &MoveStatus) -> String {
    let MoveStatus { rows_copied, rows_verified, changes_pending, longest_pause_ms, .. } = status;
    let total = status.rows_total.max(*rows_copied).max(*rows_verified);
    match status.phase() {
        MovePhase::Unspecified | MovePhase::Preparing => "preparing the new database".to_owned(),
        MovePhase::Copying => format!("copying: {rows_copied} of about {total} rows"),
        MovePhase::CatchingUp => format!("catching up: {changes_pending} changes left"),
        MovePhase::Verifying => format!("verifying: {rows_verified} of about {total} rows"),
        MovePhase::Holding => {
            format!("holding: {rows_verified} rows verified, {changes_pending} changes left")
        }
        MovePhase::Switching => "switching".to_owned(),
        MovePhase::Done => {
            format!("done: {rows_verified} rows verified, longest pause {longest_pause_ms} ms")
        }
        MovePhase::Abandoned => "abandoned".to_owned(),
        MovePhase::Failed => format!("failed: {}", status.failure),
    }
}

async fn read(connection: &Connection) -> Result<GetStoreResponse, Failure> {
    let get =
        async || StoreServiceClient::new(connection.channel()).get_store(GetStoreRequest {}).await;
    connection.call_with_retry(get).await
}

fn not_moved(text: String) -> Failure {
    Failure::new(Exit::Conflict, "STORE_MOVE", text)
}

pub(super) async fn status(global: &Global) -> Result<(), Failure> {
    Ok(global.printer().one(&Store::from(read(&global.connect().await?).await?))?)
}

impl MoveArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let mut client = StoreServiceClient::new(connection.channel());
        let note = if let Some(url) = &self.url {
            let url = if url == "-" {
                io::stdin().lines().next().transpose()?.unwrap_or_default()
            } else {
                url.clone()
            };
            let request = StartMoveRequest {
                url: url.trim_start_matches('\u{feff}').to_owned(),
                hold: self.hold,
            };
            let status = connection.call(client.start_move(request)).await?.status;
            self.follow(status.unwrap_or_default(), &connection, global).await?
        } else {
            let status = connection
                .call(client.abandon_move(AbandonMoveRequest {}))
                .await?
                .status
                .unwrap_or_default();
            match status.phase() {
                MovePhase::Done => {
                    return Err(not_moved(format!(
                        "the store has already switched to {}",
                        status.url
                    )));
                }
                MovePhase::Abandoned => {
                    format!(
                        "abandoned the move; Callboard's tables in {} keep the partial copy",
                        status.url
                    )
                }
                _ => "no move is running".to_owned(),
            }
        };
        global.reporter().paragraph(&note);
        change::print(global, &Store::from(read(&connection).await?))
    }

    /// Shows the progress until the move ends or holds. Returns the message for the user.
    async fn follow(
        &self,
        mut status: MoveStatus,
        connection: &Connection,
        global: &Global,
    ) -> Result<String, Failure> {
        let reporter = global.reporter();
        let url = status.url.clone();
        if status.phase() == MovePhase::Done {
            return Ok(format!("the cluster already uses {url}"));
        }
        reporter.note(&format!(
            "moving to {url}; to stop the move, run `callboard store move --abandon`"
        ));
        let mut progress = Progress::new(reporter);
        let mut shown = MovePhase::Unspecified;
        loop {
            let text = describe(&status);
            match status.phase() {
                MovePhase::Done => {
                    return Ok(format!("{text}\nSet store.url to the new database on every node"));
                }
                MovePhase::Holding if self.hold => {
                    return Ok(format!("{text}\nTo switch, repeat the command without --hold"));
                }
                MovePhase::Abandoned => return Err(not_moved("the move was abandoned".to_owned())),
                MovePhase::Failed => {
                    let advice = "the cluster still uses its old database; fix the cause, and run the command again";
                    return Err(not_moved(format!("the move {text}")).advice(advice));
                }
                phase if std::mem::replace(&mut shown, phase) != phase => reporter.note(&text),
                _ => progress.report(&text),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let unknown = "`callboard store status` shows whether the store has switched; if not, run this command again";
            let store = read(connection).await.map_err(|failure| failure.advice_also(unknown))?;
            match store.status.filter(|next| next.id == status.id) {
                Some(next) => status = next,
                None => {
                    return Err(not_moved("the node has restarted during the move".to_owned())
                        .advice(unknown));
                }
            }
        }
    }
}
