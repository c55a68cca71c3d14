/** Reads a streaming action in a test. The action is never more than one message ahead of the test. */
import { EventEmitter, on } from "node:events";
import { setImmediate } from "node:timers/promises";

import { onAbort } from "../abort.js";
import { cancelledByCaller } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { reportReplyMetadata } from "../invoker.js";
import type { Execution } from "../turn/execution.js";
import type { MessageOut } from "../turn/stream.js";
import { costOf } from "../turn/stream.js";
import type { KitCall, KitNode } from "./node.js";

/** Yields the messages of a call. */
export async function* readInKit(node: KitNode, call: KitCall): AsyncGenerator<Payload | undefined, void, undefined> {
  const { options } = call;
  if (options.signal?.aborted === true) {
    throw cancelledByCaller(options.signal);
  }
  const left = new AbortController();
  const leaveSignal = onAbort(options.signal, () => left.abort());
  const events = new EventEmitter();
  const messages = on(events, "message", { close: ["end"] }) as AsyncIterable<[Execution, MessageOut]>;
  const ended = node.call({
    ...call,
    options: { ...options, signal: left.signal },
    reader: (turn, message) => void events.emit("message", turn, message),
  });
  const completion = ended.catch(() => undefined).then(() => events.emit("end"));
  try {
    for await (const [turn, { payload, replyMetadata }] of messages) {
      reportReplyMetadata(options, replyMetadata);
      yield payload;
      turn.stream?.grant(costOf(payload));
    }
    const { reply, replyMetadata } = await ended;
    reportReplyMetadata(options, replyMetadata);
    if (reply !== undefined) {
      yield reply;
    }
  } finally {
    leaveSignal();
    left.abort();
    // Let the action clean up before the test continues, but do not block if the action is waiting for the test.
    await Promise.race([completion, setImmediate()]);
  }
}
