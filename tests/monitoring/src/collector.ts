// A test collector that receives OTLP/HTTP and decodes it with the official protos. It can also simulate being down,
// hanging or rejecting requests.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from "node:http";
import { type AddressInfo, connect, createServer as createListener, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";

import { createFileRegistry, fromBinary, toBinary, toJson } from "@bufbuild/protobuf";
import { protoCamelCase } from "@bufbuild/protobuf/reflect";
import { type DescriptorProto, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

/** Fills in the JSON names of fields, which Python's descriptors omit. */
function nameFields({ field: fields, nestedType }: DescriptorProto): void {
  fields.forEach((field) => (field.jsonName = protoCamelCase(field.name)));
  nestedType.forEach(nameFields);
}

/** Written by tests/scripts/monitoring.sh. */
const descriptors = fromBinary(FileDescriptorSetSchema, readFileSync("build/otlp.binpb"));
descriptors.file.flatMap(({ messageType }) => messageType).forEach(nameFields);
const protos = createFileRegistry(descriptors);

// The requests in protobuf's JSON mapping: ids are base64, 64-bit numbers are strings, and defaults are omitted.
type Attributes = { key: string; value: Record<string, string | number | boolean> }[];
interface Ids {
  traceId: string;
  spanId: string;
}
interface SentSpan extends Ids {
  name: string;
  kind: string;
  parentSpanId?: string;
  startTimeUnixNano: string;
  endTimeUnixNano: string;
  attributes?: Attributes;
  links?: Ids[];
  events?: { name: string; attributes?: Attributes }[];
  status?: { code?: string };
}
interface SentPoint {
  attributes?: Attributes;
  count?: string;
  asDouble?: number;
  bucketCounts?: string[];
  explicitBounds?: number[];
  exemplars?: Ids[];
}
interface SentMetric {
  name: string;
  histogram?: { dataPoints?: SentPoint[] };
  sum?: { dataPoints?: SentPoint[] };
  gauge?: { dataPoints?: SentPoint[] };
}
interface Sent {
  resourceSpans?: { resource: { attributes: Attributes }; scopeSpans: { spans: SentSpan[] }[] }[];
  resourceMetrics?: { scopeMetrics: { metrics: SentMetric[] }[] }[];
}

/** A received span. Its ids are hexadecimal, as in a traceparent header. */
export interface Span extends Ids {
  readonly service: string | undefined;
  readonly name: string;
  /** SERVER, CLIENT and so on. */
  readonly kind: string;
  readonly parentId: string;
  readonly start: bigint;
  readonly end: bigint;
  readonly attributes: Readonly<Record<string, string>>;
  readonly links: readonly Ids[];
  readonly failed: boolean;
  /** The attributes of the span's `exception` event. */
  readonly exception: Readonly<Record<string, string>>;
}

export interface Point extends Omit<SentPoint, "attributes" | "exemplars"> {
  readonly name: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly exemplars: readonly Ids[];
}

const hex = (base64 = ""): string => Buffer.from(base64, "base64").toString("hex");
const idsOf = ({ traceId, spanId }: Ids): Ids => ({ traceId: hex(traceId), spanId: hex(spanId) });
const flat = (attributes: Attributes = []): Record<string, string> =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, String(Object.values(value)[0])]));

/** Generates the ids of a caller's span and the matching traceparent header. */
export function caller(flags: "00" | "01" = "01"): Ids & { traceparent: string } {
  const [traceId, spanId] = [randomBytes(16).toString("hex"), randomBytes(8).toString("hex")];
  return { traceId, spanId, traceparent: `00-${traceId}-${spanId}-${flags}` };
}

const REQUESTS: Readonly<Record<string, string>> = {
  "/v1/traces": "opentelemetry.proto.collector.trace.v1.ExportTraceServiceRequest",
  "/v1/metrics": "opentelemetry.proto.collector.metrics.v1.ExportMetricsServiceRequest",
};

function decode({ method, url = "", headers }: IncomingMessage, body: Buffer): Sent {
  const schema = protos.getMessage(REQUESTS[url] ?? "");
  assert.ok(schema && method === "POST", `${method} ${url}`);
  assert.equal(headers["content-type"], "application/x-protobuf");
  const message = fromBinary(schema, body);
  const known = toBinary(schema, message, { writeUnknownFields: false });
  assert.equal(known.length, toBinary(schema, message).length, "the request has no unknown fields");
  return toJson(schema, message) as Sent;
}

export class Collector {
  readonly spans: Span[] = [];
  /** The data points of the most recent metrics export. */
  points: Point[] = [];
  /** The exemplars of all exports, each with the name of its metric. */
  readonly exemplars: (Ids & { name: string })[] = [];
  readonly requests: { path: string | undefined; headers: IncomingHttpHeaders }[] = [];
  mood: "takes" | "hangs" | "refuses" = "takes";

  readonly #unreadable: unknown[] = [];
  readonly #sockets = new Set<Socket>();
  // The server has no timeouts, so the node must be the side that abandons a hanging request.
  readonly #http = createServer({ keepAliveTimeout: 0, requestTimeout: 0 }, (request, response) => {
    buffer(request).then((body) => this.#answer(request, body, response), () => response.destroy());
  });
  readonly #listener = createListener();
  #anchor: Socket[] = [];
  #port = 0;

  static async start(): Promise<Collector> {
    const collector = new Collector();
    await collector.#begin();
    return collector;
  }

  async #begin(): Promise<void> {
    await this.comeBack();
    this.#port = (this.#listener.address() as AddressInfo).port;
    // An open connection reserves the port, so that no other program can take it while the listener is closed.
    const outgoing = connect(this.#port, "127.0.0.1");
    const [accepted] = (await once(this.#listener, "connection")) as [Socket];
    this.#anchor = [outgoing, accepted].map((socket) => socket.on("error", () => {}));
    this.#listener.on("connection", (socket) => {
      this.#sockets.add(socket.once("close", () => this.#sockets.delete(socket)));
      this.#http.emit("connection", socket);
    });
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  trace(id: string): Span[] {
    return this.spans.filter(({ traceId }) => traceId === id);
  }

  /** Stops listening, so that connections are refused until `comeBack` is called. */
  leave(): void {
    this.#listener.close();
    this.#sockets.forEach((socket) => socket.destroy());
  }

  async comeBack(): Promise<void> {
    await once(this.#listener.listen(this.#port, "127.0.0.1"), "listening");
  }

  stop(): void {
    this.leave();
    this.#anchor.forEach((socket) => socket.destroy());
    assert.deepEqual(this.#unreadable, []);
  }

  #answer(request: IncomingMessage, body: Buffer, response: ServerResponse): void {
    this.requests.push({ path: request.url, headers: request.headers });
    if (this.mood === "refuses") {
      response.writeHead(503).end();
    } else if (this.mood === "takes") {
      try {
        this.#keep(decode(request, body));
      } catch (error) {
        this.#unreadable.push(error);
      }
      response.writeHead(200, { "content-type": "application/x-protobuf" }).end();
    }
  }

  #keep({ resourceSpans = [], resourceMetrics }: Sent): void {
    for (const { resource, scopeSpans } of resourceSpans) {
      for (const span of scopeSpans.flatMap(({ spans }) => spans)) {
        // Skip duplicates: an exporter may resend spans after a response timeout.
        if (!this.spans.some(({ spanId, name }) => spanId === hex(span.spanId) && name === span.name)) {
          this.spans.push({
            ...idsOf(span),
            service: flat(resource.attributes)["service.name"],
            name: span.name,
            kind: span.kind.replace("SPAN_KIND_", ""),
            parentId: hex(span.parentSpanId),
            start: BigInt(span.startTimeUnixNano),
            end: BigInt(span.endTimeUnixNano),
            attributes: flat(span.attributes),
            links: (span.links ?? []).map(idsOf),
            failed: span.status?.code === "STATUS_CODE_ERROR",
            exception: flat(span.events?.find(({ name }) => name === "exception")?.attributes),
          });
        }
      }
    }
    if (resourceMetrics) {
      const metrics = resourceMetrics.flatMap(({ scopeMetrics }) => scopeMetrics).flatMap((scope) => scope.metrics);
      this.points = metrics.flatMap(({ name, histogram, sum, gauge }) =>
        ((histogram ?? sum ?? gauge)?.dataPoints ?? []).map((point) => ({
          ...point,
          name,
          attributes: flat(point.attributes),
          exemplars: (point.exemplars ?? []).map(idsOf),
        })),
      );
      this.exemplars.push(...this.points.flatMap(({ name, exemplars }) => exemplars.map((ids) => ({ ...ids, name }))));
    }
  }
}
