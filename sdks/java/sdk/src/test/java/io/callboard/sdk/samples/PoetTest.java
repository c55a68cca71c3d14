package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallHistory;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.StreamWriter;
import io.callboard.sdk.Tool;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The README's resumable stream, on a real node. */
@Timeout(RealNode.TIMEOUT_S)
class PoetTest {
  static final StreamType<String> REPLIES = StreamType.of("Reply", String.class);
  static final Action<String, Void> RECITE = Action.json("recite", String.class, Void.class);
  static final JsonActor<Void> POET =
      JsonActor.define("Poet", Void.class)
          .action(RECITE, (context, replyId) -> {
            try (StreamWriter<String> out = context.writeStream(REPLIES, replyId)) {
              List.of("Roses", " are", " red").forEach(out::write);
            }
            return context.reply(null);
          })
          .tool(RECITE, Tool.of("Recites a poem."))
          .callHistory(CallHistory.DEFAULT.withPayloads())
          .build();

  @Test
  void aReaderGetsTheWholePoem() {
    try (TestNode node = TestNode.start(Host.builder().actor(POET).stream(REPLIES))) {
      node.client().tell(ActorId.of("Poet", "p1"), RECITE, "r1");
      assertEquals("Roses are red", node.client().resumableStream(REPLIES, "r1").result().text());
    }
  }
}
