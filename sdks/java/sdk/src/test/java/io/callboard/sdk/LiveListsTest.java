package io.callboard.sdk;

import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestKit;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Lists, searches, lookups and the deletions of logs, on a real node. */
@Timeout(RealNode.TIMEOUT_S)
class LiveListsTest {
  record Note(String title, String body, List<String> labels) {}

  record Label(long uses) {}

  record Listed(String key, String body) {}

  record Found(List<Long> uses) {}

  private static final Note BLANK = new Note("", "", List.of());
  private static final Action<Note, Void> PUT = Action.json("put", Note.class, Void.class);
  private static final Action<Void, Void> REMOVE = Action.json("remove", Void.class, Void.class);
  private static final Action<Change<Note>, Void> ON_NOTE = Change.action("onNote", Note.class);
  private static final Query<Object, Listed> TITLED = Query.of("Note", "titled", Object.class, Listed.class);
  private static final Query<Object, Found> SEARCH = Query.of("Note", "search", Object.class, Found.class);

  private static final JsonActor<Note> NOTES =
      JsonActor.define("Note", Note.class)
          .index("text", "title words")
          .index("byTitle", "title nocase, _created")
          .query(TITLED, "SELECT _key, body WHERE title = :title ORDER BY _created")
          .query(SEARCH, "SELECT Label.uses AS uses JOIN Label ON labels[] WHERE SEARCH(title, :text)")
          .log(LogSettings.DEFAULT.withMaxEntries(2))
          .action(
              PUT,
              (context, note) -> {
                context.setState(note);
                context.appendLog(note.title());
                return Reply.of(null);
              })
          .action(REMOVE, noReply((context, none) -> context.delete()))
          .build();

  private static final JsonActor<Label> LABELS =
      JsonActor.define("Label", Label.class)
          .initial(() -> new Label(0))
          .source(Source.of("Note", ON_NOTE).withKey("labels[]"))
          .action(ON_NOTE, noReply((context, change) -> context.update(label -> new Label(label.uses() + 1))))
          .build();

  @AutoClose private static RealNode node;

  private static String keys(Page<Listed> page) {
    return page.rows().stream().map(Listed::key).collect(Collectors.joining());
  }

  private static String summary(LogPage<String> page) {
    LogBounds bounds = page.bounds().orElseThrow();
    return page.entries().stream().map(LogEntry::position).toList() + " " + bounds.firstPosition() + " " + bounds.exists();
  }

  @BeforeAll
  static void start() throws Exception {
    node = new RealNode(Host.builder().actor(NOTES).actor(LABELS));
  }

  @Test
  void aListIsLargerThanAPage() {
    for (String key : "abcdefghi".split("")) {
      node.client.call(ActorId.of("Note", key), PUT, new Note("Large", "x".repeat(400_000), List.of()));
    }
    QueryOptions eight = QueryOptions.DEFAULT.withListSize(8).withCursor("");
    Map<String, String> parameters = Map.of("title", "LARGE");
    assertEquals("abcdefgh", keys(node.client.query(TITLED, parameters, eight)));
    try (var lists = node.client.watch(TITLED, parameters, eight)) {
      assertEquals("abcdefgh", keys(lists.next()));
      node.client.call(ActorId.of("Note", "c"), REMOVE, null);
      assertEquals("abdefghi", keys(lists.next()));
    }
  }

  @Test
  void aSearchLooksUpAProjectionThatIsKeyedByAList() {
    node.client.call(ActorId.of("Note", "s"), PUT, new Note("Café printer", "", List.of("x", "y")));
    try (var pages = node.client.watch(SEARCH, Map.of("text", "cafe pri"))) {
      while (!pages.next().rows().equals(List.of(new Found(List.of(1L, 1L))))) {
        assertTrue(pages.hasNext());
      }
    }
  }

  @Test
  void aFollowerOfPagesLearnsOfDeletions() {
    ActorId note = ActorId.of("Note", "followed");
    try (var pages = node.client.followLogPages(note, String.class, 0)) {
      assertEquals("[] 1 false", summary(pages.next()));
      for (String wanted : List.of("[1] 1 true", "[2] 1 true")) {
        node.client.call(note, PUT, BLANK);
        assertEquals(wanted, summary(pages.next()));
      }
      node.client.call(note, REMOVE, null);
      LogPage<String> last = pages.next();
      while (last.bounds().orElseThrow().exists()) {
        last = pages.next();
      }
      assertEquals("[] 3 false", summary(last));
    }
    assertEquals(new LogPage<String>(List.of(), false), node.client.readLog(note, String.class, new LogRange(0, 0, 1, false)));
  }

  @Test
  void aNodeAndTheTestKitReportTheSameBounds() {
    ActorId note = ActorId.of("Note", "bounds");
    LogRange range = LogRange.oldest(10).withDeletions().withAfter(2);
    for (Caller caller : List.<Caller>of(node.client, TestKit.of(NOTES, "bounds"))) {
      List.of(BLANK, BLANK, BLANK).forEach(blank -> caller.call(note, PUT, blank));
      assertEquals("[3] 2 true", summary(caller.readLog(note, String.class, range)));
      caller.call(note, REMOVE, null);
      assertEquals("[] 4 false", summary(caller.readLog(note, String.class, range)));
    }
  }
}
