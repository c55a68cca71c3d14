// Generates requests from an OpenAPI document. Each parameter and field is tried with every awkward value that its
// schema allows.
import Ajv from "ajv/dist/2020.js";
import addFormats from "ajv-formats";

const STRINGS = ["a", "", "a b+c&d=%", "a/b", "ä:🎭", "\0", "x".repeat(600), "true", "a][b", "AQ==", "A", "a_1,bC", "1.5s", "1.5"];
const INTEGERS = ["-1", "4294967296", "9223372036854775807", "9223372036854775808", "-9223372036854775808", "18446744073709551616"];
const TIMES = ["2027-01-01T01:00:00.5+01:00", "2027-01-01t00:00:00z", "999999999999s"];
const NUMBERS = [1, 0, -1, 1.5, 2 ** 31, 2 ** 32, -(2 ** 31), 1e39];
const SCALARS = [...STRINGS, ...INTEGERS, ...TIMES, ...NUMBERS, true, null];

export class Requests {
  #ajv = addFormats(new Ajv({ strict: false, logger: false }), ["date-time"]);
  #validators = new Map();

  constructor(document) {
    this.document = document;
    this.#ajv.addSchema({ components: document.components }, "document");
  }

  allows(schema, value) {
    const text = JSON.stringify(schema).replaceAll('"#/', '"document#/');
    if (!this.#validators.has(text)) {
      this.#validators.set(text, this.#ajv.compile(JSON.parse(text)));
    }
    return this.#validators.get(text)(value);
  }

  /** Returns the candidate values that a schema allows, simplest first. */
  values(schema) {
    return this.#candidates(schema).filter((value) => this.allows(schema, value));
  }

  #candidates(outer) {
    const schema = outer.$ref ? this.document.components.schemas[outer.$ref.split("/").at(-1)] : outer;
    const given = [...(schema.enum ?? []), ...(schema.examples ?? [])];
    if (schema.type === "array") {
      return [[], ...this.values(schema.items).map((item) => [item, item])];
    }
    if (schema.type !== "object") {
      return [...given, ...SCALARS];
    }
    // No schema can list the message types that an Any may hold.
    if (schema.properties?.["@type"]) {
      return [{}, ...given, { unknown: 1 }];
    }
    if (!schema.properties) {
      const values = this.values(schema.additionalProperties === true ? {} : schema.additionalProperties);
      return [{}, ...[...STRINGS, ...INTEGERS].map((key) => ({ [key]: values[0] })), ...values.map((value) => ({ 1: value }))];
    }
    const fields = Object.entries(schema.properties).map(([name, inner]) => this.values(inner).map((value) => ({ [name]: value })));
    const pairs = fields.slice(1).map(([first], at) => ({ ...fields[at][0], ...first }));
    const objects = [{}, { unknown: 1 }, ...fields.flat(), ...pairs];
    const required = (outer.allOf ?? []).flatMap((constraint) => constraint.required ?? []);
    return objects.map((object) => ({ ...Object.fromEntries(required.map((name) => [name, "a"])), ...object }));
  }

  /**
   * Yields the minimal request for an operation, and then one request for each value of each parameter and of the body.
   */
  *of(template, { parameters, requestBody }, isNew) {
    const bodies = requestBody ? this.values(requestBody.content["application/json"].schema) : [];
    const smallest = new Map(parameters.filter(({ required }) => required).map((one) => [one, this.values(one.schema)[0]]));
    yield serialize(template, smallest, bodies[0]);
    for (const parameter of parameters) {
      // Many operations share a parameter. Try all its values the first time, and only one value after that.
      for (const value of this.values(parameter.schema).slice(0, isNew(parameter) ? undefined : 1)) {
        yield serialize(template, new Map([...smallest, [parameter, value]]), bodies[0]);
      }
    }
    for (const body of bodies.slice(1)) {
      yield serialize(template, smallest, body);
    }
  }
}

/** Serializes a request using OpenAPI's default parameter styles and `deepObject`. */
function serialize(template, values, body) {
  const query = new URLSearchParams();
  const headers = {};
  let path = template;
  for (const [{ name, in: place, style }, value] of values) {
    if (place === "path") {
      path = path.replace(`{${name}}`, encodeURIComponent(value));
    } else if (place === "header") {
      headers[name] = value;
    } else if (style === "deepObject") {
      Object.entries(value).forEach(([key, item]) => query.append(`${name}[${key}]`, item));
    } else {
      [value].flat().forEach((item) => query.append(name, item));
    }
  }
  return { target: `${path}?${query}`, headers, body: body === undefined ? undefined : JSON.stringify(body) };
}
