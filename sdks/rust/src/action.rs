//! The signature of an action, the functions that can implement it, and their error type.

use std::{error::Error as StdError, fmt, panic::Location};

use callboard_proto::host::v1::workflow::Next;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Call, Codec, Error, Payload, Query, Sender,
    codec::{CODEC_ERROR, Decoder, Encoder, always_copy},
    error::with_causes,
    raw::TurnOutput,
};

/// The name, argument type and reply type of an action. Hosts and callers share it as a constant.
#[derive(Debug)]
pub struct Action<A, R> {
    actor_type: &'static str,
    name: &'static str,
    argument: Codec<A>,
    reply: Codec<R>,
}

always_copy!(Action<A, R>);

impl<A: Serialize + DeserializeOwned, R: Serialize + DeserializeOwned> Action<A, R> {
    /// Declares an action with a JSON argument and reply. Use `()` for no argument or no reply.
    pub const fn json(actor_type: &'static str, name: &'static str) -> Self {
        Self::new(actor_type, name, Codec::json(), Codec::json())
    }
}

impl<A, R> Action<A, R> {
    /// Declares an action with any codecs.
    pub const fn new(
        actor_type: &'static str,
        name: &'static str,
        argument: Codec<A>,
        reply: Codec<R>,
    ) -> Self {
        Self { actor_type, name, argument, reply }
    }

    /// Describes a call to the actor with this key. The key of a named actor or a pool is `""`.
    pub fn to(self, key: &str, argument: &A) -> Call<R> {
        let payload = self.argument.encoder.encode("argument", argument);
        let mut call = Call::new([self.actor_type, key, self.name], payload, self.reply.decoder);
        call.reply_encoder = Some(self.reply.encoder);
        call
    }

    /// Describes a run of the declared query that has this name and these types.
    pub fn query(self, parameters: &A) -> Query<R> {
        Query(self.to("", parameters))
    }
}

/// The action's name.
impl<A, R> AsRef<str> for Action<A, R> {
    fn as_ref(&self) -> &str {
        self.name
    }
}

/// An [`Action`], or just the name of a JSON action.
pub trait IntoAction<A, R> {
    #[doc(hidden)]
    fn signature(self) -> Signature<A, R>;
}

/// The parts of an action that a host needs.
pub struct Signature<A, R> {
    pub(crate) actor_type: Option<&'static str>,
    pub(crate) name: String,
    pub(crate) input_type: &'static str,
    pub(crate) argument: Decoder<A>,
    pub(crate) reply: Encoder<R>,
}

impl<A, R> IntoAction<A, R> for Action<A, R> {
    fn signature(self) -> Signature<A, R> {
        Signature {
            actor_type: Some(self.actor_type),
            name: self.name.to_owned(),
            input_type: self.argument.encoder.message,
            argument: self.argument.decoder,
            reply: self.reply.encoder,
        }
    }
}

impl<A: DeserializeOwned, R: Serialize> IntoAction<A, R> for &str {
    fn signature(self) -> Signature<A, R> {
        let argument = Decoder::JSON;
        let reply = Encoder::JSON;
        Signature { actor_type: None, name: self.to_owned(), input_type: "", argument, reply }
    }
}

/// An `async fn(context, argument) -> ActionResult<Reply>` whose future is `Send`.
pub trait ActionFn<C, A, R>: Fn(C, A) -> Self::Future + Send + Sync + 'static {
    /// The function's future.
    type Future: Future<Output = ActionResult<R>> + Send;
}

impl<C, A, R, F, Fut> ActionFn<C, A, R> for F
where
    F: Fn(C, A) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ActionResult<R>> + Send,
{
    type Future = Fut;
}

/// An `async fn(context, argument, Sender<Message>) -> ActionResult` whose future is `Send`.
pub trait StreamFn<C, A, R>: Fn(C, A, Sender<R>) -> Self::Future + Send + Sync + 'static {
    /// The function's future.
    type Future: Future<Output = ActionResult> + Send;
}

impl<C, A, R, F, Fut> StreamFn<C, A, R> for F
where
    F: Fn(C, A, Sender<R>) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ActionResult> + Send,
{
    type Future = Fut;
}

/// The result of an action.
pub type ActionResult<T = ()> = Result<T, ActionError>;

/// Ends an action without a reply. `?` converts any error into this type.
///
/// An [`Error`] reaches the caller with its code and reason. Any other error is unexpected, like a panic: the host logs
/// it, and the caller receives `ACTION_ERROR`.
pub struct ActionError(pub(crate) Exit);

pub(crate) enum Exit {
    Failed(Box<dyn StdError + Send + Sync>, &'static Location<'static>),
    /// The host could not start the action.
    NotRun(Error),
    /// The turn succeeded with a pipe or forward.
    Delegated(Box<(Next, Payload)>),
}

impl<E: Into<Box<dyn StdError + Send + Sync>>> From<E> for ActionError {
    #[track_caller]
    fn from(error: E) -> Self {
        Self(Exit::Failed(error.into(), Location::caller()))
    }
}

impl ActionError {
    /// Returns the original error if it has the type `E`, such as [`Error`].
    pub fn downcast_ref<E: StdError + 'static>(&self) -> Option<&E> {
        let Exit::Failed(cause, _) = &self.0 else { return None };
        cause.downcast_ref()
    }

    /// Returns the first [`Error`] among the original error and its sources.
    pub(crate) fn find(&self) -> Option<&Error> {
        let Exit::Failed(cause, _) = &self.0 else { return None };
        let outermost: &(dyn StdError + 'static) = &**cause;
        std::iter::successors(Some(outermost), |it| (*it).source()).find_map(|it| it.downcast_ref())
    }

    pub(crate) fn into_output(self) -> TurnOutput {
        let error = match &self.0 {
            Exit::NotRun(error) => return TurnOutput::error(error.clone()),
            Exit::Failed(cause, _) => match cause.downcast_ref::<Error>() {
                Some(error) if error.is_platform(&[CODEC_ERROR]) => Error::crash(error.message()),
                Some(error) => error.clone(),
                None => Error::crash(cause),
            },
            Exit::Delegated(_) => Error::crash("a streaming action cannot pipe or forward"),
        };
        let is_deliberate = error.is_from_actor() && !error.is_crash();
        let stack_trace = if is_deliberate { String::new() } else { format!("{self:?}") };
        TurnOutput { stack_trace, ..TurnOutput::error(error.into_turn_error()) }
    }
}

impl fmt::Display for ActionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Exit::Failed(cause, _) => write!(f, "{cause}"),
            Exit::NotRun(error) => write!(f, "{error}"),
            Exit::Delegated(_) => f.write_str("another actor replies to the call"),
        }
    }
}

impl fmt::Debug for ActionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Exit::Failed(cause, at) => write!(f, "{}\n  at {at}", with_causes(&**cause)),
            _ => write!(f, "{self}"),
        }
    }
}
