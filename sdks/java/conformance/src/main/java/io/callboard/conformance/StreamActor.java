package io.callboard.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.Context;
import io.callboard.sdk.Emitter;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Reply;

/** The actor type that tests streaming actions and reply metadata. */
final class StreamActor {
  private StreamActor() {}

  record State(long total) {}

  static JsonActor<State> actor() {
    return JsonActor.define("ConformanceStream", State.class)
        .initial(() -> new State(0))
        .streaming(Action.json("count", JsonNode.class, String.class), StreamActor::count)
        .action(Action.json("attach", JsonNode.class, Void.class), StreamActor::attach)
        .build();
  }

  private static void count(Context<State> context, JsonNode asked, Emitter<String> emitter) {
    try {
      System.err.println("count of " + context.self().key() + " begins");
      context.setReplyMetadata("first", "yes");
      for (long n = 1; n <= asked.path("to").asLong(); n++) {
        context.update(state -> new State(state.total() + 1));
        emitter.emit(n + "x".repeat(asked.path("pad").asInt()));
      }
      attach(context, asked);
    } finally {
      System.err.println("count of " + context.self().key() + " cleans up");
    }
  }

  private static Reply<Void> attach(Context<State> context, JsonNode asked) {
    context.setReplyMetadata("last", "yes");
    if (asked.path("fail").asBoolean()) {
      throw new ActorError(ErrorCode.FAILED_PRECONDITION, "ON_PURPOSE", "it was asked to fail");
    }
    return Reply.of(null);
  }
}
