package io.callboard.sdk;

import io.callboard.sdk.internal.ConnectionSettings;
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
 * A plain gRPC client that calls {@code package.Service/Method} on a node or any other gRPC server. Create one with
 * {@link Client.Builder#buildServiceClient}. Calls are not retried, and they fail with {@link CallException}. If a node
 * is unavailable, the next call goes to another one. The client is thread-safe.
 */
public final class ServiceClient implements AutoCloseable {
  private final ServiceCalls calls;
  private final String system;
  private final Duration timeout;
  /** The actor key to send as a header, or null if the requests contain the key. */
  private final String key;

  ServiceClient(ConnectionSettings access, String system, Duration timeout) {
    this(new ServiceCalls(access), system, timeout, null);
  }

  private ServiceClient(ServiceCalls calls, String system, Duration timeout, String key) {
    this.calls = calls;
    this.system = system;
    this.timeout = timeout;
    this.key = key;
  }

  /**
   * Returns a client that sends an actor key with each call, for requests that have no key field.
   *
   * @param key the actor's key
   * @return a client that shares this client's connections; closing either closes both
   */
  public ServiceClient withKey(String key) {
    return new ServiceClient(calls, system, timeout, Objects.requireNonNull(key, "key"));
  }

  /**
   * Calls a unary method and waits for the reply.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request the request
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the reply
   */
  public <Q, P> P call(MethodDescriptor<Q, P> method, Q request) {
    return call(method, request, CallOptions.DEFAULT);
  }

  /**
   * Calls a unary method with options and waits for the reply.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request the request
   * @param options the timeout, idempotency key and metadata. The idempotency key and the metadata are sent as headers
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the reply
   */
  public <Q, P> P call(MethodDescriptor<Q, P> method, Q request, CallOptions options) {
    String name = method.getFullMethodName();
    if (!method.getType().serverSendsOneMessage()) {
      throw new IllegalArgumentException(name + " is a streaming method: use stream()");
    }
    try (Stream<P> stream = calls.start(method, request, headers(options), options.timeout().orElse(timeout))) {
      List<P> replies = stream.limit(2).toList();
      if (replies.size() != 1) {
        String text = name + " is unary, but the server did not send exactly one message; regenerate the client from the server's proto";
        throw new CallException(ErrorCode.UNIMPLEMENTED, "NOT_UNARY", text, RetryAdvice.NEVER);
      }
      return replies.get(0);
    }
  }

  /**
   * Calls a server-streaming method, without a timeout.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request the request
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return a lazy stream of replies; closing it cancels the call
   */
  public <Q, P> Stream<P> stream(MethodDescriptor<Q, P> method, Q request) {
    return stream(method, request, CallOptions.DEFAULT);
  }

  /**
   * Calls a server-streaming method with options.
   *
   * @param method a constant of a generated {@code Methods} class
   * @param request the request
   * @param options the timeout, idempotency key and metadata. The idempotency key and the metadata are sent as headers
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return a lazy stream of replies; closing it cancels the call
   */
  public <Q, P> Stream<P> stream(MethodDescriptor<Q, P> method, Q request, CallOptions options) {
    return calls.start(method, request, headers(options), options.timeout().orElse(null));
  }

  /** Closes the connections and cancels the calls that use them. */
  @Override
  public void close() {
    calls.close();
  }

  private Metadata headers(CallOptions options) {
    options.checkNotDelayed();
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
    // Reject characters outside printable ASCII. gRPC would replace them with question marks, or
    // drop the header.
    if (value.chars().anyMatch(c -> c < ' ' || c > '~')) {
      throw new IllegalArgumentException("the header " + name + " may contain only printable ASCII characters");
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
