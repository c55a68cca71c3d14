//! Messages of streaming actions on their way to readers, and windows on their way back to hosts.

use callboard_types::Tick;

use super::{Worker, lease_lost};
use crate::{activation::machine::Passage, call::Yielded, session::SessionLink};

impl Worker {
    /// Messages leave at once, and so before the ends of their calls, which wait for the end of the round.
    pub(super) fn on_yielded(&mut self, session: &SessionLink, messages: Vec<Yielded>) {
        // No commit covers a message. All of these were computed before this look at the clock.
        let leased = self.lease.holds_for(Tick::now(), self.catalog.view.version);
        let memory = self.budget.clone();
        for message in messages {
            let Some(slot) = self.slot_of_turn(message.turn_id) else { continue };
            self.step(slot, |activation, env, fx| {
                let passed = match activation.on_message(env, session.id, &message) {
                    Passage::To(outlet) if leased => outlet.pass(message, &memory),
                    Passage::To(_) => Err(lease_lost()),
                    Passage::Refused(error) => Err(error),
                    Passage::Dropped => return,
                    Passage::Overstepped => {
                        tracing::warn!(session = %session.id, "a host sent a message beyond its turn's window");
                        session.cut_off();
                        // Now, or a result behind the message would end a stream with a hole as if all were well.
                        return activation.on_run_lost(env, session.id, fx);
                    }
                };
                if let Err(error) = passed {
                    activation.interrupt(env, error, fx);
                }
            });
        }
    }

    pub(super) fn on_read(&mut self, turn_id: u64, bytes: u32) {
        let Some(slot) = self.slot_of_turn(turn_id) else { return };
        let session = self
            .step_aside(slot, |activation, env, fx| activation.on_read(env, turn_id, bytes, fx));
        if let Some(session) = session.flatten() {
            self.outbox.widen_window(session, turn_id, bytes);
        }
    }
}
