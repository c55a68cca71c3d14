/**
 * A read-only action can return its state, and cannot change it.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";

import type { Ctx, DeepReadonly, ReadCtx } from "@callboard/sdk";

import type { Everything, EverythingSchema, PartSchema } from "./gen/acme/v1/matrix_pb.js";

export const whole = (ctx: ReadCtx<Everything>): MessageInitShape<typeof EverythingSchema> => ctx.state;

export const ofJson = (ctx: ReadCtx<{ ids: bigint[] }>): MessageInitShape<typeof EverythingSchema> => ({ many: ctx.state.ids });

export async function* parts(ctx: ReadCtx<Everything>): AsyncIterable<MessageInitShape<typeof PartSchema>> {
  yield* Object.values(ctx.state.parts);
}

export const shared = (ctx: Ctx<Everything>): [ReadCtx<Everything>, DeepReadonly<Everything>] => [ctx, ctx.state];

export function changes({ state }: ReadCtx<Everything>): bigint[] {
  // @ts-expect-error a list is read-only
  state.many.push(1n);
  // @ts-expect-error sort modifies the array
  state.many.sort();
  // @ts-expect-error the elements are read-only
  state.many[0] = 1n;
  // @ts-expect-error the length is read-only
  state.many.length = 0;
  return [...state.many].sort();
}
