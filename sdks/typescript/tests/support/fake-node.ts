/**
 * An in-process node for tests that need a real gRPC stream. It uses the host protocol, and the test controls what it
 * sends. The conformance suite checks protocol requirements; this node is for SDK-specific behaviour.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { sendUnaryData, ServerDuplexStream, ServerUnaryCall } from "@grpc/grpc-js";
import { Metadata, Server, ServerCredentials } from "@grpc/grpc-js";

import { Code } from "@callboard/sdk";
import type { ConnectRequest, HostFrame, NodeFrame, Welcome } from "#sdk/gen/callboard/host/v1/host_pb";
import { ConnectRequestSchema, ConnectResponseSchema, HostService, WelcomeSchema } from "#sdk/gen/callboard/host/v1/host_pb";
import type {
  InvokeRequest,
  InvokeResponse,
  InvokeStreamRequest,
  InvokeStreamResponse,
} from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import {
  GatewayService,
  InvokeRequestSchema,
  InvokeResponseSchema,
  InvokeStreamRequestSchema,
  InvokeStreamResponseSchema,
} from "#sdk/gen/callboard/gateway/v1/gateway_pb";

type Frame = NodeFrame["frame"];
type Kind = NonNullable<HostFrame["frame"]["case"]>;
type ValueOf<K extends Kind> = NonNullable<Extract<HostFrame["frame"], { case: K }>["value"]>;

/** One host's session, seen from the node. */
export class NodeSession {
  /** Messages received so far. */
  messages = 0;
  /** If set, receives the number of results in each message, and the results are not kept. */
  onResults: ((count: number) => void) | undefined;
  readonly #stream: ServerDuplexStream<ConnectRequest, Buffer>;
  readonly #received: HostFrame["frame"][] = [];
  #wake: (() => void) | undefined;
  /** Resolves when the host has closed or cancelled the stream. */
  readonly closed: Promise<void>;

  constructor(stream: ServerDuplexStream<ConnectRequest, Buffer>) {
    this.#stream = stream;
    this.closed = new Promise((resolve) => stream.once("end", resolve).once("close", resolve));
    stream.on("data", (message: ConnectRequest) => {
      this.messages += 1;
      if (this.onResults !== undefined) {
        this.onResults(message.frames.length);
        return;
      }
      this.#received.push(...message.frames.map(({ frame }) => frame));
      this.#wake?.();
    });
    stream.on("error", () => undefined);
  }

  /** Sends frames in one message. */
  send(...frames: Frame[]): void {
    const message = toBinary(ConnectResponseSchema, {
      $typeName: "callboard.host.v1.ConnectResponse",
      frames: frames.map((frame) => ({ $typeName: "callboard.host.v1.NodeFrame" as const, frame })),
    });
    this.#stream.write(Buffer.from(message));
  }

  /** Returns the next frame of this kind, and drops the frames before it. */
  async next<K extends Kind>(kind: K): Promise<ValueOf<K>> {
    for (;;) {
      const frame = this.#received.shift();
      if (frame === undefined) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      } else if (frame.case === kind) {
        return frame.value as ValueOf<K>;
      }
    }
  }

  /** Replies to Hello and Register as the given node of a cluster. Returns the credits from Hello. */
  async accept(nodeId = 1n, ...nodes: FakeNode[]): Promise<number> {
    const { credits } = await this.next("hello");
    const named = nodes.map(({ address }, index) => ({
      $typeName: "callboard.type.v1.NodeAddress" as const,
      nodeId: BigInt(index + 1),
      address,
    }));
    this.send({ case: "welcome", value: welcome(nodeId, named) });
    const { registerId } = await this.next("register");
    this.send({
      case: "registered",
      value: { $typeName: "callboard.host.v1.Registered", registerId, viewVersion: 1n },
    });
    return credits;
  }

  /** Ends the stream from the node's side. */
  end(): void {
    this.#stream.end();
  }
}

/** The Welcome of a node. */
export function welcome(nodeId: bigint, nodes: Welcome["nodes"] = []): Welcome {
  return create(WelcomeSchema, {
    sessionId: 1n,
    nodeId,
    protocolMajor: 1,
    serverVersion: "fake",
    nodes,
    limits: {
      messageBytesMax: 4 << 20,
      payloadBytesMax: 1 << 20,
      stateBytesMax: 1 << 20,
      runTurnsMax: 64,
    },
  });
}

/** Returns the fake gateway's response to a batch of calls, or undefined for no response. */
export type GatewayScript = (
  batch: InvokeStreamRequest,
) => InvokeStreamResponse | undefined | Promise<InvokeStreamResponse>;

/** The credentials of a caller. */
export interface Peer {
  /** The authorization header, if there is one. */
  readonly authorization: string | undefined;
  /** The name in the client certificate, if there is one. */
  readonly certificate: string | undefined;
}

/** The TLS and authentication options of a fake node. */
export interface AuthOptions {
  readonly credentials?: ServerCredentials;
  /** Returns the gRPC status code that rejects a caller, or undefined to admit the caller. */
  readonly refuses?: (peer: Peer) => number | undefined;
}

/** The parts of a call that are available before its messages. */
type Call = Pick<ServerUnaryCall<unknown, unknown>, "metadata" | "getAuthContext">;
type Stream = Call & Pick<ServerDuplexStream<unknown, unknown>, "sendMetadata"> & NodeJS.EventEmitter;

/** A listening node. */
export class FakeNode {
  /** host:port. */
  readonly address: string;
  readonly #server: Server;
  readonly #sessions: NodeSession[] = [];
  #wake: (() => void) | undefined;
  /** @internal */
  readonly callers: NodeJS.EventEmitter[] = [];

  private constructor(server: Server, port: number) {
    this.#server = server;
    this.address = `127.0.0.1:${port}`;
  }

  /** Starts a node. */
  static async start(gateway: GatewayScript = () => undefined, auth: AuthOptions = {}): Promise<FakeNode> {
    const server = new Server();
    let node: FakeNode | undefined;
    server.addService(CONNECT, {
      connect: (stream: ServerDuplexStream<ConnectRequest, Buffer>) => {
        if (authenticate(stream, auth)) {
          node?.joined(new NodeSession(stream));
        }
      },
    });
    server.addService(INVOKE, {
      invoke: async (call: ServerUnaryCall<InvokeRequest, InvokeResponse>, done: sendUnaryData<InvokeResponse>) => {
        const refused = refusalOf(call, auth);
        const calls = [{ streamId: 1n, call: call.request }] as unknown as InvokeStreamRequest["calls"];
        const answer = refused === undefined ? await gateway({ calls } as InvokeStreamRequest) : undefined;
        const outcome = answer?.replies[0]?.outcome;
        done(refused ?? null, outcome?.case === "response" ? outcome.value : undefined);
      },
    });
    server.addService(INVOKE_STREAM, {
      invokeStream: (stream: ServerDuplexStream<InvokeStreamRequest, InvokeStreamResponse>) => {
        if (!authenticate(stream, auth)) {
          return;
        }
        node?.callers.push(stream);
        stream.on("data", async (batch: InvokeStreamRequest) => {
          const answer = gateway(batch);
          if (answer !== undefined) {
            stream.write(await answer);
          }
        });
        stream.on("end", () => stream.end());
      },
    });
    const port = await new Promise<number>((resolve, reject) => {
      server.bindAsync("127.0.0.1:0", auth.credentials ?? ServerCredentials.createInsecure(), (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      );
    });
    node = new FakeNode(server, port);
    return node;
  }

  /** The next session that a host opens. */
  async session(): Promise<NodeSession> {
    for (;;) {
      const session = this.#sessions.shift();
      if (session !== undefined) {
        return session;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Ends the streams of admitted callers. */
  sendAway(): void {
    this.callers.splice(0).forEach((stream) => stream.emit("error", refusal(Code.UNAUTHENTICATED)));
  }

  /** Stops the node after all connections have closed. */
  async leave(): Promise<void> {
    await new Promise<void>((resolve) => this.#server.tryShutdown(() => resolve()));
  }

  /** Stops the node immediately. */
  stop(): void {
    this.#server.forceShutdown();
  }

  /** @internal */
  joined(session: NodeSession): void {
    this.#sessions.push(session);
    this.#wake?.();
  }
}

/** Accepts or rejects a stream immediately, as real nodes do. */
function authenticate(stream: Stream, auth: AuthOptions): boolean {
  const refused = refusalOf(stream, auth);
  stream.on("error", () => undefined);
  if (refused === undefined) {
    stream.sendMetadata(new Metadata());
  } else {
    stream.emit("error", refused);
  }
  return refused === undefined;
}

function refusalOf(call: Call, { refuses }: AuthOptions): { code: number; details: string } | undefined {
  const subject = call.getAuthContext().sslPeerCertificate?.subject;
  const authorization = call.metadata.get("authorization").join(",") || undefined;
  const code = refuses?.({ authorization, certificate: subject?.CN as string | undefined });
  return code === undefined ? undefined : refusal(code);
}

function refusal(code: number): { code: number; details: string } {
  return { code, details: "The key is not known; nothing was run." };
}

const stream = { requestStream: true, responseStream: true } as const;

const CONNECT = {
  connect: {
    ...stream,
    path: `/${HostService.typeName}/Connect`,
    requestSerialize: () => Buffer.alloc(0),
    requestDeserialize: (bytes: Buffer) => fromBinary(ConnectRequestSchema, bytes),
    responseSerialize: (bytes: Buffer) => bytes,
    responseDeserialize: () => undefined,
  },
};

const INVOKE = {
  invoke: {
    requestStream: false,
    responseStream: false,
    path: `/${GatewayService.typeName}/Invoke`,
    requestSerialize: () => Buffer.alloc(0),
    requestDeserialize: (bytes: Buffer) => fromBinary(InvokeRequestSchema, bytes),
    responseSerialize: (answer: InvokeResponse) => Buffer.from(toBinary(InvokeResponseSchema, answer)),
    responseDeserialize: () => undefined,
  },
};

const INVOKE_STREAM = {
  invokeStream: {
    ...stream,
    path: `/${GatewayService.typeName}/InvokeStream`,
    requestSerialize: () => Buffer.alloc(0),
    requestDeserialize: (bytes: Buffer) => fromBinary(InvokeStreamRequestSchema, bytes),
    responseSerialize: (answer: InvokeStreamResponse) => Buffer.from(toBinary(InvokeStreamResponseSchema, answer)),
    responseDeserialize: () => undefined,
  },
};
