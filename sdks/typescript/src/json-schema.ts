/**
 * The JSON Schemas that a host registers for OpenAPI. They come from validators that implement Standard JSON Schema, such as
 * Zod 4.
 */

/**
 * The size limit for one type's schemas. It is lower than the node's limit of 1 MiB per type, because all types of a
 * host must fit into one message.
 */
const TYPE_BYTES_MAX = 256 * 1024;

interface Convertible {
  readonly "~standard"?: {
    readonly vendor?: string;
    readonly jsonSchema?: { input: Convert; output?: Convert };
  };
}

type Convert = (options: { target: string; libraryOptions?: object }) => unknown;

/** Derives the schemas of one actor type, until their total size reaches the limit. */
export class JsonSchemas {
  #bytesLeft = TYPE_BYTES_MAX;

  /** Returns the schema as JSON text, or "" if the validator or codec cannot provide one. */
  of(validator: unknown, use?: "reply"): string {
    const text = textOf(validator as Convertible | undefined, use === "reply");
    const bytes = Buffer.byteLength(text);
    if (bytes > this.#bytesLeft) {
      return "";
    }
    this.#bytesLeft -= bytes;
    return text;
  }
}

function textOf(validator: Convertible | undefined, isReply: boolean): string {
  try {
    const standard = validator?.["~standard"];
    // Without this option, one field that JSON Schema cannot express makes Zod throw for the whole schema.
    const options = { target: "draft-2020-12", ...(standard?.vendor === "zod" && { libraryOptions: { unrepresentable: "any" } }) };
    // Describe the validator's input type, even for states and replies. They are encoded in the input form, because the
    // receiver runs them through the validator again.
    const schema = standard?.jsonSchema?.input(options);
    if (isReply) {
      try {
        requireDefaults(schema, standard?.jsonSchema?.output?.(options));
      } catch {
        // A library may be unable to describe the output. The input schema is still correct.
      }
    }
    const text = JSON.stringify(schema) ?? "";
    // A node rejects the registration if a schema is not an object or contains lone surrogates.
    return text.startsWith("{") && !/(?<!\\)(?:\\\\)*\\ud[89a-f]/.test(text) ? text : "";
  } catch {
    // Schemas are only documentation, so a failure here must not stop the host.
    return "";
  }
}

/**
 * In a reply's schema, marks each field that has a default as required. The host fills in the defaults before it sends
 * the reply, so these fields are always present.
 */
function requireDefaults(input: unknown, output: unknown): void {
  if (!isObject(input) || !isObject(output)) {
    return;
  }
  const { properties, required = [] } = input;
  if (isObject(properties) && Array.isArray(required) && Array.isArray(output["required"])) {
    const filled = (output["required"] as string[]).filter((name) => isObject(properties[name]) && "default" in properties[name]);
    if (filled.length > 0) {
      input["required"] = [...new Set([...required, ...filled])];
    }
  }
  for (const [key, inner] of Object.entries(input)) {
    requireDefaults(inner, output[key]);
  }
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}
