//! A payment workload that runs during a backup. The payer, the payee and an audit actor each count every payment.
//!
//! The audit actor has no host until after the restore. The calls to it are therefore still pending in the backup,
//! either in the senders' outboxes or in the audit actor's inbox.

use std::sync::atomic::{AtomicI64, Ordering};

use callboard_proto::{
    gateway::v1::{InvokeMode, InvokeRequest},
    host::v1::{Effect, Workflow},
    types::v1::Durability,
};
use callboard_tests::local::{
    Caller, Definition, ScriptedHost,
    caller::{actor, call, text},
    connect,
    flow::note,
    host::{counter, definition},
};
use futures::future::join_all;
use serde_json::Value;

use super::{Operator, until};

const PAYERS: usize = 4;
const ACCEPTED: i64 = 1_000_000;

/// The data that a restored cluster must contain.
pub(crate) struct Bank {
    /// The first payment. By the time of the backup, its outcome has moved out of the payer's row.
    first: InvokeRequest,
    acknowledged: i64,
}

async fn host(server: &str, name: &str) -> ScriptedHost {
    let mut host =
        ScriptedHost::connect(connect(server.parse().expect("an address")).await, 100).await;
    let kept = Definition {
        history_revisions: 3,
        shards: 8,
        ..definition(name, Durability::Durable, &["add"])
    };
    host.register("default", vec![kept]).await.expect("registered");
    host
}

async fn open(servers: &[String]) -> Caller {
    for server in servers {
        host(server, "Payee").await.answer_all(counter);
        host(server, "Payer").await.serve(|turn, state| {
            let (paid, state) = counter(turn, state);
            let targets = [actor("Payee", &paid[paid.len() - 1..]), actor("Audit", "all")];
            let effects = targets.map(|to| Effect { action: "add".into(), ..note(to, "1") }).into();
            (paid, state, Some(Workflow { effects, ..Workflow::default() }))
        });
    }
    Caller::new(connect(servers[0].parse().expect("an address")).await)
}

impl Bank {
    /// Writes a full backup to the file `backup` while payments are running.
    pub(crate) async fn back_up(operator: &Operator, servers: &[String]) -> Self {
        let caller = open(servers).await;
        let audit = host(&servers[0], "Audit").await;
        let accepted = InvokeRequest {
            mode: InvokeMode::Async.into(),
            ..call("Audit", "all", "add", &ACCEPTED.to_string())
        };
        caller.invoke(accepted).await.expect("accepted");
        audit.close().await;
        let first = call("Payer", "0", "add", "1");
        caller.invoke(first.clone()).await.expect("paid");
        operator.ok("schedule create yearly Payer/0 add --every 8760h").await;
        let paid = AtomicI64::new(1);
        let pay = async |payer: usize| loop {
            caller.invoke(call("Payer", &payer.to_string(), "add", "1")).await.expect("paid");
            paid.fetch_add(1, Ordering::Relaxed);
        };
        let backup = async {
            until("payments are made", async || paid.load(Ordering::Relaxed) > 60).await;
            let acknowledged = paid.load(Ordering::Relaxed);
            operator.ok("backup --full backup").await;
            Self { first, acknowledged }
        };
        tokio::select! {
            bank = backup => bank,
            _ = join_all((0..PAYERS).map(&pay)) => unreachable!("payers never stop"),
        }
    }

    /// Waits for the pending payments to be delivered, then checks that all totals match.
    pub(crate) async fn check(self, operator: &Operator, servers: &[String]) {
        let sum = async |name: &str| -> i64 {
            let lines = operator.ok(&format!("export --type {name}")).await;
            let state = |line| serde_json::from_str::<Value>(line).expect("JSON")["state"].as_i64();
            lines.lines().filter_map(state).sum()
        };
        let paid = sum("Payer").await;
        assert!(paid >= self.acknowledged, "{paid} of {}", self.acknowledged);
        let caller = open(servers).await;
        for server in servers {
            host(server, "Audit").await.answer_all(counter);
        }
        until("all has arrived", async || {
            sum("Audit").await >= ACCEPTED + paid && sum("Payee").await >= paid
        })
        .await;
        assert_eq!(text(&caller.invoke(self.first).await.expect("a stored outcome")), "1");
        assert_eq!(operator.ok("-o name schedule list").await, "yearly\n");
        assert_eq!(operator.ok("-o name actors history Payer/0").await.lines().count(), 3);
        assert_eq!(
            [sum("Payer").await, sum("Payee").await, sum("Audit").await - ACCEPTED],
            [paid; 3]
        );
    }
}
