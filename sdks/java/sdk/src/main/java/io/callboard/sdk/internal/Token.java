package io.callboard.sdk.internal;

import io.grpc.CallCredentials;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.Callable;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;

/** Adds the bearer token to every RPC. The token never appears in this class's errors or {@code toString()}. */
public final class Token extends CallCredentials {
  /** The maximum number of RPCs that may wait for the token function. */
  private static final int WAITING_MAX = 65_536;
  private static final long THREAD_IDLE_S = 10;
  private static final Metadata.Key<String> HEADER =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
  private static final Pattern BEARER = Pattern.compile("(?i)bearer(\\s+|$)");

  /** The value of the authorization header; null if the token comes from a function. */
  private final String header;
  private final Callable<String> function;
  private final Executor executor;

  private Token(String header, Callable<String> function, Executor executor) {
    this.header = header;
    this.function = function;
    this.executor = executor;
  }

  /**
   * Creates a fixed token.
   *
   * @param name the option or variable that provided the token, for error messages
   * @param text the token, optionally with whitespace or a "Bearer" prefix
   * @return the token
   * @throws IllegalArgumentException if the token is empty or not valid in a header
   */
  public static Token of(String name, String text) {
    return new Token(header(name, text), null, null);
  }

  /**
   * Creates a token that a function provides.
   *
   * @param function returns the current token; called for each RPC, by one thread at a time
   * @return the token
   */
  public static Token of(Callable<String> function) {
    ClassLoader loader = Thread.currentThread().getContextClassLoader();
    ThreadPoolExecutor executor =
        new ThreadPoolExecutor(
            1,
            1,
            THREAD_IDLE_S,
            TimeUnit.SECONDS,
            new LinkedBlockingQueue<>(WAITING_MAX),
            task -> {
              Thread thread = new Thread(task, "callboard-token");
              thread.setDaemon(true);
              thread.setContextClassLoader(loader);
              return thread;
            });
    // The idle thread exits by itself, so the executor needs no shutdown.
    executor.allowCoreThreadTimeOut(true);
    return new Token(null, function, executor);
  }

  @Override
  public void applyRequestMetadata(RequestInfo request, Executor ofTheCall, MetadataApplier applier) {
    if (header != null) {
      apply(header, applier);
      return;
    }
    try {
      // Call the token function on a separate thread. The executor that gRPC provides is the event
      // loop, which must not run user code.
      executor.execute(() -> fetchToken(applier));
    } catch (RejectedExecutionException e) {
      applier.fail(
          Status.RESOURCE_EXHAUSTED.withDescription(WAITING_MAX + " calls are already waiting for the token function"));
    }
  }

  private void fetchToken(MetadataApplier applier) {
    String text;
    try {
      text = function.call();
    } catch (Exception | LinkageError | AssertionError e) {
      // Fail with UNAVAILABLE so that the call is retried. The token provider may be down only
      // briefly.
      applier.fail(Status.UNAVAILABLE.withDescription("the token function failed: " + e));
      return;
    }
    try {
      apply(header("the token function", text == null ? "" : text), applier);
    } catch (IllegalArgumentException e) {
      applier.fail(Status.UNAUTHENTICATED.withDescription(e.getMessage()));
    }
  }

  private static void apply(String header, MetadataApplier applier) {
    Metadata headers = new Metadata();
    headers.put(HEADER, header);
    applier.apply(headers);
  }

  private static String header(String name, String text) {
    String token = BEARER.matcher(text.strip()).replaceFirst("");
    if (token.isEmpty()) {
      throw new IllegalArgumentException(name + " provided an invalid token: the text is empty");
    }
    for (int i = 0; i < token.length(); i++) {
      if (token.charAt(i) < ' ' || token.charAt(i) > '~') {
        throw new IllegalArgumentException(
            name + " provided an invalid token: character " + (i + 1) + " of " + token.length()
                + " is a control character or not ASCII");
      }
    }
    return "Bearer " + token;
  }

  @Override
  public String toString() {
    return "a token";
  }
}
