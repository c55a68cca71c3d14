package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Tests how a program with a host shuts down. */
class SignalTest {
  /** The program under test. Its host connects to a node that never responds. */
  static final class Program {
    private static final Action<Void, Void> NOP = Action.json("nop", Void.class, Void.class);

    public static void main(String[] arguments) throws IOException, InterruptedException {
      ServerSocket node = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
      var actor = JsonActor.define("T", Void.class).action(NOP, (context, none) -> context.reply((Void) null)).build();
      Host host = Host.builder().actor(actor).server("127.0.0.1:" + node.getLocalPort()).start();
      if (List.of(arguments).contains("forgets")) {
        return;
      }
      if (List.of(arguments).contains("goes on")) {
        host.close();
        host.awaitShutdown();
        System.out.println("going on");
        Thread.sleep(Long.MAX_VALUE);
      }
      if (List.of(arguments).contains("web")) {
        Client.builder().server("127.0.0.1:" + node.getLocalPort()).build();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> lastRequest(host)));
      }
      Thread main = Thread.currentThread();
      Thread watcher =
          new Thread(
              () -> {
                while (main.getState() != Thread.State.WAITING) {
                  Thread.onSpinWait();
                }
                System.out.println("waiting");
              });
      watcher.start();
      host.awaitShutdown();
      watcher.join();
      // If the process exited as soon as the host stopped, it would do so during this sleep.
      Thread.sleep(300);
      System.out.println("finished");
      node.close();
    }

    /** Simulates a web server that finishes a request once the test closes standard input. */
    private static void lastRequest(Host host) {
      try {
        System.out.println("stopping");
        System.in.read();
        System.out.println(host.health().reason().orElseThrow().contains("shutting down") ? "no host" : "answered");
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
    }
  }

  private static ProcessBuilder program(String... arguments) {
    List<String> command = new ArrayList<>();
    command.add(ProcessHandle.current().info().command().orElseThrow());
    // Disable perf data. The JVM prints a warning to standard output if its perf data file is
    // locked, which happens in containers that share /tmp.
    command.addAll(List.of("-XX:-UsePerfData", "-XX:TieredStopAtLevel=1"));
    command.addAll(List.of("-cp", System.getProperty("java.class.path"), Program.class.getName()));
    command.addAll(List.of(arguments));
    return new ProcessBuilder(command);
  }

  @Test
  void aMainThatDoesNotAwaitItsHostGetsAWarning() throws IOException, InterruptedException {
    Process program = program("forgets").redirectErrorStream(true).start();
    String output = new String(program.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    assertTrue(output.contains("call awaitShutdown() at the end of main"), output);
    assertEquals(0, program.waitFor());
  }

  @Test
  void aMainThatOutlivesItsHostDoesNotDelayExit() throws IOException, InterruptedException {
    Process program = program("goes on").redirectErrorStream(true).start();
    try (var output = program.inputReader(StandardCharsets.UTF_8)) {
      assertTrue(output.lines().anyMatch("going on"::equals));
      program.toHandle().destroy();
      assertEquals(List.of(), output.lines().filter(line -> line.contains("is still running")).toList());
      assertEquals(0, program.waitFor());
    } finally {
      program.destroyForcibly();
    }
  }

  @Test
  void aHostDrainsAfterTheShutdownHookOfAWebServer() throws IOException, InterruptedException {
    Process program = program("web").redirectError(ProcessBuilder.Redirect.INHERIT).start();
    try (var output = program.inputReader(StandardCharsets.UTF_8)) {
      assertEquals("waiting", output.readLine());
      program.toHandle().destroy();
      assertEquals("stopping", output.readLine());
      program.getOutputStream().close();
      assertEquals(List.of("answered", "finished"), output.lines().toList());
      assertEquals(0, program.waitFor());
    } finally {
      program.destroyForcibly();
    }
  }

  @Test
  void cleanupInMainFinishesBeforeTheProcessExits() throws IOException, InterruptedException {
    Process program = program().redirectError(ProcessBuilder.Redirect.INHERIT).start();
    try (var output = program.inputReader(StandardCharsets.UTF_8)) {
      assertEquals("waiting", output.readLine());
      // Unlike Process.destroy(), this leaves the output stream open.
      program.toHandle().destroy();
      assertEquals(List.of("finished"), output.lines().toList());
      assertEquals(0, program.waitFor());
    } finally {
      program.destroyForcibly();
    }
  }
}
