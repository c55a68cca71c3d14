/**
 * Callboard for TypeScript. Define actors with `defineActor`, run them with `serve`, and call them with `connect`.
 * Generated code imports "@callboard/sdk/codegenv1", and tests import "@callboard/sdk/testing".
 */
export type {
  ActorClass,
  ActorFactory,
  Awaitable,
  Ctx,
  DeepReadonly,
  FencingToken,
  ReadCtx,
  ReadonlyList,
  TurnFacts,
} from "./actor.js";
export { Actor, actorOf } from "./actor.js";
export type { AnyActor } from "./binding.js";
export type { ValueCodec } from "./codec.js";
export type { ActorTools, PastState, PointInHistory, Revision } from "./client/actors.js";
export type { Accepted, ActorSnapshot, ClientOptions, MaybeThere, Published, SendOptions, StateOf } from "./client/client.js";
export { Client, connect } from "./client/client.js";
export type { ToolOptions } from "./client/control.js";
export type { DeadLetter, DeadLetterFailure, DeadLetterFilter, DeadLetters } from "./client/dead-letters.js";
export type {
  ActionActivity,
  Activity,
  Failures,
  FailuresOptions,
  FromCluster,
  HostInfo,
  Hosts,
  Timing,
  TypeActivity,
} from "./client/insight.js";
export type { ActorCondition, ActorInfo, HeldCall, ListOptions, PendingCall } from "./client/listing.js";
export type { OverlapPolicy, Schedule, Schedules, ScheduleSpec, ScheduleTimes } from "./client/schedules.js";
export type { RpcOptions, ServiceClientOptions, Stub } from "./client/services.js";
export { ServiceClient } from "./client/services.js";
export type {
  ChannelMessage,
  MissedMessages,
  SubscribeOptions,
  SubscriptionItem,
} from "./client/subscription.js";
export type { EndedTurn, HostRef, Trace, TracedValue, TraceOptions } from "./client/turns.js";
export type {
  ActionDef,
  ActionSettings,
  ActionMap,
  ActorDef,
  ActorSettings,
  AnyAction,
  ChannelSettings,
  Deliver,
  Durability,
  HistorySettings,
  Kind,
  PoolSettings,
  RetrySettings,
  SettingsFor,
  Streaming,
} from "./definition.js";
export { jsonAction, jsonStreamingAction } from "./definition.js";
export type { Call, CallsTo, CallTo, Described, ForwardTo, Next } from "./describe.js";
export { to } from "./describe.js";
export type { Duration } from "./duration.js";
export type { ActorErrorFacts, ErrorFacts, RetryAdvice } from "./errors.js";
export { ActorError, CallboardError, Code, isCallboardError } from "./errors.js";
export type { HostHealth, HostMode } from "./host/connection-manager.js";
export type { Host, ServeOptions } from "./host/serve.js";
export { serve } from "./host/serve.js";
export type { ActorAddress, CallOptions, Invoked, Invoker, RefTo } from "./invoker.js";
export { ActorRef } from "./invoker.js";
export type { JsonActor, JsonActorSpec } from "./json-actor.js";
export { defineActor } from "./json-actor.js";
export { codecs } from "./json/codecs.js";
export { ExactNumber } from "./json/exact-number.js";
export { exactJson } from "./json/index.js";
export type { ActorLog, LogFields, Logger, LogLevel } from "./logger.js";
export { silentLogger, stderrLogger } from "./logger.js";
export type { AnyChannel, Channel, HeardOn, SayOn } from "./message-channel.js";
export { defineChannel } from "./message-channel.js";
export type { BroadcastOptions, TellOptions } from "./turn/outputs.js";
export type { SagaProgress, SagaSpec, SagaStatus, SagaStep, SagaTurn } from "./saga.js";
export { defineSaga, Saga } from "./saga.js";
export type { ActionSchemas, ActorSchemas, Schema } from "./schema.js";
export { SDK_VERSION } from "./version.js";
export type { ServerOptions } from "./wire/channel-factory.js";
