/**
 * The stream transport, which chooses the `InvokeStream` for each attempt. The *primary stream* goes to a configured
 * address, takes any call, and receives routes. *Direct streams* go to the nodes that own the called actors.
 *
 * When the primary stream breaks, its attempts fail, and the next attempt opens a new stream, to another node if there
 * is one. If the client fails over because a node rejects new calls, the old stream stays open for the calls that the
 * node has already accepted.
 */
import { CallboardError, Code } from "../errors.js";
import type { InvokeRequest } from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { ChannelFactory } from "../wire/channel-factory.js";
import { Connection } from "./connection.js";
import { Nodes } from "./nodes.js";
import { DirectStreams } from "./routing/direct-streams.js";
import type { Pin, PinTarget } from "./routing/pin.js";
import { RouteTable } from "./routing/table.js";
import { connectionLost } from "./status.js";
import type { AttemptResult, Transport } from "./transport.js";

/**
 * How long direct streams stay open without a primary stream. In grpc-js, every open stream keeps the process alive, so
 * they must not stay for ever.
 */
const WITHOUT_PRIMARY_MS_MAX = 2_000;

type Done = (end: AttemptResult) => void;

/** A stream to a configured address. */
interface Primary {
  readonly connection: Connection;
  /** Each stream has its own table, because a node sends only changes, and a client may fail back to an open stream. */
  table: RouteTable | undefined;
}

/** Sends attempts over streams. */
export class StreamTransport implements Transport {
  readonly #access: ChannelFactory;
  readonly #routing: boolean;
  readonly #nodes: Nodes<Primary>;
  readonly #direct: DirectStreams;
  /** The table against which the direct streams were last checked. */
  #checked: RouteTable | undefined;
  #withoutPrimaryTimer: NodeJS.Timeout | undefined;
  #hadRoutes = false;
  #closed = false;

  constructor(access: ChannelFactory, routing: boolean) {
    this.#access = access;
    this.#routing = routing;
    this.#nodes = new Nodes(access.addresses, (address, failover) => this.#open(address, failover));
    this.#direct = new DirectStreams(access);
  }

  attempt(request: InvokeRequest, done: Done, pin?: Pin): () => void {
    if (this.#closed) {
      const error = new CallboardError(Code.CANCELLED, "CLIENT_CLOSED", "The client was closed.");
      setImmediate(() => done({ case: "error", value: error }));
      return () => undefined;
    }
    if (pin === undefined || !this.#routing) {
      return this.#attemptOnPrimary(request, done);
    }
    return pin.attempt(pin.target ?? this.#choose(request, pin), request, done);
  }

  close(): void {
    this.#closed = true;
    for (const { connection } of this.#nodes.opened) {
      connection.close();
    }
    this.#direct.close();
    clearTimeout(this.#withoutPrimaryTimer);
  }

  /** Chooses the stream for an actor that has no calls in flight. */
  #choose({ actor }: InvokeRequest, pin: Pin): PinTarget {
    const owner = actor === undefined || pin.needsPrimary ? undefined : this.#currentTable()?.ownerOf(actor);
    const direct = owner && this.#direct.ready(owner);
    if (direct !== undefined) {
      return direct;
    }
    const { address } = this.#nodes;
    // After a failover, calls move on at once if the client has never had routes. So do calls without a key: they may be
    // for a pool, where one long job must not hold up the others.
    const takesCalls = (): boolean => address === this.#nodes.address || !this.#hadRoutes || actor?.key === "";
    return { isDirect: false, takesCalls, attempt: this.#attemptOnPrimary };
  }

  /** Returns the routes of the current primary stream, after retiring the direct streams that they do not list. */
  #currentTable(): RouteTable | undefined {
    const table = this.#nodes.current?.table;
    if (table !== undefined && table !== this.#checked) {
      this.#checked = table;
      this.#direct.retain((owner) => table.lists(owner));
    }
    return table;
  }

  readonly #attemptOnPrimary = (request: InvokeRequest, done: Done): (() => void) => {
    const { address } = this.#nodes;
    const ended: Done = (end) => {
      if (end.case === "error") {
        this.#nodes.failed(address, end.value);
      }
      done(end);
    };
    let connection: Connection;
    try {
      connection = this.#nodes.connection((primary) => !primary.connection.broken).connection;
    } catch (error) {
      // gRPC cannot parse this address. Report a lost connection, so that the next address is tried.
      setImmediate(() => ended({ case: "error", value: connectionLost(address, error as Error) }));
      return () => undefined;
    }
    return connection.attempt(request, ended);
  };

  #open(address: string, failover: boolean): Primary {
    const connection = new Connection(address, this.#access, {
      failover,
      isDirect: false,
      received: ({ routes, identity }) => {
        if (routes !== undefined && identity !== undefined) {
          (primary.table ??= new RouteTable()).update(routes, identity);
          this.#hadRoutes = true;
          this.#checked = undefined;
          this.#currentTable();
        }
      },
      ended: () => {
        primary.table = undefined;
        clearTimeout(this.#withoutPrimaryTimer);
        const retire = (): void => this.#direct.retain(() => this.#nodes.current?.connection.broken === false);
        this.#withoutPrimaryTimer = setTimeout(retire, WITHOUT_PRIMARY_MS_MAX).unref();
      },
    });
    const primary: Primary = { connection, table: undefined };
    if (this.#routing) {
      connection.request({ wantRoutes: true });
    }
    return primary;
  }
}
