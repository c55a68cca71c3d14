/**
 * Actor addresses, as users see them and as the protocol has them.
 */
import type { ActorDef } from "./definition.js";
import { CallboardError, Code } from "./errors.js";
import type { ActorId } from "./gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "./invoker.js";

/**
 * An address as the protocol has it.
 *
 * @throws CallboardError INVALID_ACTOR_KEY if its key is no text.
 */
export function addressToId(address: ActorAddress): ActorId {
  const { system, type, key } = checkedAddress(address);
  return { $typeName: "callboard.type.v1.ActorId", system, type, key };
}

/**
 * The same address, if its key is one: JavaScript may give anything, and what is no text would name an actor that many share.
 *
 * @throws CallboardError INVALID_ACTOR_KEY if it is none.
 */
export function checkedAddress(address: ActorAddress): ActorAddress {
  const { type, key } = address;
  const text = keyText(key);
  if (text === undefined) {
    throw invalidKey(type, key);
  }
  return text === key ? address : { ...address, key: text };
}

/** Ids are often numbers. */
function keyText(key: unknown): string | undefined {
  return typeof key === "string" ? key : typeof key === "bigint" || Number.isFinite(key) ? String(key) : undefined;
}

/** An address as users see it. */
export function idToAddress(id: ActorId | undefined): ActorAddress {
  return { system: id?.system || "default", type: id?.type ?? "", key: id?.key ?? "" };
}

/** An address as people read it. */
export function addressText({ type, key }: ActorAddress): string {
  return `${type}/${key}`;
}

/**
 * The key by which an actor's code names another actor; empty where the type needs none.
 *
 * @param given False if the key was left out, which is no mistake where one that is undefined is.
 * @throws CallboardError INVALID_ACTOR_KEY if the type needs a key.
 */
export function keyOf(def: Pick<ActorDef, "type" | "settings">, key: unknown, given: boolean): string {
  const text = keyText(key);
  if (text !== undefined && text !== "") {
    return text;
  }
  const { settings } = def;
  // Of an actor whose code is elsewhere only the node knows whether it needs a key.
  const needsNone = settings === undefined ? key === "" || !given : settings.kind === "named" || settings.pooled !== undefined;
  if (needsNone && (key === undefined || key === "")) {
    return "";
  }
  throw invalidKey(def.type, key);
}

/** An actor type by its definition, or by its name where its code is elsewhere. */
export type TypeOrName = Pick<ActorDef, "type"> | string;

/**
 * The name of a type.
 *
 * @throws TypeError for anything else, which JavaScript may give: to a node no name means all types.
 */
export function typeName(given: TypeOrName): string {
  const name: unknown = typeof given === "string" ? given : given?.type;
  if (typeof name !== "string" || name === "") {
    throw new TypeError("An actor type is given by its name or its definition: what defineActor made, or a generated Def.");
  }
  return name;
}

/** The refusal of a key. */
function invalidKey(type: string, key: unknown): CallboardError {
  const what = key === undefined || key === null || key === "" ? "none was given" : `${String(key)} is no text`;
  return new CallboardError(
    Code.INVALID_ARGUMENT,
    "INVALID_ACTOR_KEY",
    `Type "${type}" has an actor per key, but ${what}. Nothing was called; give the key of the actor that is meant.`,
  );
}
