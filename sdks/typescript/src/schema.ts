/**
 * Schemas for the state, arguments and replies of JSON actors. Works with any library that implements Standard Schema,
 * such as Zod and Valibot. The SDK depends on none of them.
 */
import { isDeepStrictEqual } from "node:util";

import type { Codec, ValueCodec } from "./codec.js";
import { jsonCodec } from "./codec.js";
import { badArgument, messageOf } from "./errors.js";

/** The part of the Standard Schema interface, version 1, that the SDK uses. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Validation | Promise<Validation>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Validation = { readonly value?: unknown; readonly issues?: readonly Issue[] | undefined };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The schemas of one action. */
export interface ActionSchemas {
  /** Validates the argument. An invalid argument fails with INVALID_ARGUMENT_PAYLOAD, and the action does not run. */
  readonly argument?: Schema;
  /** Validates the reply, or each message of a streaming action. An invalid reply fails the turn. */
  readonly reply?: Schema;
}

/** The schemas of a JSON actor. */
export interface ActorSchemas {
  /** Validates the state when it is read, and before it is committed. */
  readonly state?: Schema;
  /** The schemas of each action, keyed by action name. */
  readonly actions?: Readonly<Record<string, ActionSchemas>>;
}

/** The input type of a schema. */
export type InputOf<S> = S extends Schema ? NonNullable<S["~standard"]["types"]>["input"] : never;
/** The output type of a schema. */
export type OutputOf<S> = S extends Schema ? NonNullable<S["~standard"]["types"]>["output"] : never;

/** The maximum number of issues in an error message. */
const ISSUES_SHOWN_MAX = 5;

/** Thrown if a schema throws or is asynchronous. It indicates a bug in the program, not an invalid value. */
export class BrokenSchemaError extends TypeError {}

/** @throws TypeError for a misspelt or misplaced schema, which would otherwise check nothing. */
export function checkSchemas(type: string, schemas: ActorSchemas): void {
  const refuse = (problem: string): never => {
    throw new TypeError(`Actor "${type}": ${problem}.`);
  };
  const checkFields = (path: string, group: object, known: readonly string[]): void => {
    const unknown = Object.keys(group).find((name) => !known.includes(name));
    if (isSchema(group) || unknown !== undefined) {
      refuse(`${path} ${isSchema(group) ? "is a schema" : `has a field "${unknown}"`}; write { ${known.join(", ")} }`);
    }
  };
  const checkSchema = (path: string, schema: unknown): void => {
    if (schema !== undefined && !isSchema(schema)) {
      refuse(`${path} is not a Standard Schema; use a library such as Zod or Valibot`);
    }
  };
  checkFields("schemas", schemas, ["state", "actions"]);
  checkSchema("schemas.state", schemas.state);
  for (const [name, action = {}] of Object.entries(schemas.actions ?? {})) {
    checkFields(`schemas.actions.${name}`, action, ["argument", "reply"]);
    checkSchema(`schemas.actions.${name}.argument`, action.argument);
    checkSchema(`schemas.actions.${name}.reply`, action.reply);
  }
}

function isSchema(value: unknown): boolean {
  return typeof (value as Partial<Schema> | null)?.["~standard"]?.validate === "function";
}

/**
 * Returns the codec for a state schema. It rejects a value that the schema would change, for example by dropping an
 * undeclared field.
 */
export function stateCodec(schema: Schema): ValueCodec<unknown> {
  return { encode: (value) => unchanged(schema, value, "state"), decode: (json) => validated(schema, json, "state") };
}

/** Returns the codec for a reply schema. Callers receive the schema's output, so a schema can hide fields from them. */
export function replyCodec(schema: Schema): Codec<unknown> {
  const baseCodec = jsonCodec<unknown>("reply");
  return {
    ...baseCodec,
    replySchema: schema,
    encode: (value) => baseCodec.encode(replyInput(schema, validated(schema, inputFor(schema, value), "reply"))),
    decode: (payload) => {
      const json = baseCodec.decode(payload);
      // An action that pipes or forwards has no reply of its own.
      return json === undefined ? undefined : validated(schema, json, "reply");
    },
  };
}

/** Returns the JSON to send for a valid reply. Callers validate it again, and must get the same output. */
function replyInput(schema: Schema, output: unknown): unknown {
  try {
    return unchanged(schema, output, "reply");
  } catch (error) {
    throw new TypeError(
      "the reply's schema has a one-way transformation, so it fails when callers validate the reply a second time. " +
        `Transform the value in the action, or use a two-way codec such as z.codec (second validation: ${messageOf(error)})`,
      { cause: error },
    );
  }
}

/** Returns the codec for an argument schema. The schema's defaults and transformations apply once, in the host. */
export function argumentCodec(schema: Schema, action: string): Codec<unknown> {
  const baseCodec = jsonCodec<unknown>("argument");
  return {
    ...baseCodec,
    encode(value) {
      const input = inputFor(schema, value);
      try {
        // Validate in the caller too, so that even a one-way call fails immediately.
        validatedArgument(schema, input);
      } catch (error) {
        throw error instanceof BrokenSchemaError ? error : badArgument(action, messageOf(error), error);
      }
      return baseCodec.encode(input);
    },
    decode: (payload) => validatedArgument(schema, baseCodec.decode(payload)),
  };
}

/**
 * Validates an argument. A node passes an empty HTTP body as null, so a null that the schema rejects counts as an
 * omitted argument.
 */
function validatedArgument(schema: Schema, value: unknown): unknown {
  const result = resultOf(schema, value, "argument");
  const omitted = value === null && result.issues !== undefined ? resultOf(schema, undefined, "argument") : undefined;
  return omitted !== undefined && omitted.issues === undefined ? omitted.value : outputOf(result, "argument");
}

/** @throws BrokenSchemaError if the schema throws or is asynchronous. */
function resultOf(schema: Schema, value: unknown, name: string): Validation {
  let cause: unknown;
  try {
    const result = schema["~standard"].validate(value);
    if (!(result instanceof Promise)) {
      return result;
    }
    result.catch(() => undefined);
    // Zod returns a promise not only for an asynchronous schema, but also when a refinement throws. Call `safeParse` to
    // get the original exception.
    (schema as { safeParse?(value: unknown): unknown }).safeParse?.(value);
  } catch (error) {
    cause = error;
  }
  const problem = cause === undefined ? "is asynchronous" : `threw an exception or is asynchronous (${messageOf(cause)})`;
  throw new BrokenSchemaError(`the schema of the ${name} ${problem}; move checks that throw or await into the action`, { cause });
}

function validated(schema: Schema, value: unknown, name: string): unknown {
  return outputOf(resultOf(schema, value, name), name);
}

/** @throws TypeError that lists the validation issues, if there are any. */
function outputOf(result: Validation, name: string): unknown {
  if (result.issues === undefined) {
    return result.value;
  }
  const messages = result.issues.slice(0, ISSUES_SHOWN_MAX).map(({ path = [], message }) => {
    const steps = path.map((step) => stepText(typeof step === "object" ? step.key : step));
    return `${name}${steps.join("")}: ${message}`;
  });
  const omitted = result.issues.length - messages.length;
  throw new TypeError(messages.join("; ") + (omitted > 0 ? `; and ${omitted} more` : ""));
}

function stepText(key: PropertyKey): string {
  return typeof key === "number" ? `[${key}]` : `.${String(key)}`;
}

/**
 * Converts a value back to the schema's input, for example a `Date` to a string. Only Zod 4 supports this; otherwise
 * the value is returned unchanged.
 */
function inputFor(schema: Schema, value: unknown): unknown {
  const { encode } = schema as Partial<ValueCodec<unknown>>;
  try {
    return typeof encode === "function" ? encode.call(schema, value) : value;
  } catch {
    return value;
  }
}

/** Returns the input that the schema parses to exactly this value. Throws if the schema would change the value. */
function unchanged(schema: Schema, value: unknown, name: string): unknown {
  const input = inputFor(schema, value);
  const path = firstChange(value, validated(schema, input, name));
  if (path !== undefined) {
    throw new TypeError(`${name}${path} would be changed by its schema: declare the field in the schema, without a transformation`);
  }
  return input;
}

/**
 * Returns the path of the first difference, or undefined if there is none. As in JSON, an undefined field equals a
 * missing one. @internal
 */
export function firstChange(before: unknown, after: unknown): string | undefined {
  if (Object.is(before, after)) {
    return undefined;
  }
  if (!isPlain(before) || !isPlain(after)) {
    return isDeepStrictEqual(before, after) ? undefined : "";
  }
  for (const key of new Set([...Object.keys(before), ...Object.keys(after)])) {
    const path = firstChange(before[key], after[key]);
    if (path !== undefined) {
      return stepText(Array.isArray(before) ? Number(key) : key) + path;
    }
  }
  return undefined;
}

function isPlain(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || Object.prototype.toString.call(value) === "[object Object]";
}
