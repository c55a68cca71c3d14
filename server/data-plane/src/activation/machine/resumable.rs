//! Connects a resumable stream to the mailbox and the output gate.
//!
//! A page is built from the newest entries, and waits at the output gate behind the write that added them. Readers
//! therefore receive only durable values, and receive them together with the writer's reply.

use callboard_statestore::StateBlob;
use callboard_types::{
    CallError, ErrorKind, Millis,
    streams::{MARKER, READ},
};

use super::{Activation, Effect, Env, Phase, QueuedCall, Work, refuse};
use crate::{
    activation::{
        log::encode_json,
        named_timers::{ID_SUFFIX, Timer, is_timer_call},
        operate::AdminOperation,
        stream::{Change, Reading},
    },
    call::{Call, Metadata, Payload, Reply, generate_id, id_timestamp},
    deliveries::{CallItem, Item, OUTCOME_ACTION, Output},
    transcode::JSON,
};

/// The name of a stream's only timer.
const TIMER: &str = "expiry";
const BUILT_IN: Work = Work::BuiltIn { mutates: false };

/// Returns the work for an action of a stream. The node runs even a one-way call at once.
pub(super) fn work_of(env: Env<'_>, call: &mut Call) -> Option<Work> {
    env.definition.actions.contains_key(&call.action).then(|| {
        call.asynchronous = false;
        BUILT_IN
    })
}

fn json(data: bytes::Bytes) -> Payload {
    match data.is_empty() {
        true => Payload::default(),
        false => Payload { content_type: JSON.into(), type_url: String::new(), data },
    }
}

impl Activation {
    /// Decodes the stream from the actor's data.
    pub(super) fn load_stream(&mut self) {
        if let Some(stream) = self.built_in.stream_mut() {
            let state = self.state.blob().map(|state| &*state.data);
            stream.load(state, self.state.is_deleted(), self.state.log_positions());
        }
    }

    /// Runs the calls in the mailbox, and then serves the readers that were waiting.
    pub(super) fn settle_stream(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        let is_durable = self.built_in.stream().is_some() && self.awaited_commit().is_none();
        self.built_in
            .stream_mut()
            .into_iter()
            .filter(|_| is_durable)
            .for_each(|stream| stream.shrink());
        while self.phase == Phase::Active
            && let Some((stream, busy)) = self.built_in.stream_mut().zip(self.busy.as_mut())
        {
            if let Some(Work::Admin(operation)) = busy.mailbox.front().map(|item| item.work) {
                if !self.administer_stream(env, operation, fx) {
                    return;
                }
            } else if let Some(item) = busy.mailbox.pop_front() {
                self.run_stream_action(env, item, fx);
            } else if std::mem::take(&mut stream.has_news) {
                let readers = busy.waits.extract_if(.., |wait| wait.call.action != OUTCOME_ACTION);
                busy.mailbox.extend(readers.map(|it| QueuedCall::new(it.call, BUILT_IN, env.now)));
            } else {
                return;
            }
        }
    }

    /// Runs the operator's command at the front of the mailbox. Returns false if it has to wait.
    fn administer_stream(
        &mut self,
        env: Env<'_>,
        operation: AdminOperation,
        fx: &mut Vec<Effect>,
    ) -> bool {
        let has_readers = !self.busy_mut().waits.is_empty();
        let operation = match operation {
            AdminOperation::Deactivate if has_readers => AdminOperation::Checkpoint,
            _ => operation,
        };
        let before = self.state.revision();
        let has_run = self.run_admin_operation(env, operation, fx);
        if self.state.revision() != before {
            self.load_stream();
            let item = QueuedCall::new(Call::of(MARKER), BUILT_IN, env.now);
            if self.state.blob().is_some() {
                // An import brings no timer.
                self.commit_stream(env, item, Change::default(), fx);
            } else if !self.state.log_positions().is_empty() {
                // An imported stream has expired before its values arrived.
                self.expire_stream(env, item, fx);
            }
        }
        has_run
    }

    fn run_stream_action(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let Some(stream) = self.built_in.stream_mut() else { return };
        let argument = &item.call.argument.data;
        let reply = match item.call.action.as_str() {
            _ if item.work == Work::Read => Ok(bytes::Bytes::new()),
            MARKER => return self.on_expiry_timer(env, item, fx),
            READ => match stream.read(argument) {
                // Nobody would receive the page of a delivery, which must not block its queue.
                Ok(Reading::Wait(_)) if item.call.delivery => Ok(bytes::Bytes::new()),
                Ok(Reading::Wait(older)) => {
                    let request = older.and_then(|positions| stream.begin_read(env.key, positions));
                    fx.extend(request.map(Effect::ReadLog));
                    return self.wait_for_news(env, item, fx);
                }
                Ok(Reading::Page(page)) => Ok(page),
                Err(error) => Err(error),
            },
            action => match stream.change(action, argument, item.call.caller()) {
                Ok(change) if change.is_changed => {
                    stream.state.renew(env.advanced_wall(), env.settings.retention_ms);
                    return self.commit_stream(env, item, change, fx);
                }
                unchanged => unchanged.map(|change| change.reply.into()),
            },
        };
        let revision = self.state.revision();
        let outcome = reply.map(|data| Reply { payload: json(data), revision, ..Reply::default() });
        self.settle(env, item, outcome, (false, Vec::new()), fx);
    }

    fn wait_for_news(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let limit = env.definition.mailbox_limit;
        self.completed.add(item.id_hash);
        if self.busy_mut().waits.len() < limit as usize {
            return self.keep_waiting(*item.call, false, fx);
        }
        let text = "too many readers are waiting for this stream; retry later";
        let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(1_000);
        refuse(item.call.reply_to, error.with("limit", limit), fx);
    }

    /// Deletes the stream, or sets the timer again if later writes have extended its life.
    fn on_expiry_timer(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        let timers = &mut self.outcomes.timers;
        if !is_timer_call(&item.call) || !timers.is_current(&item.call.request_id) {
            return self.settle(env, item, Ok(Reply::default()), (false, Vec::new()), fx);
        }
        timers.fired(&item.call.request_id);
        if self.built_in.stream().is_some_and(|it| it.state.expires_at > env.advanced_wall()) {
            return self.commit_stream(env, item, Change::default(), fx);
        }
        self.expire_stream(env, item, fx);
    }

    fn expire_stream(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        self.state.advance(env, true);
        self.reset_to_deleted(env);
        self.load_stream();
        let reply = Reply { revision: self.state.revision(), durable: true, ..Reply::default() };
        self.settle(env, item, Ok(reply), (true, Vec::new()), fx);
    }

    /// Settles a call together with the stream's state, its new entries and its timer.
    fn commit_stream(
        &mut self,
        env: Env<'_>,
        item: QueuedCall,
        change: Change,
        fx: &mut Vec<Effect>,
    ) {
        let Some(stream) = self.built_in.stream() else { return };
        if change.is_changed {
            let data = serde_json::to_vec(&stream.state).expect("plain data always encodes").into();
            let state = StateBlob { content_type: JSON.into(), type_url: String::new(), data };
            self.state.update(env, Some(state), None);
        }
        self.state.advance(env, true);
        self.state.append_log(env, change.entries.into_iter().map(encode_json).collect());
        // A timer that is too early sets itself again, so a write need not replace it.
        let due_at = stream.state.expires_at;
        let mut outputs = Vec::new();
        if self.outcomes.timers.due_at(TIMER).is_none_or(|set| set > due_at) {
            let (timer, output) = expiry_timer(env, due_at);
            self.outcomes.timers.apply(vec![(TIMER.into(), Some(timer))], env.advanced_wall());
            outputs.push(output);
        }
        let payload = json(change.reply.into());
        let reply =
            Reply { payload, revision: self.state.revision(), durable: true, ..Reply::default() };
        self.settle(env, item, Ok(reply), (true, outputs), fx);
    }
}

fn expiry_timer(env: Env<'_>, due_at: Millis) -> (Timer, Output) {
    let request_id = generate_id(env.wall) + ID_SUFFIX;
    let timer = Timer::new(&request_id, due_at);
    let actor_type = env.definition.name.as_str().into();
    let call = CallItem {
        target: callboard_types::ActorId {
            system: env.system.into(),
            actor_type,
            key: env.key.into(),
        },
        action: MARKER.into(),
        argument: Payload::default(),
        created_at: id_timestamp(&request_id),
        request_id,
        metadata: Metadata::new(),
        hops: Vec::new(),
        chain: Vec::new(),
    };
    let due_at = if due_at > env.advanced_wall() { due_at } else { Millis(0) };
    (timer, Output { due_at, item: Item::Call(Box::new(call)) })
}
