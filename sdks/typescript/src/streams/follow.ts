/** Follows and stops streams from a client. */
import { jsonAction } from "../definition.js";
import type { CallOptions, Invoker } from "../invoker.js";
import { ActorRef } from "../invoker.js";
import type { ReadOptions } from "../queries/query.js";
import { jsonQuery } from "../queries/query.js";
import type { StreamType } from "./definition.js";
import { streamAddress } from "./definition.js";
import type { StreamPage, StreamState } from "./pages.js";
import { StreamAccumulator } from "./pages.js";

/** Options for following a stream. `timeout` applies only to the first page. */
export interface FollowStreamOptions extends ReadOptions {
  /** Starts after this position. The states then have only the later values. */
  readonly after?: number;
}

/** As a query, the call has no deadline, and is repeated after a lost connection. */
const READ = jsonQuery("read");
const STOP = { ...jsonAction("stop"), unordered: true };

/** Yields the stream's state after each page, until a state is `done`. */
export async function* followStream<Value>(
  invoker: Invoker,
  type: StreamType<Value>,
  key: string,
  { after = 0, ...call }: FollowStreamOptions,
): AsyncGenerator<StreamState<Value>, void, undefined> {
  const accumulator = new StreamAccumulator<Value>();
  // The client encodes the argument again for each subscription, so it resumes from the last position.
  const argument = { after };
  for await (const page of new ActorRef(invoker, streamAddress(type, key, invoker.system)).$stream(READ, argument, call)) {
    const state = accumulator.apply(page as StreamPage<Value>);
    argument.after = state.position;
    yield state;
    if (state.done) {
      return;
    }
  }
}

export async function stopStream(invoker: Invoker, type: StreamType, key: string, options: CallOptions): Promise<void> {
  await invoker.invoke(streamAddress(type, key, invoker.system), STOP, undefined, options);
}
