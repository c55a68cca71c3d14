/**
 * Logging for the SDK and for actors. By default, each entry is one line of text on standard error. Pass your own
 * `Logger` to `serve` to send entries elsewhere.
 */

import { inspect } from "node:util";

import { messageOf } from "./errors.js";
import { stackOf } from "./stack.js";

/** The severity of a log entry. */
export type LogLevel = "debug" | "info" | "warn" | "error";

/** The structured fields of a log entry. */
export type LogFields = Readonly<Record<string, unknown>>;

/** A destination for log entries. */
export interface Logger {
  /**
   * Writes one entry. Must not throw. `message` has no control characters. `fields` may contain unescaped text from
   * callers, so quote the values.
   */
  log(level: LogLevel, message: string, fields: LogFields): void;
}

/**
 * The type of `ctx.log`. It adds the actor, action and request id to each entry, and logs errors with their stack
 * traces.
 */
export interface ActorLog {
  /** Logs at debug level. */
  debug(message: string | Error, fields?: LogFields | Error): void;
  /** Logs at info level. */
  info(message: string | Error, fields?: LogFields | Error): void;
  /** Logs a warning. */
  warn(message: string | Error, fields?: LogFields | Error): void;
  /** Logs an error. */
  error(message: string | Error, fields?: LogFields | Error): void;
}

const RANK: Record<LogLevel, number> = { debug: 0, info: 1, warn: 2, error: 3 };

/**
 * The characters to escape: Unicode line separators, text direction overrides, and all control characters except the
 * tab.
 */
const UNSAFE = /[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;

/**
 * Escapes unsafe characters. Actor keys, action names and error messages come from callers, who could otherwise forge
 * log lines or send terminal escape sequences.
 */
function escaped(text: string): string {
  return text.replace(UNSAFE, (found) => (found === "\n" ? "\\n" : `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`));
}

/** Returns a logger that writes entries of the given level and above to standard error. */
export function stderrLogger(level: LogLevel = "info"): Logger {
  return {
    log(at, message, fields) {
      if (RANK[at] < RANK[level]) {
        return;
      }
      const facts = Object.entries(fields)
        // The "stack" field is for JSON loggers. Here the error field already includes the stack.
        .filter(([name]) => name !== "stack" || !("error" in fields))
        .map(([name, value]) => ` ${name}=${render(value)}`)
        .join("");
      process.stderr.write(`${new Date().toISOString()} ${at} callboard: ${escaped(message + facts)}\n`);
    },
  };
}

/** A logger that writes nothing. */
export const silentLogger: Logger = { log: () => undefined };

/**
 * Wraps a logger so that its failures cannot crash the host. A failed entry goes to standard error instead. @internal
 */
export function guarded(logger: Logger): Logger {
  return {
    log(level, message, fields) {
      const failed = (error: unknown): void =>
        stderrLogger().log(level, message, { ...fields, loggerFailed: messageOf(error) });
      try {
        // Asynchronous loggers return a promise, which may reject.
        Promise.resolve(logger.log(level, escaped(message), forAnyLogger(fields))).catch(failed);
      } catch (error) {
        failed(error);
      }
    },
  };
}

/**
 * Makes fields safe for JSON loggers: adds a "stack" field for an Error, which serialises as {}, and converts bigints
 * to strings.
 */
function forAnyLogger(fields: LogFields): LogFields {
  const formatted: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) {
    formatted[name] = typeof value === "bigint" ? String(value) : value;
    if (value instanceof Error) {
      formatted["stack"] = stackOf(value);
    }
  }
  return formatted;
}

/** Binds fields to a logger. @internal */
export function actorLog(logger: Logger, fields: () => LogFields): ActorLog {
  const write = (level: LogLevel) => (message: string | Error, more?: LogFields | Error) =>
    logger.log(level, messageOf(message), { ...fields(), ...asFields(message), ...asFields(more) });
  return { debug: write("debug"), info: write("info"), warn: write("warn"), error: write("error") };
}

/**
 * Converts a log argument to fields. An Error becomes the "error" field, because spreading it would lose its message.
 */
function asFields(given: string | Error | LogFields | undefined): LogFields {
  return given instanceof Error ? { error: given } : typeof given === "object" ? given : {};
}

function render(value: unknown): string {
  if (value instanceof Error) {
    return JSON.stringify(stackOf(value));
  }
  if (typeof value === "string") {
    return /^[\w./:-]+$/.test(value) ? value : JSON.stringify(value);
  }
  return typeof value === "object" ? asText(value) : String(value);
}

function asText(value: object | null): string {
  try {
    return JSON.stringify(value, (_name, member: unknown) =>
      member instanceof Map ? Object.fromEntries(member) : member instanceof Set ? [...member] : member,
    );
  } catch {
    // The value is circular or contains a bigint.
    return inspect(value, { breakLength: Infinity, compact: true });
  }
}
