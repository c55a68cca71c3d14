package io.callboard.sdk;

import static io.callboard.sdk.support.FakeSession.run;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.internal.Environment;
import io.callboard.sdk.internal.IoLoop;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeSession;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeoutException;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests the operational behavior of a host: health, reconnects, logging and environment variables. */
@Timeout(180)
class OperationTest {
  private static final JsonActor<Void> NOISY =
      JsonActor.define("Noisy", Void.class)
          .action(
              Action.json("fail", Void.class, Void.class),
              (context, none) -> {
                String text = context.self().key();
                context.log().log(System.Logger.Level.WARNING, "got {0}", text);
                RuntimeException error = new IllegalStateException(text, new ArithmeticException(text));
                error.addSuppressed(new ArithmeticException(text));
                throw error;
              })
          .build();

  private static Host host(FakeNode node) {
    return node.hostBuilder().drainTimeout(Duration.ofMillis(1)).actor(NOISY).start();
  }

  @Test
  void theHealthOfAHostFollowsItsSession() throws Exception {
    try (FakeNode node = new FakeNode()) {
      Host host = host(node);
      assertFalse(host.health().connected());
      FakeSession session = node.session();
      assertEquals(new HostHealth(true, List.of(node.address()), Optional.empty()), host.awaitReady(FakeNode.TIMEOUT).health());
      session.close(Status.UNAVAILABLE.withDescription("gone fishing"));
      // The fake node does not respond to the next session until the test accepts it.
      while (host.health().connected()) {
        Thread.onSpinWait();
      }
      String reason = host.health().reason().orElseThrow();
      assertTrue(reason.startsWith("no session with " + node.address()) && reason.contains("gone fishing"), reason);
      assertThrows(TimeoutException.class, () -> host.awaitReady(Duration.ofMillis(1)));
      node.session();
      assertTrue(host.awaitReady(FakeNode.TIMEOUT).health().connected());
      host.close();
      assertEquals(Optional.of("the host is shutting down"), host.health().reason());
    }
  }

  @Test
  void onlyANodeThatRejectsCallsCausesALongBackoff() {
    assertTrue(IntStream.range(1, 200).allMatch(failures -> IoLoop.backoffMs(failures, false) < 500));
    assertTrue(IntStream.range(1, 200).anyMatch(failures -> IoLoop.backoffMs(failures, true) > 500));
  }

  @Test
  void aCallerCannotForgeALogLine() throws Exception {
    List<String> records = new CopyOnWriteArrayList<>();
    List<Logger> loggers = List.of(Logger.getLogger("io.callboard.host"), Logger.getLogger("io.callboard.actor"));
    loggers.forEach(logger -> logger.setFilter(record -> !records.add(new SimpleFormatter().format(record))));
    try (FakeNode node = new FakeNode();
        Host host = host(node)) {
      FakeSession session = node.session();
      session.send(run("Noisy", "a\nFORGED\r\033[2J\233" + (char) 0x2028, 1, "fail", "null"));
      session.result();
    } finally {
      loggers.forEach(logger -> logger.setFilter(null));
    }
    String log = String.join("", records.stream().filter(record -> record.contains("FORGED")).toList());
    assertTrue(log.contains("got a\\nFORGED") && log.contains("Caused by: java.lang.ArithmeticException: a\\nFORGED"), log);
    assertFalse(log.contains("\nFORGED") || log.chars().anyMatch(one -> one == 0x1b || one == 0x9b || one == 0x2028), log);
  }

  @Test
  void anEnvironmentVariableIsStrippedOfQuotesAndPadding() {
    for (String form : List.of("%s\r", "\"%s\"\r\n", " '%s' ", "\" %s \"", "\uFEFF%s", "\uFEFF \"\uFEFF%s\"")) {
      assertEquals("node:1", Environment.variable("CALLBOARD_SERVER", name -> form.formatted("node:1")));
      assertEquals(null, Environment.variable("CALLBOARD_CA", name -> form.formatted("")));
    }
  }
}
