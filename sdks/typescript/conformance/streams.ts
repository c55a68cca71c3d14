/** An actor that streams messages and attaches reply metadata. */
import type { TurnFacts } from "@callboard/sdk";
import { ActorError, Code, defineActor } from "@callboard/sdk";

/** The ConformanceStream actor type, as specified in `tests/conformance.md`. */
export const streams = defineActor({
  type: "ConformanceStream",
  initial: () => ({ total: 0 }),
  actions: {
    async *count(ctx, { to, pad = 0, fail = false }: { to: number; pad?: number; fail?: boolean }) {
      try {
        console.error(`count of ${ctx.self.key} begins`);
        ctx.setReplyMetadata("first", "yes");
        for (let n = 1; n <= to; n += 1) {
          ctx.state.total += 1;
          yield `${n}${"x".repeat(pad)}`;
        }
        attach(ctx, { fail });
      } finally {
        console.error(`count of ${ctx.self.key} cleans up`);
      }
    },
    attach,
  },
});

function attach(ctx: TurnFacts, { fail }: { fail?: boolean }): void {
  ctx.setReplyMetadata("last", "yes");
  if (fail === true) {
    throw new ActorError(Code.FAILED_PRECONDITION, "ON_PURPOSE", "It was asked to fail.");
  }
}
