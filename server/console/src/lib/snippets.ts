// Generates code snippets for a call in five languages and tools. User text is inserted only through `quoted` and
// `shell`.
import type { DescMessage, DescService } from "@bufbuild/protobuf";

import { plain } from "./format";
import { inline } from "./json";

export interface Call {
  /** The node's address, with the prefix of a proxy. */
  base: string;
  /** Whether the node requires a key. Snippets never contain the key itself. */
  secured: boolean;
  system: string;
  type: string;
  /** Empty for named actors and pools. */
  key: string;
  action: string;
  /** Valid JSON, or empty for none. */
  argument: string;
  streaming: boolean;
  /** Set if the action takes protobuf. */
  proto?: { service?: DescService; input: DescMessage; output: DescMessage };
}

/**
 * Quotes text as a string literal that is valid in JSON, TypeScript, Python and Java, with invisible characters
 * escaped.
 */
const quoted = (text: string): string => plain(JSON.stringify(text));

/**
 * Like `quoted`, but writes an escaped surrogate pair as one `\U` escape. Python would read the pair as two characters.
 */
const pythonQuoted = (text: string): string =>
  quoted(text).replace(/\\\\|\\ud[89ab]..\\ud[c-f]../g, (escape) =>
    escape.length > 2 ? `\\U${(JSON.parse(`"${escape}"`) as string).codePointAt(0)?.toString(16).padStart(8, "0")}` : escape,
  );

const shell = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

/** Formats the argument on one line. `other` formats the tokens that are not strings. */
const literal = (json: string, other = (token: string) => token, string = quoted): string =>
  inline(json, (token) => (token.startsWith('"') ? string(JSON.parse(token) as string) : other(token)));

const isTooLong = (token: string): boolean => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));

const continued = (...lines: (string | false)[]): string => lines.filter(Boolean).join(" \\\n  ");

const bearer = ({ secured }: Call): string | false => secured && '-H "authorization: Bearer $CALLBOARD_TOKEN"';

/** Returns the gRPC address, which has no path prefix and always has an explicit port. */
function addressOf({ base }: Call): { address: string; tls: boolean; server: string } {
  const { protocol, hostname, port } = new URL(base);
  const tls = protocol === "https:";
  const address = `${hostname}:${port || (tls ? 443 : 80)}`;
  return { address, tls, server: `${protocol}//${address}` };
}

/** Returns the generated name of a message, which may be nested in other messages. */
const nested = (message: DescMessage, joint: string): string => (message.parent ? nested(message.parent, joint) + joint : "") + message.name;

const stem = ({ file }: DescMessage | DescService): string => file.name;

function curl(call: Call): string {
  const path = [call.system, call.type, call.key, call.action].filter(Boolean);
  const dots = path.some((part) => /^\.\.?$/.test(part)) ? " --path-as-is" : "";
  return continued(
    `curl${dots} -X POST ${shell(`${call.base}/v1/${path.map(encodeURIComponent).join("/")}`)}`,
    bearer(call),
    call.streaming && "-N -H 'accept: application/x-ndjson'",
    !!call.argument && `-d ${shell(literal(call.argument))}`,
  );
}

function grpcurl(call: Call): string {
  const { address, tls } = addressOf(call);
  const actor = `{"system": ${quoted(call.system)}, "type": ${quoted(call.type)}, "key": ${quoted(call.key)}}`;
  const json = literal(call.argument);
  // Send long numbers in the field `jsonText`, because the field `json` would round them to doubles.
  const argument = /[\d.]{16}/.test(json) ? `, "jsonText": ${quoted(json)}` : json && `, "json": ${json}`;
  const request = `{"actor": ${actor}, "action": ${quoted(call.action)}${argument}}`;
  return continued(
    `grpcurl${tls ? "" : " -plaintext"}`,
    bearer(call),
    `-d ${shell(call.streaming ? `{"call": ${request}}` : request)}`,
    `${shell(address)} callboard.gateway.v1.GatewayService/${call.streaming ? "StreamAction" : "Invoke"}`,
  );
}

function typescript(call: Call): string {
  const { proto, streaming } = call;
  const maker = streaming ? "jsonStreamingAction" : "jsonAction";
  const exact = (token: string): string => (!isTooLong(token) ? token : proto ? `"${token}"` : `${token}n`);
  // As a plain object key, `__proto__` would set the object's prototype.
  const string = (text: string): string => (text === "__proto__" ? '["__proto__"][0]' : quoted(text));
  const argument = literal(call.argument, exact, string).replaceAll('["__proto__"][0]: ', '["__proto__"]: ');
  let imports = `import { connect, ${maker} } from "@callboard/sdk";`;
  let target = `const actions = { call: ${maker}<${argument ? "unknown" : "void"}, unknown>(${quoted(call.action)}) };
const actor = client.ref({ type: ${quoted(call.type)}, actions }, ${quoted(call.key)});`;
  let made = `actor.call(${argument})`;
  if (proto?.service) {
    const [schema, def] = [`${nested(proto.input, "_")}Schema`, `${proto.service.name}Def`];
    const from = stem(proto.input).startsWith("google/protobuf/") ? "@bufbuild/protobuf/wkt" : `./gen/${stem(proto.input)}_pb.js`;
    imports = `import { fromJson } from "@bufbuild/protobuf";
import { connect } from "@callboard/sdk";

import { ${def} } from ${quoted(`./gen/${stem(proto.service)}_actor.js`)};
import { ${schema} } from ${quoted(from)};`;
    target = `const actor = client.ref(${def}, ${quoted(call.key)});`;
    const method = proto.service.methods.find(({ name }) => name === call.action)?.localName;
    made = `actor.${method}(fromJson(${schema}, ${argument || "{}"}))`;
  }
  return `${imports}

const client = connect({ server: ${quoted(addressOf(call).server)}, system: ${quoted(call.system)} });
${target}
${streaming ? `for await (const message of ${made}) console.log(message);` : `console.log(await ${made});`}
client.close();`;
}

function python(call: Call): string {
  const { proto, streaming } = call;
  const words: Record<string, string> = { true: "True", false: "False", null: "None" };
  const argument = literal(call.argument, (token) => words[token] ?? token, pythonQuoted);
  const [type, key, action] = [call.type, call.key, call.action].map(pythonQuoted);
  const rest = argument && `, ${argument}`;
  let imports = "from callboard import Client";
  let made = `client.${proto ? "call_proto" : "call"}(${type}, ${key}, ${action}${rest})`;
  if (streaming) made = `client.ref(${type}, ${key}).stream(${action}${rest})`;
  if (streaming && proto?.service) {
    const module = (of: DescMessage | DescService): string =>
      (stem(of).startsWith("google/protobuf/") ? "" : "gen.") + stem(of).replaceAll("/", ".").replace(/[^\w.]/g, "_");
    const [input, client] = [nested(proto.input, "."), `${proto.service.name}Client`];
    imports += `
from google.protobuf.json_format import ParseDict

from ${module(proto.service)}_actor import ${client}
from ${module(proto.input)}_pb2 import ${input.split(".")[0]}`;
    const method = call.action.replace(/(?<=[a-z\d])[A-Z]|\B[A-Z](?=[a-z])/g, "_$&").toLowerCase();
    made = `${client}(client).ref(${key}).${method}(ParseDict(${argument || "{}"}, ${input}()))`;
  }
  return `import asyncio

${imports}


async def main() -> None:
    async with Client(${quoted(addressOf(call).server)}, system=${quoted(call.system)}) as client:
        ${streaming ? `async for message in ${made}:\n            print(message)` : `print(await ${made})`}


asyncio.run(main())`;
}

function java(call: Call): string {
  const { proto, streaming } = call;
  const json = quoted(literal(call.argument));
  const [input, output] = proto ? [nested(proto.input, "."), nested(proto.output, ".")] : [];
  // If the argument has decimals, make Jackson parse them as BigDecimal. By default, it rounds them to doubles.
  const exact = /\d[.e]/i.test(json)
    ? `
    .enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
    .configure(com.fasterxml.jackson.databind.cfg.JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES, false)
    `
    : "";
  const prepared = proto
    ? `var action = Action.protobuf(${quoted(call.action)}, ${input}.getDefaultInstance(), ${output}.getDefaultInstance());
var builder = ${input}.newBuilder();
JsonFormat.parser().merge(${call.argument ? json : '"{}"'}, builder);
var argument = builder.build();`
    : `var action = Action.json(${quoted(call.action)}, ${call.argument ? "JsonNode" : "Void"}.class, JsonNode.class);
${call.argument ? `var argument = new ObjectMapper()${exact}.readTree(${json});` : "Void argument = null;"}`;
  const used = streaming
    ? "try (var messages = client.stream(actor, action, argument)) {\n    messages.forEach(System.out::println);\n  }"
    : "System.out.println(client.call(actor, action, argument));";
  return `import ${proto ? "com.google.protobuf.util.JsonFormat; // of protobuf-java-util" : "com.fasterxml.jackson.databind.*;"}
import io.callboard.sdk.*;

var actor = new ActorId(${quoted(call.system)}, ${quoted(call.type)}, ${quoted(call.key)});
${prepared}
try (var client = Client.builder().server(${quoted(addressOf(call).server)}).build()) {
  ${used}
}`;
}

export const SNIPPETS = { curl, grpcurl, TypeScript: typescript, Python: python, Java: java };
