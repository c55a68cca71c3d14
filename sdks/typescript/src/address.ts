/** Validates actor addresses and converts them between the public `ActorAddress` and the protocol's `ActorId`. */
import type { ActorDef } from "./definition.js";
import { CallboardError, Code } from "./errors.js";
import type { ActorId } from "./gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "./invoker.js";

/**
 * Converts an address to the protocol's `ActorId`.
 *
 * @throws CallboardError INVALID_ACTOR_KEY if the key is not a string or a number.
 */
export function addressToId(address: ActorAddress): ActorId {
  const { system, type, key } = checkedAddress(address);
  return { $typeName: "callboard.type.v1.ActorId", system, type, key };
}

/**
 * Returns the address with its key as a string. JavaScript callers can pass any value, and without this check values
 * such as `undefined` would all address the same actor.
 *
 * @throws CallboardError INVALID_ACTOR_KEY if the key is not a string or a number.
 */
export function checkedAddress(address: ActorAddress): ActorAddress {
  const { type, key } = address;
  const text = keyText(key);
  if (text === undefined) {
    throw invalidKey(type, key);
  }
  return text === key ? address : { ...address, key: text };
}

/**
 * Converts a key to a string, or returns undefined if it is invalid. Numbers are accepted because ids are often
 * numeric.
 */
function keyText(key: unknown): string | undefined {
  return typeof key === "string" ? key : typeof key === "bigint" || Number.isFinite(key) ? String(key) : undefined;
}

/** Converts the protocol's `ActorId` to an address. */
export function idToAddress(id: ActorId | undefined): ActorAddress {
  return { system: id?.system || "default", type: id?.type ?? "", key: id?.key ?? "" };
}

/** Formats an address as "type/key" for messages and logs. */
export function addressText({ type, key }: ActorAddress): string {
  return `${type}/${key}`;
}

/**
 * Validates the key of a target actor and returns it as a string. Returns "" if the type needs no key.
 *
 * @param given False if the key argument was omitted. Omitting it may be valid, but passing `undefined` is usually a
 *   bug.
 * @throws CallboardError INVALID_ACTOR_KEY if the type needs a key and none was given.
 */
export function keyOf(def: Pick<ActorDef, "type" | "settings">, key: unknown, given: boolean): string {
  const text = keyText(key);
  if (text !== undefined && text !== "") {
    return text;
  }
  const { settings } = def;
  // Without the type's settings, only the node can check whether a key is required.
  const needsNone = settings === undefined ? key === "" || !given : settings.kind === "named" || settings.pooled !== undefined;
  if (needsNone && (key === undefined || key === "")) {
    return "";
  }
  throw invalidKey(def.type, key);
}

/** Identifies an actor type by its definition or by its name. */
export type TypeOrName = Pick<ActorDef, "type"> | string;

/**
 * Returns the name of an actor type.
 *
 * @throws TypeError if the value is neither a name nor a definition. A node would read an empty name as "all types".
 */
export function typeName(given: TypeOrName): string {
  const name: unknown = typeof given === "string" ? given : given?.type;
  if (typeof name !== "string" || name === "") {
    throw new TypeError("Expected an actor type name or definition: a string, the result of defineActor, or a generated Def.");
  }
  return name;
}

/** Builds the error for a missing or invalid key. */
function invalidKey(type: string, key: unknown): CallboardError {
  const problem = key === undefined || key === null || key === "" ? "none was given" : `${String(key)} is not a string`;
  return new CallboardError(
    Code.INVALID_ARGUMENT,
    "INVALID_ACTOR_KEY",
    `Actor type "${type}" requires a key, but ${problem}. The call was not sent; pass the key of the target actor.`,
  );
}
