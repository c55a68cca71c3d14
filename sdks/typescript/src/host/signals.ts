/**
 * Shuts down a host and its process on SIGTERM and SIGINT: waits for the web servers to finish, then drains the host.
 */
import type { Logger } from "../logger.js";
import { WebServers } from "./web-servers.js";

/** The conventional exit codes of a process that a signal terminated: 128 + the signal number. */
const SIGNALS = { SIGTERM: 143, SIGINT: 130 } as const;

/** The part of a host that signals act on. */
interface Stoppable {
  stop(permanent: boolean): Promise<void>;
  /** Ends the host's other processes immediately. */
  kill?(): void;
}

/**
 * Installs the signal handlers. Returns a function that removes them.
 *
 * @param timeoutMs The total time that the rest of the process may take to finish, before and after the drain.
 */
export function stopOnSignals(host: Stoppable, timeoutMs: number, logger: Logger): () => void {
  const servers = new WebServers();
  let stopping = false;

  const stop = async (othersListen: boolean): Promise<void> => {
    const beganMs = performance.now();
    if (!(await servers.finished(othersListen, timeoutMs))) {
      logger.log("warn", "a web server did not finish in time; draining the host", { waitedMs: timeoutMs });
    }
    const leftMs = Math.max(0, timeoutMs - (performance.now() - beganMs));
    await host.stop(false);
    if (!othersListen) {
      process.exit(0);
    }
    // Give the other signal listeners time to finish. Neither the host nor this timer keeps the process alive, so the
    // process exits as soon as those listeners are done.
    setTimeout(() => {
      logger.log("warn", "shutdown timed out; exiting although work is pending, such as open web server connections", {
        waitedMs: timeoutMs,
      });
      process.exit(0);
    }, leftMs).unref();
  };

  const listeners = (Object.keys(SIGNALS) as (keyof typeof SIGNALS)[]).map((signal) => {
    const listener = (): void => {
      if (stopping) {
        host.kill?.();
        process.exit(SIGNALS[signal]);
      }
      stopping = true;
      void stop(process.listenerCount(signal) > 1);
    };
    // Run before the program's own listeners. Afterwards, listeners that were added with `once` could not be counted
    // any more, and the web servers might already be closed.
    process.prependListener(signal, listener);
    return [signal, listener] as const;
  });
  return () => {
    servers.close();
    if (!stopping) {
      listeners.forEach(([signal, listener]) => process.off(signal, listener));
    }
  };
}
