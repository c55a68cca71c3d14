package io.callboard.sdk.support;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.callboard.sdk.Client;
import io.callboard.sdk.Host;
import java.io.IOException;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** A real node with a host and a client. Unlike TestNode, it can restart, has the CLI, and its client routes calls. */
public final class RealNode implements AutoCloseable {
  /** The test timeout in seconds. It is many times what any operation takes on a busy machine. */
  public static final int TIMEOUT_S = 120;

  private static final int POLL_MS = 20;
  private static final Path ROOT = Path.of("../../..").toAbsolutePath().normalize();
  private static String binary = System.getenv("CALLBOARD");

  public final String server;
  public final Client client;
  private final Host host;
  private final String storage;
  private Process node;

  /** Starts a node, and a host for these actors. */
  public RealNode(Host.Builder actors) throws Exception {
    this(actors, "--ephemeral");
  }

  /** Starts a node that keeps its data across {@link #restart}. */
  public RealNode(Host.Builder actors, Path data) throws Exception {
    this(actors, "--data=" + data);
  }

  private RealNode(Host.Builder actors, String storage) throws Exception {
    this.storage = storage;
    node = callboard("dev", storage, "--port", "0", "--admin-port", "0").start();
    try {
      var started = new ObjectMapper().readTree(node.inputReader().readLine());
      server = started.get("address").asText();
      host = actors.server(server).version("v7").drainOnSignal(false).start().awaitReady(Duration.ofSeconds(TIMEOUT_S));
    } catch (Exception e) {
      node.destroy();
      throw e;
    }
    client = Client.builder().server(server).timeout(Duration.ofSeconds(TIMEOUT_S)).build();
  }

  /** Stops the node gracefully or kills it, and starts it at the same address. */
  public void restart(boolean kill) throws Exception {
    if (kill) {
      node.destroyForcibly();
    } else {
      node.destroy();
    }
    node.waitFor();
    node = callboard("dev", storage, "--port", server.substring(server.lastIndexOf(':') + 1), "--admin-port", "0").start();
    if (node.inputReader().readLine() == null) {
      throw new IOException("the node did not start again");
    }
  }

  /** Returns a process builder for the CLI. Builds the binary first if CALLBOARD is not set. */
  public static synchronized ProcessBuilder callboard(String... arguments) throws IOException, InterruptedException {
    if (binary == null) {
      var cargo = new ProcessBuilder("cargo", "build", "--quiet", "--locked", "--bin", "callboard");
      if (cargo.directory(ROOT.toFile()).redirectError(Redirect.INHERIT).start().waitFor() != 0) {
        throw new IOException("callboard could not be built; set CALLBOARD to the path of an existing binary");
      }
      binary = ROOT.resolve(System.getenv().getOrDefault("CARGO_TARGET_DIR", "target")).resolve("debug/callboard").toString();
    }
    List<String> command = new ArrayList<>(List.of(binary, "-q", "-o", "jsonl"));
    command.addAll(List.of(arguments));
    ProcessBuilder process = new ProcessBuilder(command).redirectError(Redirect.INHERIT);
    process.environment().remove("OTEL_EXPORTER_OTLP_ENDPOINT");
    return process;
  }

  /** Polls until the result matches. A node updates its statistics concurrently with the reply, so they may lag. */
  public static <T> T until(Supplier<T> ask, Predicate<T> wanted) throws InterruptedException {
    for (T answer = ask.get(); ; answer = ask.get()) {
      if (wanted.test(answer)) {
        return answer;
      }
      Thread.sleep(POLL_MS);
    }
  }

  @Override
  public void close() {
    client.close();
    host.close();
    node.destroy();
    node.onExit().join();
  }
}
