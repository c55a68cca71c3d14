package io.callboard.sdk.internal;

import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.sdk.CallException;
import io.callboard.type.v1.ActorId;
import java.util.function.BiConsumer;

/** A stream that the {@link CallRouter} can choose. Confined to the event loop. */
sealed interface RoutedStream permits PrimaryStream, DirectStream {
  /** Adds the call to the next batch. Returns a callback that cancels it. */
  Runnable send(InvokeRequest request, BiConsumer<InvokeResponse, CallException> done);

  boolean takesCalls();

  /**
   * Returns whether an actor's calls in flight on this stream keep its later calls off other streams. Types without
   * routes follow a failover at once. Otherwise one long job would delay all calls to its pool.
   */
  boolean binds(ActorId actor);
}
