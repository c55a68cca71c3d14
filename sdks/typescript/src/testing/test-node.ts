/** Runs actors in tests on a real node, whose clock the test can advance. */
import type { AnyActor } from "../binding.js";
import { Client } from "../client/client.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import type { Host } from "../host/serve.js";
import { serve } from "../host/serve.js";
import type { Logger } from "../logger.js";
import { stderrLogger } from "../logger.js";
import type { StreamType } from "../streams/definition.js";
import type { ServerOptions } from "../wire/channel-factory.js";
import type { HostedWorkflow } from "../workflow/definition.js";
import { NodeProcess } from "./node-process.js";

/** Settings of a test node. */
export interface TestNodeOptions {
  /** The actor types to run. */
  readonly actors?: readonly AnyActor[];
  /** The workflows to run. */
  readonly workflows?: readonly HostedWorkflow[];
  /** The stream types to register. */
  readonly streams?: readonly StreamType[];
  /** Replays each workflow after every operation, which reveals code that a replay cannot repeat. Default false. */
  readonly alwaysReplay?: boolean;
  /** The logger of the host. Default: standard error, at level "warn" and above. */
  readonly logger?: Logger;
}

const DRAIN_TIMEOUT: Duration = "10s";

/**
 * A node without persistent data, with a host and a client. The node is the program in the variable CALLBOARD, or else
 * `callboard` on the PATH. Call `stop` when the test ends, or declare the node with `await using`.
 */
export class TestNode {
  /** A client that is connected to the node. */
  readonly client: Client;
  /** The options that connect further clients and hosts. They override the CALLBOARD_* variables. */
  readonly connection: ServerOptions;
  readonly #process: NodeProcess;
  readonly #logger: Logger;
  #host: Host | undefined;

  private constructor(process: NodeProcess, logger: Logger) {
    this.#process = process;
    this.#logger = logger;
    this.connection = { server: `http://${process.address}`, ca: "", cert: "", certKey: "", token: "" };
    this.client = new Client({ ...this.connection, routing: false });
  }

  /** Starts a node and a host for the actors, and waits until they are ready. */
  static async start({ actors = [], workflows = [], streams = [], alwaysReplay, logger = stderrLogger("warn") }: TestNodeOptions = {}): Promise<TestNode> {
    const node = new TestNode(await NodeProcess.start(alwaysReplay), logger);
    try {
      await node.deploy(actors, workflows, streams);
    } catch (error) {
      await node.stop();
      throw error;
    }
    return node;
  }

  /**
   * Replaces the host with one for these types. The actors keep their states, so a test can check a migration. Without
   * types, this only stops the host.
   */
  async deploy(actors: readonly AnyActor[], workflows: readonly HostedWorkflow[] = [], streams: readonly StreamType[] = []): Promise<void> {
    if (!Array.isArray(actors)) {
      throw new TypeError("deploy takes two arrays: deploy(actors, workflows).");
    }
    await this.#host?.stop();
    this.#host = undefined;
    if (actors.length + workflows.length + streams.length > 0) {
      const labels = { "callboard.types": "" };
      const lifecycle = { workers: 1, drainTimeout: DRAIN_TIMEOUT, handleSignals: false };
      this.#host = await serve({ ...this.connection, ...lifecycle, actors, workflows, streams, labels, logger: this.#logger });
    }
  }

  /**
   * Moves the node's clock forward. Runs the tells, timers, schedules and retries that become due, in chronological
   * order, and waits for their side effects.
   */
  async advance(duration: Duration): Promise<void> {
    await this.#process.advance(toMillis(duration));
  }

  /** Waits until the pending one-way calls, side effects and projections have run. */
  settle(): Promise<void> {
    return this.advance(0);
  }

  /** Stops the client, the host and the node. */
  async stop(): Promise<void> {
    this.client.close();
    try {
      await this.deploy([]);
    } finally {
      await this.#process.stop();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
