package io.callboard.sdk.internal;

import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.Codec;
import io.callboard.sdk.Context;
import io.callboard.sdk.Reply;
import io.callboard.sdk.StreamingHandler;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;

/**
 * Adapts a streaming handler to an ordinary handler that returns no value.
 *
 * @param output the codec for the messages
 * @param handler the user's code
 * @param <A> the class of the actor object
 * @param <S> the type of the state
 * @param <I> the type of the argument
 * @param <O> the type of the messages
 */
public record StreamingAdapter<A, S, I, O>(Codec<O> output, StreamingHandler.Of<A, ? super Context<S>, I, O> handler)
    implements ActorDefinition.Handler<A, S, I, O> {
  @Override
  public Reply<O> handle(A actor, Context<S> context, I argument) throws Exception {
    handler.handle(actor, context, argument, message -> emit(((TurnContext<S>) context).openInput(), message));
    // If the action swallowed its CancellationException, the stream is incomplete and the turn must not commit.
    context.cancellation().throwIfCancelled();
    return Reply.of(null);
  }

  private void emit(TurnInput input, O message) {
    input.token().throwIfCancelled();
    if (input.turn().getWindowBytes() == 0) {
      return;
    }
    Payload payload = message == null ? Payload.getDefaultInstance() : InvalidValueException.encode(output, message, "message");
    int limit = input.payloadBytesMax();
    if (limit > 0 && payload.getData().size() > limit) {
      throw ResultLimits.overLimit("PAYLOAD_TOO_LARGE", "message", payload.getData().size(), limit);
    }
    input.replies().send(payload);
  }
}
