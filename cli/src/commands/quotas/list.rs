//! `callboard quotas list`.

use callboard_proto::control::v1::ListQuotasRequest;

use super::quota::Quota;
use crate::{args::Global, failure::Failure};

/// Lists the quotas.
pub(super) async fn run(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let answer = connection.call(connection.quotas().list_quotas(ListQuotasRequest {})).await?;
    let quotas: Vec<Quota> = answer.quotas.into_iter().map(Quota::from).collect();
    if quotas.is_empty() {
        global.reporter().note("no system has a quota: set one with `callboard quotas set`");
    }
    Ok(global.printer().list(&quotas, false)?)
}
