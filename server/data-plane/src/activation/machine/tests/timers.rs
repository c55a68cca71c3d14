//! Tests of interval timers, using a manual clock.

use callboard_types::settings;

use super::*;
use crate::activation::{machine::TIMER_ENTRY, operate::AdminOperation};

/// A counter whose action `add` is fired every 100 ms, and `read` every 250 ms.
fn ticking(durability: Durability) -> TypeDefinition {
    let mut definition = definition(durability);
    let timer = |action: &str, interval_ms| settings::Timer { action: action.into(), interval_ms };
    definition.settings.timers = vec![timer("add", 100), timer("read", 250)];
    definition
}

impl Fixture {
    fn ticking(durability: Durability) -> Self {
        let mut stage = Self::new(ticking(durability));
        assert!(stage.run().is_empty());
        stage
    }

    /// Starts a run and returns each turn's id with the action of the timer that fired it.
    fn fired(&mut self) -> Vec<(u64, String)> {
        let turns = self.run();
        let entries = self.activation.run().map(|turn| turn.call.metadata[TIMER_ENTRY].clone());
        turns.into_iter().zip(entries).collect()
    }

    /// Advances the clock and completes the fired turns without changing the state.
    fn pass_quietly(&mut self, millis: u64) -> Vec<String> {
        self.advance(millis);
        let fired = self.fired();
        for (turn, _) in &fired {
            self.result(*turn, ok("", None));
        }
        fired.into_iter().map(|(_, action)| action).collect()
    }
}

#[test]
fn a_timer_fires_at_its_interval_from_the_moment_that_the_actor_is_ready() {
    for durability in [Durability::Durable, Durability::Snapshot, Durability::Volatile] {
        let mut stage = Fixture::ticking(durability);
        assert!(stage.pass_quietly(99).is_empty(), "{durability:?}");
        assert_eq!(stage.pass_quietly(1), ["add"]);
        assert_eq!(stage.pass_quietly(100), ["add"]);
        assert_eq!(stage.pass_quietly(50), ["read"]);
        assert_eq!(stage.pass_quietly(50), ["add"]);
    }
}

#[test]
fn the_first_firing_comes_an_interval_after_the_initialisation_not_after_the_load() {
    let mut definition = ticking(Durability::Volatile);
    definition.actions.insert("init".into(), Action::default());
    let mut stage = Fixture::new(definition);
    let _call = stage.call("1", "add");
    let init = stage.run()[0];
    stage.advance(500);
    stage.result(init, ok("", None));
    let call = stage.run();
    stage.result(call[0], ok("", None));
    assert!(stage.pass_quietly(99).is_empty());
    assert_eq!(stage.pass_quietly(1), ["add"]);
}

#[test]
fn a_timer_that_is_late_fires_once_however_many_turns_it_missed() {
    let mut stage = Fixture::ticking(Durability::Volatile);
    stage.advance(100);
    let running = stage.fired();
    assert_eq!(running.len(), 1);
    for _ in 0..20 {
        stage.advance(100);
    }
    assert_eq!(stage.activation.depth(), 2, "one of `add` runs, one of `read` waits");
    stage.result(running[0].0, ok("", None));
    let read = stage.fired();
    assert_eq!(read.len(), 1, "missed firings are skipped");
    stage.result(read[0].0, ok("", None));
    assert!(stage.pass_quietly(50).is_empty(), "the original schedule is kept");
    assert_eq!(stage.pass_quietly(50), ["add"]);
    let fired = stage.pass_quietly(5_000);
    assert_eq!(fired, ["add", "read"], "a worker that slept fires each once");
}

#[test]
fn timers_do_not_keep_an_idle_actor_in_memory() {
    let mut definition = ticking(Durability::Volatile);
    definition.idle_timeout_ms = 1_000;
    let mut stage = Fixture::new(definition.clone());
    stage.run();
    for _ in 0..9 {
        assert!(!stage.pass_quietly(100).is_empty());
    }
    stage.advance(99);
    assert_eq!(stage.advance(1), WakeResult::Keep, "its timer has just fired and must end");
    for (turn, _) in stage.fired() {
        stage.result(turn, ok("", None));
    }
    assert_eq!(stage.advance(0), WakeResult::Evict);

    let mut stage = Fixture::new(TypeDefinition { kind: Kind::Named, ..definition });
    stage.run();
    for _ in 0..100 {
        stage.pass_quietly(100);
        assert_eq!(stage.advance(0), WakeResult::Keep, "NAMED actors stay");
    }
}

#[test]
fn timer_turn_commits_only_if_it_changes_something() {
    let mut stage = Fixture::ticking(Durability::Durable);
    stage.advance(100);
    let turn = stage.fired()[0].0;
    stage.reply(turn, "one");
    let unit = stage.commit().expect("the state changed");
    let outcomes = crate::activation::outcome::decode(&unit.commit.record.outcomes);
    assert_eq!(outcomes.expect("readable"), [], "the outcome of a timer's turn is not stored");
    stage.committed(&unit);
    assert_eq!((stage.state(), stage.activation.revision().0), ("one".to_owned(), 1));
    for millis in [100, 50] {
        stage.pass_quietly(millis);
        assert!(stage.commit().is_none());
    }
    assert_eq!(stage.activation.revision().0, 1);
}

#[test]
fn a_discarded_commit_of_a_timer_is_not_run_again_for_the_same_firing() {
    let mut stage = Fixture::ticking(Durability::Durable);
    stage.advance(100);
    let turn = stage.fired()[0].0;
    stage.reply(turn, "one");
    stage.commit().expect("a commit");
    stage.with(|a, env, fx| a.restart(env, fx));
    stage.load(None);
    assert!(stage.run().is_empty());
    assert!(stage.pass_quietly(99).is_empty());
    assert_eq!(stage.pass_quietly(1), ["add"], "the next one comes an interval after the load");
}

#[test]
fn timers_skip_firings_while_the_node_is_quiet_and_then_resume() {
    let mut stage = Fixture::ticking(Durability::Volatile);
    stage.now = stage.now.plus_millis(100);
    stage.with(|a, env, fx| a.on_timer(Env { quiet: true, ..env }, fx));
    assert_eq!(stage.activation.depth(), 0);
    assert_eq!(stage.pass_quietly(100), ["add"]);
}

#[test]
fn timers_neither_fire_nor_keep_the_actor_in_memory_without_a_host() {
    let mut stage = Fixture::ticking(Durability::Volatile);
    stage.advance(100);
    assert_eq!(stage.activation.depth(), 1);
    stage.now = stage.now.plus_millis(100);
    stage.with(|a, env, fx| a.on_timer(Env { hosted: false, ..env }, fx));
    assert_eq!(stage.activation.depth(), 0);
    stage.now = stage.now.plus_millis(stage.definition.idle_timeout_ms);
    let idle = stage.with(|a, env, fx| a.on_timer(Env { hosted: false, ..env }, fx));
    assert_eq!(idle, WakeResult::Evict);
}

#[test]
fn timer_firings_are_not_handed_back() {
    let mut stage = Fixture::ticking(Durability::Volatile);
    stage.advance(100);
    let _call = stage.call("1", "add");
    let now = stage.now;
    stage.with(|a, _, fx| a.hand_back_waiting(now, fx));
    let back = |effect: &Effect| match effect {
        Effect::HandBack(call) => Some(call.request_id.clone()),
        _ => None,
    };
    assert_eq!(stage.fx.iter().filter_map(back).collect::<Vec<_>>(), ["1"]);
    assert!(stage.activation.can_hand_over());
}

#[test]
fn timers_restart_when_their_intervals_change() {
    let mut stage = Fixture::ticking(Durability::Volatile);
    stage.definition.settings.timers.truncate(1);
    stage.definition.settings.timers[0].interval_ms = 400;
    assert!(stage.pass_quietly(90).is_empty());
    assert!(stage.pass_quietly(390).is_empty());
    assert_eq!(stage.pass_quietly(10), ["add"]);
    stage.definition.settings.timers.clear();
    stage.run();
    assert!(stage.pass_quietly(400).is_empty() && stage.pass_quietly(400).is_empty());
}

#[test]
fn a_firing_that_waits_behind_a_purge_does_not_bring_the_actor_back() {
    let mut stage = Fixture::ticking(Durability::Durable);
    let _added = stage.call("1", "add");
    let turn = stage.run()[0];
    let _purged = stage.call("2", AdminOperation::Purge.action());
    stage.advance(100);
    stage.reply(turn, "one");
    assert!(stage.run().is_empty());
    assert!(stage.commit().expect("a tombstone").commit.record.deleted);
}
