/** Implements `serve`, which connects this process to a cluster as a host of actor types. */
import { randomUUID } from "node:crypto";

import type { AnyActor } from "../binding.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import { variable, wholeNumber } from "../environment.js";
import type { Logger } from "../logger.js";
import { guarded, stderrLogger } from "../logger.js";
import type { StreamType } from "../streams/definition.js";
import { handleUnawaitedErrors } from "../turn/unawaited-errors.js";
import type { ServerOptions } from "../wire/channel-factory.js";
import { ChannelFactory } from "../wire/channel-factory.js";
import { buildLabel } from "../workflow/build-label.js";
import type { HostedWorkflow } from "../workflow/definition.js";
import { AttemptRegistry } from "./attempt-registry.js";
import { bindAll } from "./bindings.js";
import type { ConnectionManagerConfig, HostHealth, HostMode } from "./connection-manager.js";
import { ConnectionManager } from "./connection-manager.js";
import { stopOnSignals } from "./signals.js";
import { StrictLimit } from "./strict-limit.js";
import { workerCount } from "./workers/count.js";
import { requireRestartable } from "./workers/program.js";
import { Supervisor } from "./workers/supervisor.js";
import { supervisorLink } from "./workers/worker.js";

/** Settings of a host. */
export interface ServeOptions extends ServerOptions {
  /** The actor types to run: classes, `actorOf(…)`, `defineActor(…)`. */
  readonly actors?: readonly AnyActor[];
  /** The workflows to run. */
  readonly workflows?: readonly HostedWorkflow[];
  /** The stream types to register. */
  readonly streams?: readonly StreamType[];
  /** The system that the types belong to. Default "default". */
  readonly system?: string;
  /**
   * Which nodes to serve. "cluster" (the default) serves every node, and discovers them through the addresses in
   * `server`. "sidecar" serves only the node in `server`, for a host that runs next to its node.
   */
  readonly mode?: HostMode;
  /**
   * The maximum number of concurrent turns on this host, divided evenly among the nodes. Each node gets at least one.
   * Default: CALLBOARD_HOST_CONCURRENCY, or 1,000.
   */
  readonly maxConcurrentTurns?: number;
  /**
   * The number of processes that run turns: 1 to 256, or "auto" for one per available core. Default:
   * CALLBOARD_HOST_WORKERS, or 1.
   *
   * With more than one, this process only supervises the workers, which share `maxConcurrentTurns`. Each worker runs
   * the program from its start. In a worker `serve` never resolves, so the code after `await serve(…)` runs only once.
   */
  readonly workers?: number | "auto";
  /** Host labels. "name" and "callboard.types" default to CALLBOARD_HOST_NAME and CALLBOARD_HOST_TYPES. */
  readonly labels?: Readonly<Record<string, string>>;
  /**
   * The version of this host's code, for rollouts. Default: the label "version", or else the environment variable
   * CALLBOARD_HOST_VERSION.
   */
  readonly version?: string;
  /** How long turns and steps may take once the host stops. Default: CALLBOARD_HOST_DRAIN_SECONDS, or 25 s. */
  readonly drainTimeout?: Duration;
  /**
   * Whether SIGTERM and SIGINT stop the host gracefully and then exit the process with code 0. A second signal exits
   * immediately. Default true.
   *
   * The shutdown has three steps:
   *
   * 1. Wait until the process's web servers have finished their requests.
   * 2. Drain the host, for up to `drainTimeout`.
   * 3. If your code also listens for the signal, wait until that code has finished.
   *
   * Steps 1 and 3 together may take another `drainTimeout`.
   *
   * If this option is false, call `host.stop()` yourself.
   */
  readonly handleSignals?: boolean;
  /** The logger for the SDK and for `ctx.log`. Default: standard error, at level "info" and above. */
  readonly logger?: Logger;
}

/** A running host. */
export interface Host {
  /** True while at least one node can send turns. The host reconnects automatically and indefinitely. */
  readonly connected: boolean;
  /** Returns whether the host currently has a session with a node, and the reason if it has none. */
  health(): HostHealth;
  /** Resolves when the host has stopped. */
  readonly closed: Promise<void>;
  /**
   * Stops the host gracefully: it accepts no new turns and finishes the running ones.
   *
   * @param options.permanent True if no replacement host is expected, so the server need not keep calls waiting for
   *   one.
   */
  stop(options?: { readonly permanent?: boolean }): Promise<void>;
}

const DEFAULT_TURNS = 1_000;
const DEFAULT_DRAIN_SECONDS = 25;
/** The most credits that a node accepts. */
const CONCURRENCY_MAX = 65_536;
/** One week. */
const DRAIN_SECONDS_MAX = 604_800;

/** The number of calls of `serve` in this process that have not failed. */
let hostsStarted = 0;

/**
 * Starts a host for the given actor types. Resolves once a node is reachable and has registered the types.
 *
 * @throws CallboardError if the node rejects the types.
 * @throws TypeError if there are no types, two types have the same name, a sidecar host has several nodes, or the
 *   connection settings or the CALLBOARD_HOST_* variables are invalid.
 * @throws Error if this program cannot have workers, or a worker fails to start.
 */
export async function serve(options: ServeOptions): Promise<Host> {
  const drainMs = toMillis(
    options.drainTimeout ?? `${wholeNumber("CALLBOARD_HOST_DRAIN_SECONDS", 0, DRAIN_SECONDS_MAX) ?? DEFAULT_DRAIN_SECONDS}s`,
  );
  const logger = guarded(options.logger ?? stderrLogger());
  const types = bindAll("serve", options, logger);
  const credits =
    options.maxConcurrentTurns ?? wholeNumber("CALLBOARD_HOST_CONCURRENCY", 1, CONCURRENCY_MAX) ?? DEFAULT_TURNS;
  const config: ConnectionManagerConfig = {
    identity: { instanceId: randomUUID(), labels: labelsOf(options) },
    system: options.system ?? "default",
    ...types,
    logger,
    access: new ChannelFactory(options),
    mode: options.mode ?? "cluster",
    credits,
    strictLimit: new StrictLimit(credits),
    attempts: new AttemptRegistry(),
    drainMs,
  };
  const workers = Math.min(workerCount(options.workers), Math.floor(credits));
  if (supervisorLink !== undefined) {
    return supervisorLink.serve(config);
  }
  if (workers > 1) {
    requireRestartable(hostsStarted === 0);
  }
  const connections = workers > 1 ? new Supervisor(workers, config) : new ConnectionManager(config);
  const removeSignalHandlers = options.handleSignals === false ? () => undefined : stopOnSignals(connections, drainMs, logger);
  const removeErrorHandlers = handleUnawaitedErrors(logger);
  void connections.closed.then(() => {
    removeSignalHandlers();
    removeErrorHandlers();
  });
  hostsStarted += 1;
  try {
    await connections.ready;
  } catch (error) {
    hostsStarted -= 1;
    throw error;
  }
  return {
    get connected() {
      return connections.connected;
    },
    health: () => connections.health(),
    closed: connections.closed,
    stop: ({ permanent = false } = {}) => connections.stop(permanent),
  };
}

function labelsOf(options: ServeOptions): Record<string, string> {
  const [name, types] = [variable("CALLBOARD_HOST_NAME"), variable("CALLBOARD_HOST_TYPES")];
  const version = options.version || options.labels?.["version"] || variable("CALLBOARD_HOST_VERSION");
  const build = buildLabel(options.workflows);
  const defaults = { ...(build && { "callboard.build": build }), ...(name && { name }), ...(types && { "callboard.types": types }) };
  return { ...defaults, ...options.labels, ...(version && { version }) };
}
