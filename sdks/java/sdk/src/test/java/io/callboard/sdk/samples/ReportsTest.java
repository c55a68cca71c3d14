package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.samples.Reports.Range;
import io.callboard.sdk.samples.Reports.State;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

class ReportsTest {
  @Test
  void aStateOfTheFirstVersionIsRead() {
    TestKit<State> kit = TestKit.of(Reports.REPORTS, "r1");
    kit.withStored("{\"name\": \"Ada\", \"lines\": []}", 0);
    assertEquals(2, kit.call(Reports.WRITE, new Range(LocalDate.of(2026, 12, 18), 2)));
    assertEquals("Ada", kit.state().owner());
  }

  @Test
  void mailIsRetriedUntilTheServerIsBack() {
    List<String> tries = new ArrayList<>();
    Reports.mailbox = address -> tries.size() == 3 || !tries.add(address);
    Action<Void, Void> send = Action.json("send", Void.class, Void.class);
    JsonActor<Void> clerk =
        JsonActor.define("Clerk", Void.class)
            .action(
                send,
                (context, none) -> {
                  context.tell(ActorId.of("Reports", "r1").action(Reports.MAIL).with("ada@example.com"));
                  return context.reply((Void) null);
                })
            .build();
    TestKit<Void> kit = TestKit.of(clerk, "c1");
    kit.add(Reports.REPORTS, "r1");
    kit.call(send, null);
    kit.clock().advance(Duration.ofMinutes(14));
    assertEquals(1, kit.undelivered().size());
    kit.clock().advance(Duration.ofMinutes(1));
    assertEquals(3, tries.size());
    assertEquals(List.of(), kit.undelivered());
  }
}
