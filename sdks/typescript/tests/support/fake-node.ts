/**
 * An in-process node for tests that need a real gRPC stream. It uses the host protocol, and the test controls what it
 * sends. The conformance suite checks protocol requirements; this node is for SDK-specific behaviour.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";
import type { sendUnaryData, ServerCredentials, ServerDuplexStream, ServerUnaryCall } from "@grpc/grpc-js";
import { Metadata, Server } from "@grpc/grpc-js";

import { Code } from "@callboard/sdk";
import type { ConnectRequest, HostFrame, NodeFrameSchema, Welcome } from "#sdk/gen/callboard/host/v1/host_pb";
import { HostService, WelcomeSchema } from "#sdk/gen/callboard/host/v1/host_pb";
import type {
  InvokeRequest,
  InvokeResponse,
  InvokeStreamRequest,
  InvokeStreamResponse,
} from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { GatewayService } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { addMethod, listen } from "./grpc-server.js";

/** A frame that a node sends. Omitted fields have their defaults. */
type Frame = NonNullable<MessageInitShape<typeof NodeFrameSchema>["frame"]>;
type Kind = NonNullable<HostFrame["frame"]["case"]>;
type ValueOf<K extends Kind> = NonNullable<Extract<HostFrame["frame"], { case: K }>["value"]>;

/** One host's session, seen from the node. */
export class NodeSession {
  /** Messages received so far. */
  messages = 0;
  /** If set, receives the number of results in each message, and the results are not kept. */
  onResults: ((count: number) => void) | undefined;
  readonly #stream: ServerDuplexStream<ConnectRequest, object>;
  readonly #received: HostFrame["frame"][] = [];
  #wake: (() => void) | undefined;
  /** Resolves when the host has closed or cancelled the stream. */
  readonly closed: Promise<void>;

  constructor(stream: ServerDuplexStream<ConnectRequest, object>) {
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
    this.#stream.write({ frames: frames.map((frame) => ({ frame })) });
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
    const named = nodes.map(({ address }, index) => ({ nodeId: BigInt(index + 1), address }));
    this.send({ case: "welcome", value: welcome(nodeId, named) });
    const { registerId } = await this.next("register");
    this.send({ case: "registered", value: { registerId, viewVersion: 1n } });
    return credits;
  }

  /** Ends the stream from the node's side. */
  end(): void {
    this.#stream.end();
  }
}

/** The Welcome of a node. */
export function welcome(nodeId: bigint, nodes: { nodeId: bigint; address: string }[] = []): Welcome {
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
  address = "";
  readonly #server = new Server();
  readonly #sessions: NodeSession[] = [];
  #wake: (() => void) | undefined;
  readonly #callers: NodeJS.EventEmitter[] = [];

  private constructor(gateway: GatewayScript, auth: AuthOptions) {
    addMethod(this.#server, HostService.method.connect, "bidi", (stream: ServerDuplexStream<ConnectRequest, object>) => {
      if (authenticate(stream, auth)) {
        this.#sessions.push(new NodeSession(stream));
        this.#wake?.();
      }
    });
    const invoke = async (call: ServerUnaryCall<InvokeRequest, InvokeResponse>, done: sendUnaryData<InvokeResponse>): Promise<void> => {
      const refused = refusalOf(call, auth);
      const calls = [{ streamId: 1n, call: call.request }] as unknown as InvokeStreamRequest["calls"];
      const answer = refused === undefined ? await gateway({ calls } as InvokeStreamRequest) : undefined;
      const outcome = answer?.replies[0]?.outcome;
      done(refused ?? null, outcome?.case === "response" ? outcome.value : undefined);
    };
    const invokeStream = (stream: ServerDuplexStream<InvokeStreamRequest, InvokeStreamResponse>): void => {
      if (!authenticate(stream, auth)) {
        return;
      }
      this.#callers.push(stream);
      stream.on("data", async (batch: InvokeStreamRequest) => {
        const answer = gateway(batch);
        if (answer !== undefined) {
          stream.write(await answer);
        }
      });
      stream.on("end", () => stream.end());
    };
    addMethod(this.#server, GatewayService.method.invoke, "unary", invoke);
    addMethod(this.#server, GatewayService.method.invokeStream, "bidi", invokeStream);
  }

  /** Starts a node. */
  static async start(gateway: GatewayScript = () => undefined, auth: AuthOptions = {}): Promise<FakeNode> {
    const node = new FakeNode(gateway, auth);
    node.address = await listen(node.#server, auth.credentials);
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
    this.#callers.splice(0).forEach((stream) => stream.emit("error", refusal(Code.UNAUTHENTICATED)));
  }

  /** Stops the node after all connections have closed. */
  async leave(): Promise<void> {
    await new Promise<void>((resolve) => this.#server.tryShutdown(() => resolve()));
  }

  /** Stops the node immediately. */
  stop(): void {
    this.#server.forceShutdown();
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
