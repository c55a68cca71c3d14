/** Defines workflows, and derives from a definition the actions of its runs and its registration. */
import type { DescMessage, DescService, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";

import { keyOf } from "../address.js";
import { callHistoryOf, millis } from "../binding.js";
import type { Codec, ValueCodec } from "../codec.js";
import { decodeLoosely, isNoValue, jsonCodec, protobufCodec } from "../codec.js";
import type { ActionDef, ActorDef, AnyAction, CallHistorySettings, ToolSettings } from "../definition.js";
import type { Call, CallsTo } from "../describe.js";
import { to } from "../describe.js";
import type { Duration } from "../duration.js";
import type { ActorTypeDefinition } from "../gen/callboard/type/v1/type_pb.js";
import { ActorTypeDefinitionSchema, SignalWithStartSchema } from "../gen/callboard/type/v1/type_pb.js";
import { JsonSchemas } from "../json-schema.js";
import type { WrittenFor } from "../json-actor.js";
import type { OutputOf, Schema } from "../schema.js";
import { argumentCodec, replyCodec } from "../schema.js";
import type { Workflow } from "./handle.js";
import type { RunStarted, RunStatus } from "./run.js";

/** Describes how a value is encoded: a Standard Schema validator, a codec, or a protobuf message. */
export type ValueType = Schema | ValueCodec<any> | DescMessage;
/** The type that `V` decodes, or `Otherwise` if `V` is not a `ValueType`. */
export type Decoded<V, Otherwise = unknown> = V extends DescMessage ? MessageShape<V> : V extends Schema ? OutputOf<V> : CodecValue<V, Otherwise>;
/** The type that `V` encodes, or `Otherwise` if `V` is not a `ValueType`. */
export type Encodable<V, Otherwise = unknown> = V extends DescMessage ? MessageInitShape<V> : WrittenFor<V, CodecValue<V, Otherwise>>;
type CodecValue<V, Otherwise> = V extends ValueCodec<infer T> ? T : Otherwise;
/** The signals of a workflow that declares none. */
export type AnySignals = Readonly<Record<string, unknown>>;
/** The values that callers send with each signal. */
type Sent<Signals> = { readonly [K in keyof Signals]: Encodable<Signals[K]> };

/** Gives a plain JSON value a type, without validation: `signals: { approved: jsonValue<boolean>() }`. */
export function jsonValue<T = void>(): ValueCodec<T> {
  return { encode: (value) => value, decode: (json) => json as T };
}

/** The settings of a workflow. A value without a type is plain JSON. */
export interface WorkflowSpec<I = unknown, R = unknown, Signals = unknown, S = unknown> {
  /** The workflow's name, which no actor type may have. */
  readonly name: string;
  readonly input?: I & ValueType;
  readonly result?: R & ValueType;
  /** The type of the custom status. */
  readonly status?: S & ValueType;
  /** The signals and the types of their values. Default: a run accepts any signal. */
  readonly signals?: Signals & Readonly<Record<string, ValueType>>;
  /** How long a finished run is kept: at least 10 minutes. Default 30 days. */
  readonly retention?: Duration;
  /** Makes the workflow a tool of the MCP endpoint. */
  readonly tool?: ToolSettings;
  /** Stores a record of each call to a run, such as a start or a signal. Default: no records. */
  readonly callHistory?: CallHistorySettings;
  /** The protobuf service that declares the workflow. */
  readonly service?: DescService;
  /** The comments from the proto file, keyed by full name. */
  readonly comments?: Readonly<Record<string, string>>;
}

type RunActions<Input, Result> = {
  readonly start: ActionDef<unknown, Input, RunStarted>;
  readonly startNew: ActionDef<unknown, Input, RunStarted>;
  readonly run: ActionDef<unknown, Input, Result, unknown>;
  readonly result: ActionDef<void, void, Result, unknown>;
  readonly status: ActionDef<void, void, RunStatus>;
  readonly customStatus: ActionDef<void, void, unknown>;
  readonly cancel: ActionDef<unknown, { readonly reason?: string } | undefined, void>;
};

/** A workflow as its callers see it. `Signals` has the value type of each signal. */
export interface WorkflowDef<Input = any, Result = any, Signals = any, Status = any> extends ActorDef<RunActions<Input, Result>> {
  readonly spec: WorkflowSpec;
  /** Carries the signal types for the compiler. Never set at run time. */
  readonly signalValues?: Signals;
  /** Likewise for the custom status. */
  readonly statusValue?: Status;
}

/** A workflow with its function. Pass it to `serve` or `TestNode.start`. */
export interface HostedWorkflow<Input = any, Result = any, Signals = any, Status = any> extends WorkflowDef<Input, Result, Signals, Status> {
  readonly run: (wf: Workflow<any, any, any>, input: any) => unknown;
}

/** Describes a workflow for callers that do not have its code. */
export function declareWorkflow<I, R, Signals = AnySignals, S = unknown>(spec: WorkflowSpec<I, R, Signals, S>): WorkflowDef<Encodable<I>, Decoded<R>, Sent<Signals>, Decoded<S>> {
  const input = codecOf(spec.input, spec.name);
  const result = codecOf(spec.result);
  const actions = {
    start: action("start", input),
    startNew: action("startNew", input),
    run: { ...action("run", input, result), unordered: true },
    result: { ...action("result", PLAIN, result), unordered: true },
    status: action("status", PLAIN),
    customStatus: action("customStatus", PLAIN, statusCodec(spec.status)),
    signalWithStart: signalWithStartAction(spec),
    cancel: action("cancel", PLAIN),
    ...Object.fromEntries(Object.keys(spec.signals ?? {}).map((name) => [`signal.${name}`, signalAction(spec, name)])),
  };
  return { type: spec.name, spec, actions, ...(spec.service && { service: spec.service }) };
}

/** Defines a workflow: a function whose progress survives crashes and deploys. */
export function defineWorkflow<I, R, Signals = AnySignals, Input = void, Result = void, S = unknown>(
  spec: WorkflowSpec<I, R, Signals, S> & {
    readonly run: (wf: Workflow<NoInfer<Signals>, Encodable<NoInfer<I>>, Encodable<NoInfer<S>>>, input: unknown extends I ? Input : NoInfer<Decoded<I>>) => Promise<unknown extends R ? Result : NoInfer<Encodable<R>>>;
  },
): HostedWorkflow<Encodable<I, Input>, Decoded<R, Result>, Sent<Signals>, Decoded<S>> {
  return { ...(declareWorkflow(spec) as WorkflowDef), run: spec.run };
}

/** The result of `toRun`. */
export type CallsToRun<Input, Result, Signals> = CallsTo<RunActions<Input, Result>> & {
  signal<K extends keyof Signals & string>(name: K, ...value: undefined extends Signals[K] ? [Signals[K]?] : [Signals[K]]): Call<void>;
  signalWithStart<K extends keyof Signals & string>(name: K, value: Signals[K], input: Input): Call<RunStarted>;
};

/** Describes calls to a run without making them, like `to`: `ctx.tell(toRun(onboard, id).signal("approved", true))`. */
export function toRun<Input, Result, Signals>(def: WorkflowDef<Input, Result, Signals>, id: string): CallsToRun<Input, Result, Signals> {
  const target = { system: "", type: def.type, key: keyOf(def, id, true) };
  return {
    ...to(def, id),
    signal: (name, ...[argument]) => ({ target, action: signalAction(def.spec, name), argument }),
    signalWithStart: (signal, value, input) => ({ target, action: signalWithStartAction(def.spec), argument: { signal, value, input } }),
  };
}

const PLAIN = jsonCodec<unknown>();

function action(name: string, input: Codec<any>, output: Codec<any> = PLAIN): AnyAction {
  return { name, input, output, readOnly: false, speculationOff: false };
}

/** Returns the action that sends a signal. @internal */
export function signalAction({ signals = {} }: WorkflowSpec, name: string): AnyAction {
  return action(`signal.${name}`, codecOf(Object.hasOwn(signals, name) ? signals[name] : undefined, name));
}

/** Returns the action whose argument is `{ signal, value, input }`. It uses JSON if it can, because an HTTP host must. */
function signalWithStartAction(spec: WorkflowSpec): AnyAction {
  const encode: Codec<any>["encode"] = (argument) => {
    const { signal } = argument;
    const value = signalAction(spec, signal).input.encode(argument.value);
    const input = codecOf(spec.input, spec.name).encode(argument.input);
    return value?.typeUrl || input?.typeUrl
      ? protobufCodec(SignalWithStartSchema).encode({ signal, value, input })
      : PLAIN.encode({ signal, value: PLAIN.decode(value), input: PLAIN.decode(input) });
  };
  return action("signalWithStart", { ...PLAIN, encode, decode: decodeLoosely });
}

function statusCodec(type: ValueType | undefined): Codec<unknown> {
  return { ...codecOf(type), decode: (from) => (type === undefined || isNoValue(from) ? decodeLoosely(from) : codecOf(type).decode(from)) };
}

/** Returns the codec of a result or, if `argumentOf` names its receiver, of an argument. @internal */
export function codecOf(type: ValueType | undefined, argumentOf?: string): Codec<any> {
  if (type === undefined) {
    return PLAIN;
  }
  if ("~standard" in type) {
    return argumentOf === undefined ? replyCodec(type) : argumentCodec(type, argumentOf);
  }
  return "decode" in type ? jsonCodec("value", type) : protobufCodec(type);
}

/** Builds the type definition that a host registers. @internal */
export function workflowDefinitionOf({ spec, actions }: WorkflowDef): ActorTypeDefinition {
  const schemas = new JsonSchemas();
  const inputOf = (type: ValueType | undefined) => ({ inputType: codecOf(type).typeName, inputJsonSchema: schemas.of(type) });
  const workflow = {
    ...inputOf(spec.input),
    outputType: actions.run.output.typeName,
    outputJsonSchema: schemas.of(spec.result, "reply"),
    signals: Object.entries(spec.signals ?? {}).map(([name, type]) => ({ name, ...inputOf(type) })),
    retentionMs: millis(spec.retention),
    ...(spec.tool && { tool: spec.tool }),
  };
  const fields = { name: spec.name, service: spec.service?.typeName ?? "", comments: { ...spec.comments } };
  return create(ActorTypeDefinitionSchema, { ...fields, ...callHistoryOf(spec.callHistory), workflow });
}
