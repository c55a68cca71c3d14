package io.callboard.sdk;

import io.callboard.sdk.internal.Access;
import io.callboard.sdk.internal.ServiceCalls;
import io.callboard.sdk.internal.Telemetry;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/**
 * Calls {@code package.Service/Method} at a node, or at any other gRPC server; made by {@link
 * Client.Builder#buildServiceClient}. A call is made once, and fails with {@link CallException}; if its node cannot
 * answer, the next call goes to another one. Threads may share a client.
 */
public final class ServiceClient implements AutoCloseable {
  private final ServiceCalls calls;
  private final String system;
  private final Duration timeout;
  /** Null if requests name their actors. */
  private final String key;

  ServiceClient(Access access, String system, Duration timeout) {
    this(new ServiceCalls(access), system, timeout, null);
  }

  private ServiceClient(ServiceCalls calls, String system, Duration timeout, String key) {
    this.calls = calls;
    this.system = system;
    this.timeout = timeout;
    this.key = key;
  }

  /**
   * Names the actor, for requests that have no field for it.
   *
   * @param key the actor's key
   * @return a client on the same connections: closing either closes both
   */
  public ServiceClient withKey(String key) {
    return new ServiceClient(calls, system, timeout, Objects.requireNonNull(key, "key"));
  }

  /**
   * Calls a unary method and waits.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request its request
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the reply
   */
  public <Q, P> P call(MethodDescriptor<Q, P> method, Q request) {
    return call(method, request, CallOptions.DEFAULT);
  }

  /**
   * Calls a unary method with options and waits.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request its request
   * @param options timeout, idempotency key, and metadata, which become headers
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the reply
   */
  public <Q, P> P call(MethodDescriptor<Q, P> method, Q request, CallOptions options) {
    String name = method.getFullMethodName();
    if (!method.getType().serverSendsOneMessage()) {
      throw new IllegalArgumentException(name + " answers a stream: use stream()");
    }
    try (Stream<P> stream = calls.start(method, request, headers(options), options.timeout().orElse(timeout))) {
      List<P> replies = stream.limit(2).toList();
      if (replies.size() != 1) {
        String text = name + " is unary, but the server did not answer one message; generate from the proto that it serves";
        throw new CallException(ErrorCode.UNIMPLEMENTED, "NOT_UNARY", text, RetryAdvice.NEVER);
      }
      return replies.get(0);
    }
  }

  /**
   * Calls a method that answers a stream, without a timeout.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request its request
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the replies as they come; closing it cancels the call
   */
  public <Q, P> Stream<P> stream(MethodDescriptor<Q, P> method, Q request) {
    return stream(method, request, CallOptions.DEFAULT);
  }

  /**
   * Calls a method that answers a stream, with options.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request its request
   * @param options timeout, idempotency key, and metadata, which become headers
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the replies as they come; closing it cancels the call
   */
  public <Q, P> Stream<P> stream(MethodDescriptor<Q, P> method, Q request, CallOptions options) {
    return calls.start(method, request, headers(options), options.timeout().orElse(null));
  }

  /** Closes the connections, which ends the calls on them. */
  @Override
  public void close() {
    calls.close();
  }

  private Metadata headers(CallOptions options) {
    options.checkNow();
    Metadata headers = new Metadata();
    set(headers, "callboard-system", percentEncoded(system));
    Telemetry.withCurrent(options.metadata()).forEach((name, value) -> set(headers, name, value));
    options.idempotencyKey().ifPresent(id -> set(headers, "idempotency-key", id));
    if (key != null) {
      set(headers, "callboard-actor-key", percentEncoded(key));
    }
    return headers;
  }

  private static void set(Metadata headers, String name, String value) {
    // gRPC would send question marks, or nothing.
    if (value.chars().anyMatch(c -> c < ' ' || c > '~')) {
      throw new IllegalArgumentException("the header " + name + " can hold printable ASCII only");
    }
    Metadata.Key<String> header = Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER);
    headers.discardAll(header);
    headers.put(header, value);
  }

  private static String percentEncoded(String text) {
    StringBuilder encoded = new StringBuilder();
    for (byte b : text.getBytes(StandardCharsets.UTF_8)) {
      encoded.append(b > ' ' && b <= '~' && b != '%' ? Character.toString(b) : String.format("%%%02X", b));
    }
    return encoded.toString();
  }
}
