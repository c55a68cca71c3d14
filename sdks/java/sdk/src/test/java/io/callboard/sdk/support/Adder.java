package io.callboard.sdk.support;

import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.StreamReply;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.JsonActor;

/** The actor type T, which adds up amounts, for tests with a {@link FakeNode}. */
public final class Adder {
  /** The state, and the reply of ADD. */
  public record Total(long total) {}

  /** The argument of ADD. */
  public record Add(long amount) {}

  public static final Action<Add, Total> ADD = Action.json("add", Add.class, Total.class);
  public static final ActorId U1 = ActorId.of("T", "u1");

  private Adder() {}

  /** Returns a builder for the actor type, which a test may extend. */
  public static JsonActor.Builder<Total> define() {
    return JsonActor.define("T", Total.class)
        .initial(() -> new Total(0))
        .action(ADD, (context, add) -> context.reply(context.update(state -> new Total(state.total() + add.amount()))));
  }

  /** Returns a node's reply to a call of ADD. */
  public static StreamReply.Builder total(long total) {
    return StreamReply.newBuilder().setResponse(InvokeResponse.newBuilder().setPayload(FakeSession.json("{\"total\":" + total + "}")));
  }
}
