/** An actor that migrates its state from JSON to a protobuf message. */
import type { Int64Value } from "@bufbuild/protobuf/wkt";
import { Int64ValueSchema } from "@bufbuild/protobuf/wkt";
import type { Ctx } from "@callboard/sdk";
import { Actor, jsonAction } from "@callboard/sdk";

const def = {
  type: "ConformanceMoved",
  state: Int64ValueSchema,
  settings: {
    stateVersion: 1,
    migrate({ total }: { total?: number }) {
      if (total === undefined) {
        throw new Error("it has no total");
      }
      return { value: BigInt(total) };
    },
  },
  actions: { add: jsonAction<{ amount: number }, { total: number }>("add") },
} as const;

/** The ConformanceMoved actor type, as specified in `tests/conformance.md`. */
export class Moved extends Actor<{ value: bigint }> {
  static readonly def = def;

  override initial(): { value: bigint } {
    return { value: 0n };
  }

  add(ctx: Ctx<Int64Value>, { amount }: { amount: number }): { total: number } {
    ctx.state.value += BigInt(amount);
    return { total: Number(ctx.state.value) };
  }
}
