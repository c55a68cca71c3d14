/** The exports that "@callboard/sdk" and "@callboard/sdk/http" share. None of them may load gRPC. */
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
export type {
  ActionDef,
  ActionSettings,
  ActionMap,
  ActorDef,
  ActorSettings,
  AnyAction,
  CallHistorySettings,
  ChannelSettings,
  Deliver,
  Durability,
  HistorySettings,
  Kind,
  PoolSettings,
  RetrySettings,
  SettingsFor,
  StateOf,
  Streaming,
  ToolSettings,
} from "./definition.js";
export { jsonAction, jsonStreamingAction } from "./definition.js";
export type { Call, CallsTo, CallTo, Described, ForwardTo, Next } from "./describe.js";
export { to } from "./describe.js";
export type { Duration } from "./duration.js";
export { toMillis } from "./duration.js";
export type { ActorErrorFacts, ErrorFacts, RetryAdvice } from "./errors.js";
export { ActorError, CallboardError, Code, isCallboardError } from "./errors.js";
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
export type { Change, LogSettings, QuerySettings, SourceSettings } from "./queries/declarations.js";
export type { FollowOptions, LogBounds, LogEntry, LogOptions, LogOwner, LogPage } from "./queries/log.js";
export type { QueryOptions, ReadOptions, SqlOptions } from "./queries/query.js";
export type { Page, Queried, QueryName, Row, RowOf, SqlPage } from "./queries/rows.js";
export type { BroadcastOptions, TellOptions } from "./turn/outputs.js";
export type { SagaProgress, SagaSpec, SagaStatus, SagaStep, SagaTurn } from "./saga.js";
export { defineSaga, Saga } from "./saga.js";
export type { ActionSchemas, ActorSchemas, Schema } from "./schema.js";
export type { StreamSpec, StreamType } from "./streams/definition.js";
export { defineStream } from "./streams/definition.js";
export type { FollowStreamOptions } from "./streams/follow.js";
export type { StreamEvent, StreamState, StreamStatus } from "./streams/pages.js";
export type { StreamWriter } from "./streams/writer.js";
export { SDK_VERSION } from "./version.js";
export type { CallsToRun, HostedWorkflow, ValueType, WorkflowDef, WorkflowSpec } from "./workflow/definition.js";
export { declareWorkflow, defineWorkflow, jsonValue, toRun } from "./workflow/definition.js";
export type { Limit, RaceResult, ReceivedSignal, StepOptions, Workflow, WorkflowCallOptions } from "./workflow/handle.js";
export type { RunStarted, RunStatus, RunUpdate, WorkflowRun } from "./workflow/run.js";
export type { StepContext } from "./workflow/step.js";
