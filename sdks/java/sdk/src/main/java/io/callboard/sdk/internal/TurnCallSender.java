package io.callboard.sdk.internal;

import io.callboard.sdk.ActorId;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** Sends the calls that a turn makes: through the session in a host, or to stubs and actors in a test kit. */
@FunctionalInterface
public interface TurnCallSender {
  /**
   * A call that a turn makes.
   *
   * @param index the call's number within the turn, from 0
   * @param target the actor to call, including its system
   * @param action the name of the action
   * @param argument the encoded argument
   * @param timeout the timeout; zero to wait as long as the turn may take
   * @param metadata key-value pairs that are sent with the call
   * @param requestId an explicit request id; empty to derive it from the turn's request id
   */
  record TurnCallOut(
      int index,
      ActorId target,
      String action,
      Payload argument,
      Duration timeout,
      Map<String, String> metadata,
      String requestId) {}

  /**
   * Makes a call. The future may complete on any thread, so user callbacks must not be attached to it directly.
   *
   * @param call the call
   * @return a future that completes with the encoded reply, or fails with a CallException or CancellationException
   */
  CompletableFuture<Payload> call(TurnCallOut call);
}
