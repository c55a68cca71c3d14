//! Optional features of an actor type: timers, channel subscriptions, pool size and history.
//!
//! The settings are part of a [`TypeDefinition`](crate::TypeDefinition), but are replicated separately because the
//! definition's encoding is frozen. Changing a field's meaning requires a new Raft command version.

use serde::{Deserialize, Serialize};

use crate::{
    definition::{Durability, Kind},
    error::{CallError, ErrorKind},
    limits,
};

/// The action that receives channel messages, unless a subscription specifies another.
pub const RECEIVE_ACTION: &str = "receive";

/// The optional settings of a type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeSettings {
    /// Actions that an actor runs at a fixed interval while it is in memory.
    pub timers: Vec<Timer>,
    /// The channels that the actors subscribe to.
    pub subscriptions: Vec<Subscription>,
    /// The size bounds of a POOLED type; `None` for other kinds.
    pub pool: Option<Pool>,
    /// Which past states are kept.
    pub history: History,
}

/// An action that runs at a fixed interval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// The action.
    pub action: String,
    /// The interval, in milliseconds.
    pub interval_ms: u64,
}

/// A type's subscription to a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The channel's name within the system.
    pub channel: String,
    /// The action that receives the messages.
    pub action: String,
    /// Which actors receive the messages.
    pub deliver: Deliver,
}

/// Which actors of a type receive the messages that are published to a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deliver {
    /// Each actor that is in memory receives a message at most once.
    Active,
    /// Every actor with a stored state receives a message exactly once.
    Every,
}

/// The bounds of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// The number of instances that are always in memory.
    pub min: u32,
    /// The maximum number of instances in the whole cluster.
    pub max: u32,
}

/// Which past states of an actor are kept. The default keeps none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The number of revisions to keep. With 0, only `age_ms` limits the history. If `age_ms` is 0 too, no history is
    /// kept.
    pub revisions: u32,
    /// How long revisions are kept, in milliseconds. 0 means no age limit.
    pub age_ms: u64,
}

impl History {
    /// Returns true if past states are kept.
    #[must_use]
    pub fn is_kept(self) -> bool {
        self.revisions > 0 || self.age_ms > 0
    }
}

impl TypeSettings {
    /// Validates the settings for a type with this kind, durability and set of actions.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] with the rule that is broken.
    pub fn validate(
        &self,
        name: &str,
        kind: Kind,
        durability: Durability,
        has_action: impl Fn(&str) -> bool,
    ) -> Result<(), CallError> {
        let reject = |what: String| {
            Err(CallError::new(ErrorKind::InvalidArgument, format!("type {name}: {what}")))
        };
        if self.timers.len() > limits::TIMERS_MAX {
            return reject(format!("at most {} timers are allowed", limits::TIMERS_MAX));
        }
        for timer in &self.timers {
            if timer.interval_ms < limits::TIMER_INTERVAL_MIN_MS {
                let least = limits::TIMER_INTERVAL_MIN_MS;
                return reject(format!(
                    "timer {}: the interval must be at least {least} ms",
                    timer.action
                ));
            }
            if !has_action(&timer.action) {
                return reject(format!(
                    "a timer uses the action {}, which the type does not have",
                    timer.action
                ));
            }
        }
        if self.subscriptions.len() > limits::SUBSCRIPTIONS_MAX {
            return reject(format!(
                "at most {} subscriptions are allowed",
                limits::SUBSCRIPTIONS_MAX
            ));
        }
        for subscription in &self.subscriptions {
            check_channel(&subscription.channel)?;
            let action = &subscription.action;
            if !has_action(action) {
                return reject(format!(
                    "a subscription uses the action {action}, which the type does not have"
                ));
            }
            if subscription.deliver == Deliver::Every && durability != Durability::Durable {
                return reject(
                    "a channel subscription with `deliver` set to EVERY requires a durable type"
                        .into(),
                );
            }
        }
        match self.pool {
            Some(_) if kind != Kind::Pooled => reject(
                "only a type of kind POOLED can set a minimum or maximum pool \
                size"
                    .into(),
            ),
            Some(pool) if pool.max == 0 || pool.max > limits::POOL_MAX || pool.min > pool.max => {
                reject(format!(
                    "the maximum pool size must be 1 to {}, and the minimum size must not exceed the maximum",
                    limits::POOL_MAX
                ))
            }
            None if kind == Kind::Pooled => reject(
                "a type of kind POOLED requires a minimum and a maximum pool \
                size"
                    .into(),
            ),
            _ if kind == Kind::Pooled && durability != Durability::Volatile => {
                reject("a type of kind POOLED is stateless; do not set a durability".into())
            }
            _ if self.history.is_kept() && durability != Durability::Durable => {
                reject("keeping a state history requires a durable type".into())
            }
            _ if self.history.revisions > limits::HISTORY_REVISIONS_MAX => reject(format!(
                "history can keep at most {} revisions",
                limits::HISTORY_REVISIONS_MAX
            )),
            _ => Ok(()),
        }
    }
}

/// Checks the name of a channel.
///
/// # Errors
/// [`ErrorKind::InvalidArgument`] with the naming rule that is broken.
pub fn check_channel(channel: &str) -> Result<(), CallError> {
    let fits = (1..=limits::NAME_BYTES_MAX).contains(&channel.len());
    if fits && !channel.chars().any(char::is_control) {
        return Ok(());
    }
    Err(CallError::new(
        ErrorKind::InvalidArgument,
        format!(
            "a channel name must have 1 to {} bytes and no control characters; nothing was done",
            limits::NAME_BYTES_MAX
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(settings: &TypeSettings, kind: Kind, durability: Durability) -> Result<(), CallError> {
        settings.validate("Counter", kind, durability, |action| action == "tick")
    }

    #[test]
    fn invalid_settings_are_rejected() {
        let none = TypeSettings::default();
        assert!(check(&none, Kind::Unnamed, Durability::Durable).is_ok());
        assert!(check(&none, Kind::Pooled, Durability::Volatile).is_err(), "no bounds");
        let subscription =
            Subscription { channel: "news".into(), action: "tick".into(), deliver: Deliver::Every };
        let every = TypeSettings { subscriptions: vec![subscription], ..TypeSettings::default() };
        assert!(check(&every, Kind::Unnamed, Durability::Durable).is_ok());
        assert!(check(&every, Kind::Unnamed, Durability::Volatile).is_err());
        let timer = |action: &str, interval_ms| Timer { action: action.into(), interval_ms };
        for (timers, fits) in [
            (vec![timer("tick", 10)], true),
            (vec![timer("tick", 9)], false),
            (vec![timer("tock", 1_000)], false),
            (vec![timer("tick", 10); limits::TIMERS_MAX + 1], false),
        ] {
            let settings = TypeSettings { timers, ..TypeSettings::default() };
            assert_eq!(check(&settings, Kind::Unnamed, Durability::Durable).is_ok(), fits);
        }
        let pool = TypeSettings { pool: Some(Pool { min: 3, max: 2 }), ..TypeSettings::default() };
        assert!(check(&pool, Kind::Pooled, Durability::Volatile).is_err());
    }
}
