package io.callboard.sdk.support;

import io.grpc.Metadata;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerInterceptor;
import io.grpc.Status;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;

/** A fake authentication layer. It records the token of every request, and rejects configured tokens. */
public final class FakeAuthenticator implements ServerInterceptor {
  private static final Metadata.Key<String> TOKEN = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final BlockingQueue<String> said = new LinkedBlockingQueue<>();
  private final Map<String, Status> refused = new ConcurrentHashMap<>();

  /** Rejects requests with this authorization header from now on. */
  public FakeAuthenticator refuse(String authorization, Status status) {
    refused.put(authorization, status);
    return this;
  }

  /** Accepts this authorization header again. */
  public void admit(String authorization) {
    refused.remove(authorization);
  }

  /** Returns the method and token of the next request. */
  public String next() throws InterruptedException {
    return FakeNode.takeOrFail(said, "an authentication attempt");
  }

  /** Returns the number of recorded requests that {@link #next} has not returned yet. */
  public int waiting() {
    return said.size();
  }

  @Override
  public <Q, P> ServerCall.Listener<Q> interceptCall(
      ServerCall<Q, P> call, Metadata headers, ServerCallHandler<Q, P> next) {
    String token = String.valueOf(headers.get(TOKEN));
    said.add(call.getMethodDescriptor().getBareMethodName() + " " + token);
    Status status = refused.get(token);
    if (status != null) {
      call.close(status, new Metadata());
      return new ServerCall.Listener<>() {};
    }
    return next.startCall(call, headers);
  }
}
