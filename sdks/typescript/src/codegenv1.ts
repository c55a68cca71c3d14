/**
 * The runtime API for generated code. The module name is versioned so that generated code keeps working with later SDK
 * releases: an incompatible change would get a new module name.
 */
export type { Awaitable, Ctx, ReadCtx } from "./actor.js";
export { Actor } from "./actor.js";
export type { ActorDef, SettingsFor } from "./definition.js";
export { protobufAction, protobufQuery, protobufStreamingAction } from "./definition.js";
export type { Next } from "./describe.js";
export type { CallOptions, Invoker } from "./invoker.js";
export { ActorRef } from "./invoker.js";
export type { HostedWorkflow, WorkflowDef } from "./workflow/definition.js";
export { declareWorkflow, defineWorkflow } from "./workflow/definition.js";
export type { Workflow } from "./workflow/handle.js";
