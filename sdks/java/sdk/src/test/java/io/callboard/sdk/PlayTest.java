package io.callboard.sdk;

import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.Int64Value;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.Difference;
import io.callboard.sdk.testkit.Difference.What;
import io.callboard.sdk.testkit.Played;
import io.callboard.sdk.testkit.TestKit;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.stream.IntStream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tests that the test kit replays turns that the CLI recorded from a real node. */
@Timeout(RealNode.TIMEOUT_S)
class PlayTest {
  record Line(int price) {}

  record State(List<Line> lines, String key) {}

  private static final Action<Integer, Void> SELL = Action.json("sell", Integer.class, Void.class);
  private static final Action<Void, Integer> PRICE = Action.json("price", Void.class, Integer.class);
  private static final Action<Void, String> LARGE = Action.json("large", Void.class, String.class);
  private static final Action<Void, Void> REFUSE = Action.json("refuse", Void.class, Void.class);
  private static final Action<Void, Void> LEAVE = Action.json("leave", Void.class, Void.class);

  @TempDir static Path folder;
  private static Path recording;
  private static List<String> lines;

  /** Defines the actor. If {@code changed} is true, each action has a deliberate bug. */
  private static JsonActor<State> till(boolean changed) {
    return JsonActor.define("Till", State.class)
        .initial(() -> new State(List.of(), ""))
        .action(
            SELL,
            (context, price) -> {
              context.setState(new State(List.of(new Line(changed ? price + 1 : price)), context.self().key() + "\u2028é"));
              return Reply.of(null);
            })
        // This returns the recorded reply only if it runs on the recorded state.
        .readOnly(PRICE, (context, none) -> Reply.of(changed ? null : context.state().lines().get(0).price()))
        .readOnly(LARGE, (context, none) -> Reply.of("x".repeat(500)))
        .action(
            REFUSE,
            (context, none) -> {
              throw new ActorError(ErrorCode.FAILED_PRECONDITION, changed ? "LOCKED" : "CLOSED", "no");
            })
        .action(LEAVE, noReply((context, none) -> context.delete()))
        .build();
  }

  /** Repeats a round of calls until each has been recorded, because the recorder may start at any point in a round. */
  @BeforeAll
  static void record() throws Exception {
    recording = folder.resolve("till.jsonl");
    try (RealNode node = new RealNode(Host.builder().actor(till(false)))) {
      ProcessBuilder command = RealNode.callboard("--server", node.server, "trace", "Till", "--record", recording.toString());
      command.command().addAll(List.of("--count", "5", "--rate", "1000", "--for", "10m", "--value-bytes", "200"));
      Process recorder = command.redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
      ActorId till = ActorId.of("Till", "t/1");
      while (recorder.isAlive()) {
        node.client.call(till, SELL, 5);
        node.client.call(till, PRICE, null);
        node.client.call(till, LARGE, null);
        assertThrows(ActorError.class, () -> node.client.call(till, REFUSE, null));
        node.client.call(till, LEAVE, null);
      }
      assertEquals(0, recorder.exitValue());
    }
    lines = Files.readAllLines(recording);
  }

  private static Played play(byte[] text) throws IOException {
    return TestKit.of(till(false), "mine").play(Files.write(folder.resolve("edited.jsonl"), text));
  }

  private static int lineOf(String action) {
    return 1 + IntStream.range(0, lines.size()).filter(i -> lines.get(i).contains("\"action\":\"" + action)).findAny().orElseThrow();
  }

  @Test
  void aReplayOfUnchangedCodeMatchesAndDoesNotAffectTheKit() {
    TestKit<State> kit = TestKit.of(till(false), "t/1");
    kit.call(SELL, 9);
    Instant now = kit.clock().instant();
    assertEquals(new Played(4, 1, List.of(), OptionalInt.empty()), kit.play(recording));
    assertEquals(List.of(9, now), List.of(kit.call(PRICE, null), kit.clock().instant()));
  }

  @Test
  void differencesAreReportedByLineAndPath() {
    List<Difference> expected =
        Arrays.asList(
            new Difference(lineOf("sell"), "t/1", "sell", What.STATE, ".lines[0].price", "5", "6"),
            new Difference(lineOf("price"), "t/1", "price", What.REPLY, "", "5", "nothing"),
            new Difference(lineOf("refuse"), "t/1", "refuse", What.ERROR, "", "CLOSED: no", "LOCKED: no"));
    expected.sort(Comparator.comparingInt(Difference::line));
    assertEquals(expected, TestKit.of(till(true), "mine").play(recording).differences());
  }

  @Test
  void editorArtifactsAreIgnoredAndATruncatedLastLineIsReported() throws IOException {
    byte[] text = ("\uFEFF" + String.join("\r\n\r\n", lines) + "\r\n{\"key\":\"é").getBytes(StandardCharsets.UTF_8);
    assertEquals(new Played(4, 1, List.of(), OptionalInt.of(10)), play(Arrays.copyOf(text, text.length - 1)));
  }

  @Test
  void aTurnWhoseHostWasLostIsNotPlayed() throws IOException {
    String text = String.join("\n", lines).replace("\"CLOSED\"", "\"HOST_LOST\"");
    assertEquals(new Played(3, 2, List.of(), OptionalInt.empty()), play(text.getBytes(StandardCharsets.UTF_8)));
  }

  @Test
  void protobufMessagesAreComparedByTheirFields() throws IOException {
    Codec<Int64Value> number = Codecs.protobuf(Int64Value.getDefaultInstance());
    JsonActor<Int64Value> till =
        JsonActor.define("Till", number)
            .initial(Int64Value::getDefaultInstance)
            .action(SELL, noReply((context, price) -> context.setState(Int64Value.of(price))))
            .build();
    ObjectNode turn = (ObjectNode) new ObjectMapper().readTree(lines.get(lineOf("sell") - 1));
    // Record the states 5 and 6 in an unusual encoding: the field appears twice, and the last value
    // wins. The replay produces 5, so only the second state may be reported as different.
    StringBuilder text = new StringBuilder();
    for (byte last : new byte[] {5, 6}) {
      turn.putObject("stateAfter").put("contentType", "application/protobuf").put("data", new byte[] {8, 1, 8, last});
      text.append(turn).append('\n');
    }
    Played played = TestKit.of(till, "mine").play(Files.writeString(folder.resolve("messages.jsonl"), text));
    assertEquals(List.of(new Difference(2, "t/1", "sell", What.STATE, "", "value: 6", "value: 5")), played.differences());
  }

  @Test
  void aFileThatIsNotARecordingOfTheTypeIsRejected() {
    Map.of(
            lines.get(0) + "\n{\n" + lines.get(1), "line 2 of",
            lines.get(0) + "\n{\"kind\":\"Actor\"}", "not a \"Turn\"",
            lines.get(0).replace("\"Till\"", "\"Other\""), "has no turn of Till",
            "", "has no turn of Till")
        .forEach(
            (text, why) -> {
              var refusal = assertThrows(IllegalArgumentException.class, () -> play(text.getBytes(StandardCharsets.UTF_8)));
              assertTrue(refusal.getMessage().contains(why), refusal.getMessage());
            });
  }
}
