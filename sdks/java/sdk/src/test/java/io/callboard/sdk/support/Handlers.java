package io.callboard.sdk.support;

import io.callboard.sdk.Context;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Reply;

/** Creates the handlers of test actors. */
public final class Handlers {
  /** The code of an action that returns no value. */
  public interface Body<S, I> {
    void run(Context<S> context, I argument) throws Exception;
  }

  private Handlers() {}

  /** Returns a handler that runs the body and replies with no value. */
  public static <S, I> JsonActor.Handler<S, I, Void> noReply(Body<S, I> body) {
    return (context, argument) -> {
      body.run(context, argument);
      return Reply.of(null);
    };
  }
}
