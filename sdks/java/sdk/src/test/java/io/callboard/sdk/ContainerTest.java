package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.testkit.TestKit;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.SortedSet;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** Tests that a collection in a state either keeps its behavior across turns or is rejected. */
class ContainerTest {
  record Names(List<Map<String, Integer>> counts) {}

  record Jobs(LinkedBlockingQueue<String> waiting) {}

  record Ranked(SortedSet<Integer> scores) {
    Ranked {
      SortedSet<Integer> best = new TreeSet<>(Comparator.reverseOrder());
      best.addAll(scores);
      scores = best;
    }
  }

  private static <S> S stored(Class<S> type, S state) {
    Action<Void, Void> begin = Action.json("begin", Void.class, Void.class);
    var actor = JsonActor.define("Holder", type).initial(() -> state).action(begin, (context, none) -> context.reply((Void) null));
    TestKit<S> kit = TestKit.of(actor.build(), "h");
    kit.call(begin, null);
    return kit.state();
  }

  private static <S> void assertRefused(String said, Class<S> type, S state) {
    String message = assertThrows(CallException.class, () -> stored(type, state)).getMessage();
    assertTrue(message.contains(said), message);
  }

  @Test
  void aCollectionThatWouldLoseAPropertyIsRefused() {
    Map<String, Integer> recent =
        new LinkedHashMap<>() {
          @Override
          protected boolean removeEldestEntry(Map.Entry<String, Integer> eldest) {
            return size() > 3;
          }
        };
    assertRefused("state.counts[0]: the collection would be decoded without its removeEldestEntry", Names.class, new Names(List.of(recent)));
    assertRefused("without its comparator", Names.class, new Names(List.of(new TreeMap<>(String.CASE_INSENSITIVE_ORDER))));
    assertRefused("without its capacity", Jobs.class, new Jobs(new LinkedBlockingQueue<>(3)));
  }

  @Test
  void aPropertyThatTheConstructorRestoresIsKept() {
    assertEquals(2, stored(Ranked.class, new Ranked(new TreeSet<>(List.of(1, 2)))).scores().first());
  }
}
