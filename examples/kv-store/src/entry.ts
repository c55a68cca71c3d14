/**
 * One key of the store. Each key is an actor, so different keys never block each other and writes to one key never
 * race. Arguments, replies and state are JSON, so no proto file is needed.
 */
import { ActorError, Code, defineActor } from "@callboard/sdk";

/** The state of one key. */
interface EntryState {
  /**
   * The number of changes. It never decreases, even when the key is deleted. 0 means that the key was never written.
   */
  version: number;
  /** The value, unless the key is deleted or was never written. */
  value?: unknown;
}

/** A write condition: the write is rejected unless the key has this version. 0 means "only if never written". */
interface Condition {
  ifVersion?: number;
}

export const entry = defineActor({
  type: "Entry",
  initial: (): EntryState => ({ version: 0 }),
  actions: {
    /** Sets the value and returns the new version. */
    put(ctx, { value, ifVersion }: { value: unknown } & Condition) {
      if (value === undefined) {
        throw new ActorError(Code.INVALID_ARGUMENT, "VALUE_MISSING", "Give a value to put, or call delete.");
      }
      expectVersion(ctx.state, ifVersion);
      ctx.state = { version: ctx.state.version + 1, value };
      return { version: ctx.state.version };
    },

    /** Deletes the value and returns whether it existed. */
    delete(ctx, { ifVersion }: Condition = {}) {
      expectVersion(ctx.state, ifVersion);
      const existed = ctx.state.value !== undefined;
      if (existed) {
        ctx.state = { version: ctx.state.version + 1 };
      }
      return { existed, version: ctx.state.version };
    },
  },
  reads: {
    /** Returns the value and its version. */
    get(ctx) {
      const { value, version } = ctx.state;
      return value === undefined ? { found: false, version } : { found: true, value, version };
    },
  },
});

function expectVersion(state: EntryState, ifVersion: number | undefined): void {
  if (ifVersion !== undefined && ifVersion !== state.version) {
    throw new ActorError(
      Code.ABORTED,
      "VERSION_MISMATCH",
      `The key is at version ${state.version}, not ${ifVersion}: another write came first. Read it again and retry.`,
      { metadata: { version: String(state.version) } },
    );
  }
}
