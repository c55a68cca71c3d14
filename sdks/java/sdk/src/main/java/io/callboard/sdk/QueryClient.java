package io.callboard.sdk;

import io.callboard.gateway.v1.InvokeMode;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.sdk.internal.CallFuture;
import io.callboard.sdk.internal.ClientCore;
import io.callboard.sdk.internal.LiveSource;
import io.callboard.sdk.internal.Replies;
import io.callboard.sdk.internal.TypedStream;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** Sends the queries and log reads of a {@link Client}. */
record QueryClient(ClientCore core, String system, Duration timeout) {
  <I, O> O call(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    InvokeResponse reply = ClientCore.await(send(target, query, argument, options), target + " " + query.name());
    return Replies.decode(target, query, reply.getPayload());
  }

  <I, O> CompletableFuture<O> callAsync(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return new CallFuture<>(send(target, query, argument, options), reply -> Replies.decode(target, query, reply.getPayload()));
  }

  <I, O> ActionStream<O> stream(ActorId target, Action<I, O> query, Supplier<I> argument, CallOptions options) {
    String name = target + " " + query.name();
    Supplier<TypedStream.Source> subscribe =
        () -> core.watch(request(target, query, argument.get(), options), name, timeoutMs(options), options.retry());
    return new TypedStream<>(options.retry() ? new LiveSource(subscribe) : subscribe.get(), target, query, options);
  }

  private <I> CompletableFuture<InvokeResponse> send(ActorId target, Action<I, ?> query, I argument, CallOptions options) {
    try {
      return core.read(request(target, query, argument, options), target + " " + query.name(), timeoutMs(options), options.retry());
    } catch (CallException tooLarge) {
      return CompletableFuture.failedFuture(tooLarge);
    }
  }

  private <I> InvokeRequest request(ActorId target, Action<I, ?> query, I argument, CallOptions options) {
    options.checkNotDelayed();
    return Requests.invoke(system, target, query, argument, options, InvokeMode.INVOKE_MODE_SYNC);
  }

  private long timeoutMs(CallOptions options) {
    return Math.max(1, options.timeout().orElse(timeout).toMillis());
  }
}
