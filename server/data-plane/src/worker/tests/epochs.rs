//! Tests that state and work from one epoch never carry over into the next.

use callboard_statestore::ActorCommit;
use callboard_types::Revision;

use super::*;
use crate::{
    worker::actor_type::ClaimState,
    workers::{ClaimedShard, Message},
};

/// Makes another node claim the shard at `epoch` in the store, without updating the cluster view.
async fn taken_in_the_store(harness: &Harness, epoch: u64) {
    let shard = harness.catalog.types()[0].view.shard_id(0);
    let claims = [ShardClaim { shard, epoch: Epoch(epoch), node: OTHER }];
    harness.gates.store.claim(&claims).await.expect("the store responds");
}

#[tokio::test]
async fn a_claim_result_from_an_earlier_epoch_is_ignored() {
    let mut harness = Harness::new(counter(Durability::Durable));
    GatedStore::shut(&harness.gates.claims);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    harness.offer();
    let mut waiter = harness.call("1", "add");
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    harness.gates.claims.add_permits(1);
    let message = harness.worker.inbox.recv().await.expect("the first claim result");
    assert!(matches!(message, Message::Claimed { .. }));
    harness.round(vec![message]);
    let state =
        |harness: &Harness| harness.worker.executor.cx.shards.get((0, 0)).map(|shard| shard.claim);
    assert_eq!(state(&harness), Some(ClaimState::Claiming));
    GatedStore::open(&harness.gates.claims);
    let turns = harness.run().await;
    harness.answer(&turns[0], "one");
    assert!(harness.outcome(&mut waiter).await.expect("ok").durable);
    assert_eq!(harness.row().await.revision, Revision(1));
}

#[tokio::test]
async fn the_result_of_an_abandoned_claim_is_ignored_after_a_second_claim() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let _running = harness.call("1", "add");
    harness.run().await;
    GatedStore::shut(&harness.gates.claims);
    let slot = |harness: &Harness| {
        let slot = harness.worker.executor.cx.shards.get((0, 0)).expect("registered");
        (slot.claim, slot.claim_number)
    };
    // Two moves begin and are cancelled; the shard is claimed again after each.
    harness.begin_move(1);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    let (_, number) = slot(&harness);
    harness.begin_move(1);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    let claimed = ClaimResult::Held { low_water: Millis(0) };
    let inbox = vec![];
    let epoch = Epoch(1);
    let shards = vec![ClaimedShard { shard: 0, epoch, claimed, inbox, last_row: 0 }];
    harness.round(vec![Message::Claimed { type_id: 0, number, shards }]);
    assert_eq!(
        slot(&harness).0,
        ClaimState::Claiming,
        "the stale result lacks calls accepted since"
    );
    GatedStore::open(&harness.gates.claims);
    let held = |harness: &mut Harness| (slot(harness).0 == ClaimState::Held).then_some(());
    harness.until("the result of the second claim", held).await;
}

#[tokio::test]
async fn a_turn_from_an_earlier_epoch_is_cancelled_and_run_again() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut waiter = harness.call("1", "add");
    let old = harness.run().await;
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    let cancelled = harness.frame();
    assert!(matches!(cancelled, Some(Frame::Cancel(cancel)) if cancel.turn_id == old[0].turn_id));
    let new = harness.run().await;
    assert_eq!(new[0].request_id, "1");
    harness.answer(&old[0], "late");
    harness.answer(&new[0], "one");
    assert!(harness.outcome(&mut waiter).await.is_ok());
    let row = harness.row().await;
    assert_eq!((row.revision, row.state.expect("a state").data), (Revision(1), "one".into()));
    assert!(harness.forwarded_ids().is_empty(), "the shard is still here");
}

#[tokio::test]
async fn calls_of_a_lost_shard_are_forwarded_once_per_waiter_and_peer_calls_are_rejected() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let _running = harness.call("1", "add");
    harness.run().await;
    let _waiting = (harness.call("2", "add"), harness.call("2", "add"), harness.call("3", "get"));
    harness.call_of_peer("1", "add", 8);
    harness.call_of_peer("5", "add", 9);
    harness.set_owner(ShardOwner::new(OTHER, Epoch(2)));
    // A call that has started must never be reported as not run.
    let replies = harness.peer_answers().into_iter().map(|(id, outcome)| (id, kind(outcome)));
    let replies: Vec<_> = replies.collect();
    assert_eq!(replies, [(8, ErrorKind::LeaseLost), (9, ErrorKind::NotOwner)]);
    let mut calls = harness.forwarded_calls();
    calls.sort_by(|a, b| a.call.request_id.cmp(&b.call.request_id));
    let ids: Vec<&str> = calls.iter().map(|routed| routed.call.request_id.as_str()).collect();
    assert_eq!(ids, ["1", "2", "2", "3"]);
    let begun: Vec<bool> = calls.iter().map(|routed| routed.call.begun).collect();
    assert_eq!(begun, [true, false, false, false]);
    assert!(calls.iter().all(|routed| matches!(routed.call.reply_to, ReplyTo::Unary(_))));
    let _late = harness.call("4", "add");
    assert_eq!(harness.forwarded_ids(), ["4"]);
}

#[tokio::test]
async fn state_of_an_earlier_epoch_is_never_read_in_a_later_one() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    harness.answer(&turns[0], "one");
    harness.outcome(&mut waiter).await.expect("ok");
    harness.set_owner(ShardOwner::new(OTHER, Epoch(2)));
    taken_in_the_store(&harness, 2).await;
    let mut record = harness.row().await;
    record.revision = Revision(2);
    record.state.as_mut().expect("a state").data = "two".into();
    let id = ActorId::parse("default", "Counter", "a").expect("a valid name");
    let commit = ActorCommit::new(id, 0, Epoch(2), Revision(1), record);
    let batch = CommitBatch { actors: vec![commit], inbox: vec![], ..CommitBatch::default() };
    harness.gates.store.commit(batch).await.expect("the other node commits");
    harness.set_owner(ShardOwner::new(ME, Epoch(3)));
    let mut read = harness.call("2", "get");
    let reply = harness.outcome(&mut read).await.expect("ok");
    assert_eq!((reply.revision, reply.payload.data), (Revision(2), "two".into()));
}

#[tokio::test]
async fn a_lost_fence_is_reported_and_its_calls_wait_until_the_view_has_the_new_owner() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    taken_in_the_store(&harness, 9).await;
    harness.answer(&turns[0], "one");
    let reported = |harness: &mut Harness| harness.script.too_low.lock().pop();
    assert_eq!(harness.until("a report", reported).await, (0, Epoch(9)));
    assert!(waiter.try_recv().is_err() && harness.forwarded_ids().is_empty());
    harness.advance(1_000);
    assert_eq!(reported(&mut harness), Some((0, Epoch(9))), "the report is repeated");
    harness.set_owner(ShardOwner::new(OTHER, Epoch(10)));
    assert_eq!(harness.forwarded_ids(), ["1"]);
}

#[tokio::test]
async fn a_commit_whose_result_was_lost_is_resolved_from_the_row_and_not_run_again() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut first = harness.call("1", "add");
    let mut second = harness.call("2", "add");
    let turns = harness.run().await;
    *harness.gates.lose_result.lock() = true;
    GatedStore::shut(&harness.gates.commits);
    harness.answer(&turns[0], "one");
    GatedStore::pass(&harness.gates.arrived).await;
    harness.answer(&turns[1], "two");
    GatedStore::open(&harness.gates.commits);
    assert_eq!(harness.outcome(&mut first).await.expect("ok").revision, Revision(1));
    // The second turn was computed on top of the uncertain commit, so its result was discarded.
    let again = harness.run().await;
    assert_eq!(again[0].request_id, "2");
    harness.answer(&again[0], "two");
    assert_eq!(harness.outcome(&mut second).await.expect("ok").revision, Revision(2));
    assert_eq!(harness.row().await.state.expect("a state").data, "two");
}

#[tokio::test]
async fn an_uncertain_commit_is_left_to_the_next_owner_if_the_fence_is_lost_too() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    *harness.gates.lose_result.lock() = true;
    taken_in_the_store(&harness, 9).await;
    harness.answer(&turns[0], "one");
    let reported = |harness: &mut Harness| harness.script.too_low.lock().pop();
    assert_eq!(harness.until("a report", reported).await, (0, Epoch(9)));
    assert!(waiter.try_recv().is_err(), "no reply while the outcome is unknown");
    harness.set_owner(ShardOwner::new(OTHER, Epoch(10)));
    assert_eq!(harness.forwarded_ids(), ["1"]);
}

#[tokio::test]
async fn a_named_actor_lives_on_the_owner_only_and_once_per_epoch() {
    let mut definition = counter(Durability::Durable);
    definition.kind = Kind::Named;
    definition.actions.insert("init".into(), Action::default());
    let mut harness = Harness::new(definition);
    harness.set_owner(ShardOwner::new(OTHER, Epoch(1)));
    harness.offer();
    harness.advance(200);
    assert!(harness.frame().is_none(), "this node does not own the shard");
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    let turns = harness.run().await;
    assert_eq!(turns[0].action, "init");
    harness.answer(&turns[0], "ready");
    harness.offer();
    harness.advance(200);
    assert!(harness.frame().is_none(), "the actor is already active");
    harness.set_owner(ShardOwner::new(ME, Epoch(3)));
    assert_eq!(harness.run().await[0].action, "init");
}

#[tokio::test]
async fn a_cancellation_ends_the_call_that_was_there_and_not_a_later_one_of_the_same_number() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    harness.call_of_peer("1", "add", 5);
    harness.run().await;
    let call = harness.routed_of_peer("2", "add", 5);
    let cancelled = HashSet::from([(harness.peer.0.id, 5)]);
    harness.round(vec![Message::Cancelled(cancelled), Message::Calls(vec![call])]);
    let (_, outcome) = harness.peer_answer().expect("the first call gets a reply");
    assert_eq!(kind(outcome), ErrorKind::Cancelled);
    assert!(harness.peer_answer().is_none(), "the second one waits");
}

#[tokio::test]
async fn a_call_stays_marked_as_begun_when_it_is_readmitted_in_the_next_epoch() {
    let mut harness = Harness::serving(counter(Durability::Volatile));
    let _waiter = harness.call("1", "add");
    harness.run().await;
    // Without credits, the host cannot run the call again.
    harness.session.set_credits(0);
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    harness.set_owner(ShardOwner::new(OTHER, Epoch(3)));
    let calls = harness.forwarded_calls();
    assert_eq!((calls.len(), calls[0].call.begun), (1, true));
}

#[tokio::test]
async fn a_begun_call_that_cannot_be_readmitted_fails_with_outcome_unknown() {
    let mut harness = Harness::serving(counter(Durability::Volatile));
    let mut waiter = harness.call("1", "add");
    harness.run().await;
    let (done, _drained) = oneshot::channel();
    harness.round(vec![Message::Drain(done)]);
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    assert_eq!(kind(harness.outcome(&mut waiter).await), ErrorKind::OutcomeUnknown);
    let mut fresh = harness.call("2", "add");
    assert_eq!(kind(harness.outcome(&mut fresh).await), ErrorKind::ShuttingDown);
}

// === callers that disconnect or cancel ===

#[tokio::test]
async fn a_cancelled_call_that_waits_for_its_shard_is_never_run() {
    let mut harness = Harness::new(counter(Durability::Durable));
    GatedStore::shut(&harness.gates.claims);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    harness.offer();
    harness.call_of_peer("1", "add", 5);
    let mut kept = harness.call("2", "add");
    let cancelled = HashSet::from([(harness.peer.0.id, 5)]);
    harness.round(vec![Message::Cancelled(cancelled)]);
    let (_, outcome) = harness.peer_answer().expect("a reply");
    assert_eq!(kind(outcome), ErrorKind::Cancelled);
    GatedStore::open(&harness.gates.claims);
    let turns = harness.run().await;
    assert_eq!(turns.len(), 1);
    harness.answer(&turns[0], "one");
    assert_eq!(harness.outcome(&mut kept).await.expect("ok").revision, Revision(1));
}

#[tokio::test]
async fn calls_of_a_closed_session_stop_waiting_for_the_lease_and_for_forwarding() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let (to_host, _frames) = mpsc::channel(4);
    let session = SessionLink::new(SessionId(6), HostInfo::default(), 1, to_host);
    let of_turn = |call_index| {
        let session = Arc::clone(&session);
        ReplyTo::Turn { session, turn_id: 99, call_index }
    };
    harness.lease.revoke();
    harness.call_with("1", "add", |call| call.reply_to = of_turn(0));
    assert_eq!(harness.worker.admission.unleased_len(), 1);
    session.close();
    harness.round(vec![Message::SessionClosed(SessionId(6))]);
    assert_eq!(harness.worker.admission.unleased_len(), 0);
    harness.set_owner(ShardOwner::new(OTHER, Epoch(2)));
    harness.call_with("2", "add", |call| call.reply_to = of_turn(1));
    harness.round(vec![Message::SessionClosed(SessionId(6))]);
    let Ok(ForwardEvent::Calls(_held)) = harness.forwards.try_recv() else {
        panic!("the call is in the forwarding queue")
    };
    assert!(matches!(harness.forwards.try_recv(), Ok(ForwardEvent::CallersGone(_))));
}

#[tokio::test]
async fn nothing_is_left_of_a_type_that_was_removed() {
    let mut harness = Harness::serving(counter(Durability::Snapshot));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    harness.answer(&turns[0], "one");
    harness.outcome(&mut waiter).await.expect("ok");
    let version = harness.catalog.view.version + 1;
    let view = ClusterView { version, node: ME, ..ClusterView::default() };
    let catalog = Arc::new(Catalog::next(&harness.catalog, &Arc::new(view)));
    let (to, _waiter) = oneshot::channel();
    let routed = harness.routed("2", "add", ReplyTo::Unary(to), |_| ());
    harness.round(vec![Message::Catalog(catalog), Message::Calls(vec![routed])]);
    assert_eq!(harness.worker.executor.table.len(), 0);
    assert_eq!(harness.forwarded_ids(), ["2"], "the forwarding queue produces the error");
    // The type's shards must no longer be claimed. Their low-water marks would otherwise keep all stored outcomes from
    // being pruned.
    assert_eq!(harness.worker.executor.cx.shards.types().count(), 0);
}
