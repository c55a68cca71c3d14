import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.TextNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.CallHistory;
import io.callboard.sdk.Client;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Query;
import io.callboard.sdk.StreamContent;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.StreamWriter;
import io.callboard.sdk.Tool;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.function.Function;

/** The types Tokens and Writer of tests/workflows/README.md. */
final class Writer {
  public record Written(boolean stopped) {}

  public record Followed(List<JsonNode> values, String status) {}

  static final StreamType<JsonNode> TOKENS = StreamType.of("Tokens", JsonNode.class).withRetention(Duration.ofMinutes(10));
  private static final Action<JsonNode, Written> WRITE = Action.json("write", JsonNode.class, Written.class);
  private static final Action<String, Followed> FOLLOW = Action.json("follow", String.class, Followed.class);
  private static final Action<JsonNode, JsonNode> ECHO = Action.json("echo", JsonNode.class, JsonNode.class);
  private static final Query<Void, JsonNode> ALL = Query.of("Writer", "all", Void.class, JsonNode.class);

  static JsonActor<Void> define(Client client) {
    return JsonActor.define("Writer", Void.class)
        .callHistory(CallHistory.DEFAULT.withMaxAge(Duration.ofHours(1)).withPayloads())
        .action(WRITE, (context, request) -> context.reply(write(request, key -> context.writeStream(TOKENS, key))))
        .action(FOLLOW, (context, key) -> {
          StreamContent<JsonNode> content = client.resumableStream(TOKENS, key).result();
          return context.reply(new Followed(content.values(), content.status().name().toLowerCase(Locale.ROOT)));
        })
        .action(ECHO, (context, argument) -> context.reply(argument))
        .tool(ECHO, Tool.of("Returns its argument.").withName("echo").withKey("echo-{key}"))
        .query(ALL, "SELECT _key")
        .tool(ALL, Tool.of("Lists the writers."))
        .build();
  }

  static Written write(JsonNode request, Function<String, StreamWriter<JsonNode>> open) throws Exception {
    String key = request.get("key").asText();
    StreamWriter<JsonNode> out = open.apply(key);
    request.path("values").forEach(out::write);
    while (request.path("endless").asBoolean() && !out.stopped()) {
      out.write(TextNode.valueOf("."));
      Thread.sleep(10);
    }
    out.close();
    Path marker = Path.of(Script.DIRECTORY, key + ".thrown");
    if (request.path("throws").asBoolean() && !Files.exists(marker)) {
      Files.createFile(marker);
      throw new IllegalStateException("boom");
    }
    return new Written(out.stopped());
  }

  private Writer() {}
}
