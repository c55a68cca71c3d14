package io.callboard.sdk.testkit;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.Environment;
import io.callboard.sdk.internal.json.ExactJson;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Runs {@code callboard dev} as a child process with a test clock. */
final class NodeProcess implements AutoCloseable {
  private static final int START_SECONDS = 60;
  private static final int STOP_SECONDS = 10;
  private static final int ADVANCE_MILLIS = 300_000;

  private final Process process;
  private final JsonNode ready;

  /** Starts the program in the variable CALLBOARD, or else {@code callboard} on the PATH. */
  NodeProcess(boolean alwaysReplay) {
    String program = Objects.requireNonNullElse(Environment.variable("CALLBOARD", System::getenv), "callboard");
    // The node stops when cat exits, and cat exits when its input closes. The node thus cannot outlive the tests.
    ProcessBuilder builder =
        new ProcessBuilder(program, "dev", "--ephemeral", "--port=0", "--admin-port=0", "-o", "jsonl", "-q", "--", "cat");
    builder.environment().keySet().removeIf(name -> name.startsWith("CALLBOARD_"));
    if (alwaysReplay) {
      builder.environment().put("CALLBOARD__WORKFLOWS__ALWAYS_REPLAY", "true");
    }
    try {
      process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    } catch (IOException e) {
      throw new UncheckedIOException(
          "cannot start a node with \"" + program + "\"; put callboard on the PATH, or set CALLBOARD to its path", e);
    }
    CompletableFuture<Void> timeout =
        CompletableFuture.runAsync(process::destroyForcibly, CompletableFuture.delayedExecutor(START_SECONDS, TimeUnit.SECONDS));
    try {
      BufferedReader output = process.inputReader(StandardCharsets.UTF_8);
      String line = output.readLine();
      if (line == null) {
        throw new IOException("it exited with code " + process.onExit().join().exitValue());
      }
      ready = ExactJson.MAPPER.readTree(line);
    } catch (IOException e) {
      process.destroyForcibly();
      throw new UncheckedIOException("cannot start a node with \"" + program + "\": " + e.getMessage(), e);
    } finally {
      timeout.cancel(false);
    }
  }

  /** Returns the host:port for clients and hosts. */
  String address() {
    return ready.get("address").asText();
  }

  void advance(Duration duration) {
    URI uri = URI.create("http://" + ready.get("adminAddress").asText() + "/clock/advance");
    try {
      HttpURLConnection connection = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
      byte[] request = ("{\"ms\": " + duration.toMillis() + "}").getBytes(StandardCharsets.UTF_8);
      connection.setReadTimeout(ADVANCE_MILLIS);
      connection.setRequestProperty("Content-Type", "application/json");
      // Without a fixed length, the JDK may send the request twice.
      connection.setFixedLengthStreamingMode(request.length);
      connection.setDoOutput(true);
      try (OutputStream body = connection.getOutputStream()) {
        body.write(request);
      }
      boolean isAdvanced = connection.getResponseCode() == HttpURLConnection.HTTP_OK;
      try (InputStream body = isAdvanced ? connection.getInputStream() : connection.getErrorStream()) {
        JsonNode response = ExactJson.MAPPER.readTree(body);
        if (!isAdvanced) {
          throw new IllegalStateException("cannot advance the clock: " + response.path("message").asText());
        }
      }
    } catch (IOException e) {
      throw new UncheckedIOException("cannot advance the clock", e);
    }
  }

  @Override
  public void close() {
    try {
      process.getOutputStream().close();
    } catch (IOException e) {
      process.destroy();
    }
    process.onExit().completeOnTimeout(process, STOP_SECONDS, TimeUnit.SECONDS).join().destroyForcibly();
  }
}
