/**
 * Callboard for TypeScript. Define actors with `defineActor`, run them with `serve`, and call them with `connect`.
 * Generated code imports "@callboard/sdk/codegenv1", and tests import "@callboard/sdk/testing".
 */
export * from "./common.js";
export type { ActorTools, PastState, PointInHistory, Revision } from "./client/actors.js";
export type { Accepted, ActorSnapshot, ClientOptions, MaybeThere, Published, SendOptions } from "./client/client.js";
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
export type { HostHealth, HostMode } from "./host/connection-manager.js";
export type { Host, ServeOptions } from "./host/serve.js";
export { serve } from "./host/serve.js";
export type { ServerOptions } from "./wire/channel-factory.js";
