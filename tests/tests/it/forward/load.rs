//! Generates counted calls from three nodes, as background load for fault injection tests.

use callboard_tests::{
    local::caller::{call, text},
    mesh::Mesh,
};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

/// The minimum number of rounds that each caller must finish.
const ROUNDS_MIN: u64 = 40;

/// Callers at three nodes. In each round, a caller adds 1 five times to each of three actors.
pub(super) struct Load {
    keys: Vec<String>,
    callers: Vec<JoinHandle<()>>,
    /// The rounds that each caller has finished. A channel closes if its caller fails.
    rounds: Vec<watch::Receiver<u64>>,
    stop: CancellationToken,
}

impl Load {
    pub(super) async fn start(mesh: &Mesh, keys: &[String]) -> Self {
        let mut callers = Vec::new();
        let mut rounds = Vec::new();
        let stop = CancellationToken::new();
        for node in 1..=3 {
            let mut stream = mesh.caller(node).await.stream().await;
            let keys = keys.to_vec();
            let stop = stop.clone();
            let finished = watch::Sender::new(0);
            rounds.push(finished.subscribe());
            callers.push(tokio::spawn(async move {
                for round in (0_u64..).take_while(|_| !stop.is_cancelled()) {
                    let calls = (0..15_u64).map(|at| {
                        let key = &keys[usize::try_from(at % 3).expect("small")];
                        (round * 15 + at, call("Counter", key, "add", "1"))
                    });
                    stream.send(calls.collect()).await;
                    for _ in 0..15 {
                        let (id, reply) = stream.reply().await;
                        reply.unwrap_or_else(|error| panic!("call {id} of round {round}: {error}"));
                    }
                    finished.send_replace(round + 1);
                }
            }));
        }
        Self { keys: keys.to_vec(), callers, rounds, stop }
    }

    /// Returns true once every caller has finished [`ROUNDS_MIN`] rounds.
    pub(super) fn is_enough(&self) -> bool {
        assert!(!self.callers.iter().any(JoinHandle::is_finished), "a call failed");
        self.rounds.iter().all(|rounds| *rounds.borrow() >= ROUNDS_MIN)
    }

    /// Waits until each caller has finished its current round.
    pub(super) async fn finish_current_rounds(&mut self) {
        self.rounds.iter_mut().for_each(watch::Receiver::mark_unchanged);
        for rounds in &mut self.rounds {
            rounds.changed().await.expect("no call failed");
        }
    }

    /// Stops the callers, and checks that every call was answered and counted once.
    pub(super) async fn stop_and_check(self, mesh: &Mesh) {
        self.stop.cancel();
        for caller in self.callers {
            caller.await.expect("no call failed");
        }
        let rounds: u64 = self.rounds.iter().map(|rounds| *rounds.borrow()).sum();
        let caller = mesh.caller(1).await;
        for key in &self.keys {
            let total = caller.invoke(call("Counter", key, "total", "")).await.expect("read");
            assert_eq!(text(&total), (5 * rounds).to_string(), "five adds in each round");
        }
    }
}
