/**
 * Converts the actors that users register (generated classes, factories and JSON actors) into two forms:
 *
 * - `Binding`s, which hosts and the test kit run.
 * - Type definitions, which hosts send to the server.
 */
import type { DescFile } from "@bufbuild/protobuf";
import { create, getOption, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

import type { Actor, ActorClass, ActorFactory } from "./actor.js";
import type {
  ActionSettings,
  ActorDef,
  ActorSettings,
  AnyAction,
  CallHistorySettings,
  Deliver as DeliverName,
  Durability as DurabilityName,
  Kind as KindName,
  RetrySettings,
} from "./definition.js";
import type { Duration } from "./duration.js";
import { toMillis } from "./duration.js";
import { action as actionOption } from "./gen/callboard/options/v1/options_pb.js";
import type { ActionDefinition, ActorTypeDefinition, RetryPolicy } from "./gen/callboard/type/v1/type_pb.js";
import { ActionDefinitionSchema, ActorTypeDefinitionSchema, Deliver, Durability, Kind, RetryPolicySchema } from "./gen/callboard/type/v1/type_pb.js";
import type { JsonActor } from "./json-actor.js";
import { JsonSchemas } from "./json-schema.js";
import type { JsonSafe } from "./json/type-check.js";
import { querySettingsOf } from "./queries/declarations.js";
import type { StateFormat } from "./state.js";
import { initialState, stateFormat } from "./state.js";

/** Any value that can be registered as an actor type. */
export type AnyActor = ActorClass | ActorFactory | (JsonActor<any, any, any, any> & JsonSafe);

/** An action together with its implementation. */
export interface BoundAction {
  readonly def: AnyAction;
  readonly settings: ActionSettings;
  /** Runs the action with a context. May throw or return a promise. */
  readonly run: (context: unknown, argument: unknown) => unknown;
}

/** An actor type together with its implementation. */
export interface Binding {
  readonly def: ActorDef;
  /** The actions, keyed by wire name. */
  readonly actions: ReadonlyMap<string, BoundAction>;
  readonly state: StateFormat;
  /** Returns a fresh copy of the initial state. */
  readonly initial: () => unknown;
}

type Method = (context: unknown, argument: unknown) => unknown;

/**
 * Creates the binding of an actor.
 *
 * @throws TypeError if a class lacks the method of an action, or its settings refer to an unknown action.
 */
export function bind(actor: AnyActor): Binding {
  if ("handlers" in actor) {
    const { handlers, initial } = actor;
    return bindWith(actor, initial, (_method, name) => handlers[name] as Method);
  }
  const def = withSettings(actor.def, actor.settings);
  const make = (typeof actor === "function" ? () => new actor() : actor.create) as () => object;
  const sample = make() as Record<string, Method>;
  return bindWith(
    def,
    () => (make() as Actor<unknown>).initial(),
    (method) => {
      if (typeof sample[method] !== "function") {
        throw new TypeError(`The class for actor type "${def.type}" has no method "${method}".`);
      }
      return (context, argument) => {
        const object = make() as Record<string, Method>;
        return object[method]?.(context, argument);
      };
    },
  );
}

function bindWith(
  def: ActorDef,
  initial: () => unknown,
  method: (method: string, name: string) => Method,
): Binding {
  checkSettings(def);
  const state = stateFormat({ ...def, initial });
  const actions = new Map<string, BoundAction>();
  for (const [name, action] of Object.entries(def.actions)) {
    actions.set(action.name, { def: action, settings: settingsOf(def, name), run: method(name, action.name) });
  }
  return {
    def,
    actions,
    state,
    initial: () => initialState(def, state, initial()),
  };
}

function withSettings(def: ActorDef, settings: ActorSettings | undefined): ActorDef {
  return settings === undefined ? def : { ...def, settings: { ...def.settings, ...settings } };
}

/** The default action that receives channel messages. */
const RECEIVE = "receive";

/** Returns a type's subscriptions as [channel, the action's TypeScript name, delivery mode]. */
function subscriptionsOf({ channels = {} }: ActorSettings): readonly [string, string, DeliverName | undefined][] {
  return Object.entries(channels).map(([channel, how]) =>
    typeof how === "string" ? [channel, how, undefined] : [channel, how.action ?? RECEIVE, how.deliver],
  );
}

/**
 * Checks that the settings of a type refer only to actions that exist.
 *
 * @throws TypeError if a setting is invalid.
 * @internal
 */
export function checkSettings(def: ActorDef): void {
  const settings = def.settings ?? {};
  const check = (what: string, name: string): void => {
    if (!Object.hasOwn(def.actions, name)) {
      throw new TypeError(`Actor "${def.type}": ${what} refers to the action "${name}", which does not exist.`);
    }
  };
  Object.keys(settings.timers ?? {}).forEach((name) => check("a timer", name));
  Object.keys(settings.perAction ?? {}).forEach((name) => check("perAction", name));
  Object.keys(settings.schemas?.actions ?? {}).forEach((name) => check("schemas", name));
  if ((settings.migrate ?? settings.migrateBytes) !== undefined && !(Number.isInteger(settings.stateVersion) && Number(settings.stateVersion) > 0)) {
    throw new TypeError(`Actor "${def.type}": migrate needs a stateVersion that is an integer of at least 1.`);
  }
  subscriptionsOf(settings).forEach(([channel, name]) => check(`the channel "${channel}"`, name));
  settings.sources?.forEach(({ type, action }) => check(`the source "${type}"`, action));
}

const DELIVERS: Record<DeliverName, Deliver> = { active: Deliver.ACTIVE, every: Deliver.EVERY };

const KINDS: Record<KindName, Kind> = { named: Kind.NAMED, keyed: Kind.UNNAMED, unnamed: Kind.UNNAMED };
const DURABILITIES: Record<DurabilityName, Durability> = {
  durable: Durability.DURABLE,
  snapshot: Durability.SNAPSHOT,
  volatile: Durability.VOLATILE,
};

/** Builds the type definition that a host registers with the server. */
export function definitionOf(def: ActorDef): ActorTypeDefinition {
  const settings = def.settings ?? {};
  const { log } = settings;
  const schemas = new JsonSchemas();
  const actions = Object.entries(def.actions).map(([name, action]) => {
    const actionSettings = settingsOf(def, name);
    const { argument = actionSettings.argument, reply = actionSettings.reply } = settings.schemas?.actions?.[name] ?? {};
    return {
      ...actionOf(action, actionSettings),
      inputJsonSchema: action.input.schema === undefined ? schemas.of(argument) : "",
      outputJsonSchema: action.output.schema === undefined ? schemas.of(reply, "reply") : "",
    };
  });
  return create(ActorTypeDefinitionSchema, {
    name: def.type,
    kind: settings.pooled === undefined ? KINDS[settings.kind ?? "unnamed"] : Kind.POOLED,
    durability:
      settings.pooled === undefined ? DURABILITIES[settings.durability ?? "durable"] : Durability.UNSPECIFIED,
    actions,
    stateJsonSchema: def.state === undefined ? schemas.of(settings.schemas?.state ?? settings.codec) : "",
    stateType: def.state?.typeName ?? "",
    service: def.service?.typeName ?? "",
    idleTimeoutMs: millis(settings.idleTimeout),
    snapshotIntervalMs: millis(settings.snapshotInterval),
    turnTimeoutMs: millis(settings.turnTimeout),
    mailboxLimit: settings.mailboxLimit ?? 0,
    shards: settings.shards ?? 0,
    speculationOff: settings.speculationOff ?? false,
    timers: Object.entries(settings.timers ?? {}).map(([name, interval]) => ({
      action: wireName(def, name),
      intervalMs: millis(interval),
    })),
    subscriptions: subscriptionsOf(settings).map(([channel, name, deliver]) => ({
      channel,
      action: wireName(def, name),
      deliver: deliver === undefined ? Deliver.UNSPECIFIED : DELIVERS[deliver],
    })),
    poolMin: settings.pooled?.min ?? 0,
    poolMax: settings.pooled?.max ?? 0,
    historyRevisions: settings.history?.revisions ?? 0,
    historyAgeMs: millis(settings.history?.age),
    stateVersion: settings.stateVersion ?? 0,
    outcomesMs: millis(settings.outcomes),
    comments: { ...def.comments },
    indexes: Object.entries(settings.indexes ?? {}).map(([name, fields]) => ({ name, fields })),
    queries: Object.entries(settings.queries ?? {}).map(([name, query]) => ({ ...querySettingsOf(query), name })),
    sources: (settings.sources ?? []).map(({ action, fields = [], sourceActions = [], ...rest }) => ({
      ...rest,
      action: wireName(def, action),
      fields: [...fields],
      sourceActions: [...sourceActions],
    })),
    ...(log && { log: { maxEntries: BigInt(log.maxEntries ?? 0), maxAgeMs: millis(log.maxAge), internal: Boolean(log.internal) } }),
    ...callHistoryOf(settings.callHistory),
  });
}

/** Returns the field of a type definition that turns the call history on, if the settings do. */
export function callHistoryOf(settings: CallHistorySettings | undefined): { callHistory?: { maxAgeMs: bigint; payloads: boolean } } {
  return settings ? { callHistory: { maxAgeMs: millis(settings.maxAge), payloads: Boolean(settings.payloads) } } : {};
}

/** Returns the merged settings of the action with the given TypeScript name. */
function settingsOf({ actions, settings, service }: ActorDef, name: string): ActionSettings {
  const merged = { ...actions[name]?.settings, ...settings?.perAction?.[name] };
  const method = service?.methods.find((each) => each.name === actions[name]?.name);
  // If the proto marks the action as internal, no setting can override that, because the node reads the option directly
  // from the descriptors.
  return method !== undefined && getOption(method, actionOption).internal ? { ...merged, internal: true } : merged;
}

function actionOf(action: AnyAction, { internal, retry, turnTimeout, tool }: ActionSettings): ActionDefinition {
  return create(ActionDefinitionSchema, {
    name: action.name,
    inputType: action.input.typeName,
    outputType: action.output.typeName,
    readOnly: action.readOnly,
    internal: Boolean(internal),
    speculationOff: action.speculationOff,
    streaming: action.streaming ?? false,
    turnTimeoutMs: millis(turnTimeout),
    ...(retry && { retry: retryPolicyOf(retry) }),
    ...(tool && { tool }),
  });
}

/** Converts a retry policy for the protocol. */
export function retryPolicyOf({ attempts = 0, pause, maxPause, reasons = [] }: RetrySettings): RetryPolicy {
  return create(RetryPolicySchema, { attemptsMax: attempts, pauseMs: millis(pause), pauseMaxMs: millis(maxPause), reasons: [...reasons] });
}

/** Converts an optional duration to milliseconds for the protocol, where 0 selects the server's default. */
export function millis(duration: Duration | undefined): bigint {
  return BigInt(duration === undefined ? 0 : toMillis(duration));
}

function wireName(def: ActorDef, name: string): string {
  return def.actions[name]?.name ?? name;
}

/**
 * Returns a serialised FileDescriptorSet with all messages that the types use. It is empty if no type uses protobuf.
 */
export function descriptorSetOf(defs: readonly ActorDef[]): Uint8Array {
  const files = new Map<string, DescFile>();
  const add = (file: DescFile): void => {
    if (!files.has(file.name)) {
      file.dependencies.forEach(add);
      files.set(file.name, file);
    }
  };
  for (const def of defs) {
    [def.service?.file, def.state?.file].forEach((file) => file && add(file));
    for (const action of Object.values(def.actions)) {
      [action.input.schema?.file, action.output.schema?.file].forEach((file) => file && add(file));
    }
  }
  if (files.size === 0) {
    return new Uint8Array();
  }
  const file = [...files.values()].map(({ proto }) => proto);
  return toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file }));
}
