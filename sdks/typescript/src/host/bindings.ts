/** Validates and binds the actor types of a host. */
import type { AnyActor, Binding } from "../binding.js";
import { bind, definitionOf } from "../binding.js";
import type { ActorDef } from "../definition.js";
import { INIT_NAMES } from "../definition.js";
import type { ActorTypeDefinition } from "../gen/callboard/type/v1/type_pb.js";
import type { Logger } from "../logger.js";
import type { StreamType } from "../streams/definition.js";
import { streamDefinitionOf } from "../streams/definition.js";
import type { HostedWorkflow } from "../workflow/definition.js";
import { workflowDefinitionOf } from "../workflow/definition.js";
import { watchForeignWaits } from "../workflow/foreign-waits.js";

/** The types of a host, by name. */
export interface HostedTypes {
  readonly bindings: ReadonlyMap<string, Binding>;
  readonly workflows: ReadonlyMap<string, HostedWorkflow>;
  readonly streams: ReadonlyMap<string, StreamType>;
}

/** The types as the user lists them. */
interface ListedTypes {
  readonly actors?: readonly AnyActor[];
  readonly workflows?: readonly HostedWorkflow[];
  readonly streams?: readonly StreamType[];
}

/**
 * Binds the actors, and checks that all names are unique.
 *
 * @param entry The function that the user called, for error messages.
 */
export function bindAll(entry: string, { actors = [], workflows: defs = [], streams: streamTypes = [] }: ListedTypes, logger: Logger): HostedTypes {
  if (actors.length + defs.length + streamTypes.length === 0) {
    throw new TypeError(`A host needs at least one actor type: ${entry}({ actors: [counter] }).`);
  }
  const bindings = new Map<string, Binding>();
  for (const actor of actors) {
    const binding = bind(actor);
    if (bindings.has(binding.def.type)) {
      throw new TypeError(`Two actors are both named "${binding.def.type}"; each type name must have exactly one implementation.`);
    }
    bindings.set(binding.def.type, binding);
  }
  bindings.forEach((binding) => warnOfSetup(binding, logger));
  const workflows = new Map<string, HostedWorkflow>();
  for (const def of defs) {
    if (bindings.has(def.type) || workflows.has(def.type)) {
      throw new TypeError(`The workflow "${def.type}" has the name of another workflow or actor type; rename one of them.`);
    }
    workflows.set(def.type, def);
    watchForeignWaits(def.run);
  }
  const streams = new Map<string, StreamType>();
  for (const stream of streamTypes) {
    if (bindings.has(stream.type) || workflows.has(stream.type) || streams.has(stream.type)) {
      throw new TypeError(`The stream type "${stream.type}" has the name of another type; rename one of them.`);
    }
    streams.set(stream.type, stream);
  }
  return { bindings, workflows, streams };
}

/** Returns the actor types and the workflows of a host, and the definitions of all its types for the node. */
export function definitionsOf(hosted: HostedTypes): { defs: ActorDef[]; workflows: HostedWorkflow[]; types: ActorTypeDefinition[] } {
  const defs = [...hosted.bindings.values()].map(({ def }) => def);
  const workflows = [...hosted.workflows.values()];
  const streams = [...hosted.streams.values()].map(streamDefinitionOf);
  return { defs, workflows, types: [...defs.map(definitionOf), ...workflows.map(workflowDefinitionOf), ...streams] };
}

/** Warns about an action named "setup". Its author may not know that it also runs automatically on each activation. */
function warnOfSetup({ def, actions }: Binding, logger: Logger): void {
  const name = INIT_NAMES.find((each) => each.toLowerCase() === "setup" && actions.has(each));
  if (name !== undefined) {
    const message =
      `the action "${name}" runs automatically each time an actor is activated, before any call: rename it to "init" if that is ` +
      "intended, or to another name if it should run only when called";
    logger.log("warn", message, { type: def.type });
  }
}
