// A sample argument from the JSON Schema that a host registered for an action.

interface Schema {
  $ref?: string;
  $defs?: Record<string, Schema>;
  type?: string | string[];
  default?: unknown;
  const?: unknown;
  enum?: unknown[];
  anyOf?: Schema[];
  oneOf?: Schema[];
  minimum?: number;
  properties?: Record<string, Schema>;
}

/** Limits on the sample's size, because schemas can be recursive or very wide. */
const DEPTH_MAX = 6;
const VALUES_MAX = 500;

/**
 * Returns indented JSON in the shape of the schema, for the user to fill in. Returns an empty string if the schema
 * describes no shape.
 */
export function sampleOf(text: string): string {
  let root: Schema;
  let values = 0;

  function sample(schema: Schema, depth: number): unknown {
    if (depth > DEPTH_MAX || (values += 1) > VALUES_MAX) return null;
    const given = schema.default ?? schema.const ?? schema.enum?.[0];
    if (given !== undefined) return given;
    const other = root.$defs?.[schema.$ref?.replace("#/$defs/", "") ?? ""] ?? (schema.anyOf ?? schema.oneOf)?.[0];
    if (other) return sample(other, depth + 1);
    const type = [schema.type].flat()[0] ?? "";
    if (type === "object") {
      return Object.fromEntries(Object.entries(schema.properties ?? {}).map(([name, field]) => [name, sample(field, depth + 1)]));
    }
    const number = Math.max(0, schema.minimum ?? 0);
    return { string: "", number, integer: number, boolean: false, array: [] }[type] ?? null;
  }

  try {
    const value = sample((root = JSON.parse(text)), 0);
    return value === null ? "" : (JSON.stringify(value, null, 2) ?? "");
  } catch {
    // The text is empty or is not a schema; the user writes the argument.
    return "";
  }
}
