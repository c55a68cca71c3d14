package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.HostLog;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Tests the init action, which runs automatically because of its name. */
class InitActionTest {
  private static <I> JsonActor.Builder<String> actor(String type, String action, Class<I> argument) {
    return JsonActor.define(type, String.class)
        .initial(() -> "")
        .action(Action.json(action, argument, Void.class), (context, given) -> context.reply((Void) null));
  }

  @Test
  void suspiciousInitActionsAreLogged() {
    HostLog log = new HostLog();
    try (log; FakeNode node = new FakeNode()) {
      node.hostBuilder()
          .actor(actor("Hall", "setup", Void.class).build())
          .actor(actor("House", "init", Void.class).build())
          .actor(actor("Show", "init", String.class).build())
          .start()
          .close();
    }
    List<String> told = log.lines().stream().filter(line -> line.contains("runs automatically")).sorted().toList();
    assertEquals(2, told.size(), log.lines().toString());
    assertTrue(told.get(0).startsWith("actor type Hall: the action setup"), told.get(0));
    assertTrue(told.get(1).contains("with a null argument"), told.get(1));
  }
}
