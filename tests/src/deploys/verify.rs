//! The final check of the deployment test. Polls every actor until it has all acknowledged calls, then verifies its
//! state.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::{control::v1::DeadLetter, gateway::v1::GetStateRequest};
use futures::StreamExt as _;
use serde::Deserialize;

use super::{
    Error,
    call_log::amount,
    load::{Shared, id},
};

/// The number of concurrent state reads.
const READS: usize = 32;
/// The interval for polling actors that still lack calls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of findings to report.
const FINDINGS_MAX: usize = 20;

/// An account's state, as written by any version.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Account {
    total: Option<u64>,
    balance: Option<u64>,
    entries: Vec<u64>,
}

/// Waits until every actor has all its acknowledged calls, and retries dead letters for the removed action meanwhile.
/// Returns the violations and the number of dead letters.
///
/// # Errors
/// Fails if a request to the node fails.
pub async fn verify(shared: &Shared) -> Result<(Vec<String>, usize), Error> {
    let promised = shared.call_log.acknowledged();
    let end = tokio::time::Instant::now() + crate::TIMEOUT;
    let mut waiting = promised.clone();
    let mut dead_letters = 0;
    while !waiting.is_empty() {
        for dead_letter in shared.connection.dead_letters().await.map_err(|error| failed(&error))? {
            if dead_letter.action != "gift" {
                return Ok((vec![describe_dead_letter(&dead_letter)], dead_letters));
            }
            dead_letters += 1;
            shared
                .connection
                .retry_dead_letter(dead_letter.id)
                .await
                .map_err(|error| failed(&error))?;
        }
        let accounts = read(shared, waiting.keys().copied()).await?;
        waiting.retain(|actor, numbers| {
            let entries = accounts.get(actor).map_or(&[][..], |account| &account.entries);
            !numbers.iter().all(|number| entries.contains(number))
        });
        if tokio::time::Instant::now() > end {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let accounts = read(shared, promised.keys().copied()).await?;
    let mut findings = Vec::new();
    for (actor, numbers) in &promised {
        findings.extend(violations(*actor, numbers, accounts.get(actor)));
    }
    findings.truncate(FINDINGS_MAX);
    Ok((findings, dead_letters))
}

fn failed(error: &callboard_types::CallError) -> Error {
    Error::failed(format!("a request to the node failed: {}: {}", error.reason(), error.message))
}

fn describe_dead_letter(dead_letter: &DeadLetter) -> String {
    let error = dead_letter.error.clone().unwrap_or_default();
    format!(
        "a call to {} became a dead letter: {}: {}",
        dead_letter.action, error.reason, error.message
    )
}

/// Reads the accounts of these actors.
async fn read(
    shared: &Shared,
    actors: impl Iterator<Item = u32>,
) -> Result<BTreeMap<u32, Account>, Error> {
    let reads = actors.map(|actor| async move {
        let request = GetStateRequest { actor: Some(id(actor)), ..GetStateRequest::default() };
        let state = shared
            .connection
            .get_state(request)
            .await
            .map_err(|error| failed(&error))?
            .state
            .unwrap_or_default();
        let account = serde_json::from_slice(&state.data)
            .map_err(|error| Error::failed(format!("the state of {actor}: {error}")))?;
        Ok((actor, account))
    });
    let accounts: Vec<_> = futures::stream::iter(reads).buffer_unordered(READS).collect().await;
    accounts.into_iter().collect()
}

/// Returns the violations in one account.
fn violations(actor: u32, promised: &[u64], account: Option<&Account>) -> Vec<String> {
    let Some(account) = account else { return vec![format!("account {actor} has no state")] };
    let mut entries = account.entries.clone();
    entries.sort_unstable();
    let twice = entries.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]);
    let lost = promised.iter().filter(|number| !entries.contains(number));
    let extra = entries.iter().filter(|number| !promised.contains(number));
    let mut findings: Vec<String> =
        twice.map(|number| format!("call {number} of account {actor} was applied twice")).collect();
    findings.extend(lost.map(|number| format!("call {number} of account {actor} was lost")));
    findings.extend(
        extra.map(|number| format!("call {number} of account {actor} was rejected but applied")),
    );
    let sum: u64 = entries.iter().map(|number| amount(*number)).sum();
    let total = account.total;
    let balance = account.balance;
    if total.xor(balance) != Some(sum) {
        let text =
            format!("account {actor} has total {total:?} and balance {balance:?}, not {sum}");
        findings.push(text);
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicate_and_rejected_calls_are_found() {
        let account = |entries: &[u64]| Account {
            balance: Some(entries.iter().map(|number| amount(*number)).sum()),
            entries: entries.to_vec(),
            ..Account::default()
        };
        assert_eq!(violations(1, &[1, 2], Some(&account(&[2, 1]))), Vec::<String>::new());
        assert_eq!(violations(1, &[1, 2], Some(&account(&[2]))), ["call 1 of account 1 was lost"]);
        assert_eq!(
            violations(1, &[1], Some(&account(&[1, 1]))),
            ["call 1 of account 1 was applied twice"]
        );
        let extra = violations(1, &[1], Some(&account(&[1, 3])));
        assert_eq!(extra, ["call 3 of account 1 was rejected but applied"]);
        let both = Account { total: Some(2), ..account(&[1]) };
        assert_eq!(violations(1, &[1], Some(&both)).len(), 1);
    }
}
