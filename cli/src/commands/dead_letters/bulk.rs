//! Retries or drops all dead letters that match a filter, batch by batch.

use callboard_proto::control::v1::{
    DeadLetterFailure, DropDeadLettersRequest, RetryDeadLettersRequest,
};
use serde::Serialize;

use super::filter::FilterArgs;
use crate::{
    args::Global,
    connection::Connection,
    failure::{Exit, Failure},
    output::Printable,
};

/// The maximum number of failures to print. Further failures are only counted.
const FAILURES_SHOWN_MAX: u64 = 20;

#[derive(Clone, Copy)]
pub(super) enum BulkAction {
    Retry,
    Drop,
}

#[derive(Default, Serialize)]
struct Summary {
    retried: u64,
    dropped: u64,
    failed: u64,
}

impl Printable for Summary {
    const KIND: &'static str = "DeadLetterSummary";
    const COLUMNS: &'static [&'static str] = &["RETRIED", "DROPPED", "FAILED"];

    fn cells(&self) -> Vec<String> {
        [self.retried, self.dropped, self.failed].map(|count| count.to_string()).into()
    }

    fn name(&self) -> String {
        (self.retried + self.dropped).to_string()
    }
}

impl Summary {
    fn add_failures(&mut self, global: &Global, failures: Vec<DeadLetterFailure>) {
        for failure in failures {
            self.failed += 1;
            if self.failed <= FAILURES_SHOWN_MAX {
                let error = failure.error.unwrap_or_default();
                global
                    .reporter()
                    .warn(&format!("{}: {}: {}", failure.id, error.reason, error.message));
            }
        }
    }
}

impl BulkAction {
    pub(super) async fn run(
        self,
        global: &Global,
        connection: &Connection,
        args: &FilterArgs,
    ) -> Result<(), Failure> {
        if args.has_empty_source() {
            return Err(Failure::usage("--source is empty")
                .advice("give an actor type, or use --all to select every type"));
        }
        let mut client = connection.dead_letters();
        let mut summary = Summary::default();
        let selected = args.to_proto();
        let mut next = Some(String::new());
        while let Some(page_token) = next {
            let system = global.system.clone();
            let source_type = args.source_type();
            let filter = Some(selected.clone());
            let (failures, token) = match self {
                Self::Retry => {
                    let request =
                        RetryDeadLettersRequest { system, source_type, filter, page_token };
                    let batch = connection.call(client.retry_dead_letters(request)).await?;
                    summary.retried += u64::from(batch.retried);
                    (batch.failures, batch.next_page_token)
                }
                Self::Drop => {
                    let request =
                        DropDeadLettersRequest { system, source_type, filter, page_token };
                    let batch = connection.call(client.drop_dead_letters(request)).await?;
                    summary.dropped += u64::from(batch.dropped);
                    (batch.failures, batch.next_page_token)
                }
            };
            summary.add_failures(global, failures);
            next = Some(token).filter(|token| !token.is_empty());
        }
        if summary.retried + summary.dropped + summary.failed == 0 {
            args.check_names(connection, &global.system).await?;
        }
        global.printer().one(&summary)?;
        if summary.failed == 0 {
            return Ok(());
        }
        let text = format!("{} of the dead letters failed and are kept", summary.failed);
        Err(Failure::new(Exit::Other, "DEAD_LETTERS_KEPT", text)
            .advice("fix the causes above, then run the command again"))
    }
}
