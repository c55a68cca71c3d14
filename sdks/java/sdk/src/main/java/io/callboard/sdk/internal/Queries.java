package io.callboard.sdk.internal;

import io.grpc.MethodDescriptor;

/** Sends idempotent requests to a node and waits for the responses. */
@FunctionalInterface
public interface Queries {
  /**
   * Sends a request with the client's timeout.
   *
   * @param method the method
   * @param request the request
   * @param <Q> the request's type
   * @param <P> the response's type
   * @return the response
   * @throws io.callboard.sdk.CallException if the request fails
   */
  <Q, P> P ask(MethodDescriptor<Q, P> method, Q request);
}
