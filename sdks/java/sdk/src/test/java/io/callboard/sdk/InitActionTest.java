package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.FakeNode;
import java.text.MessageFormat;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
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
    List<String> lines = new CopyOnWriteArrayList<>();
    Handler reader =
        new Handler() {
          @Override
          public void publish(LogRecord record) {
            lines.add(MessageFormat.format(record.getMessage(), record.getParameters()));
          }

          @Override
          public void flush() {}

          @Override
          public void close() {}
        };
    Logger log = Logger.getLogger("io.callboard.host");
    log.addHandler(reader);
    try (FakeNode node = new FakeNode()) {
      Host.builder()
          .server(node.address())
          .drainOnSignal(false)
          .actor(actor("Hall", "setup", Void.class).build())
          .actor(actor("House", "init", Void.class).build())
          .actor(actor("Show", "init", String.class).build())
          .start()
          .close();
    } finally {
      log.removeHandler(reader);
    }
    List<String> told = lines.stream().filter(line -> line.contains("runs automatically")).sorted().toList();
    assertEquals(2, told.size(), lines.toString());
    assertTrue(told.get(0).startsWith("actor type Hall: the action setup"), told.get(0));
    assertTrue(told.get(1).contains("with a null argument"), told.get(1));
  }
}
