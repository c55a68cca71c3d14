package io.callboard.sdk.testkit;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectReader;
import com.google.protobuf.ByteString;
import io.callboard.host.v1.Turn;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Base64;
import java.util.OptionalInt;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** Reads the output of {@code callboard trace --record}, which is JSON Lines with one turn per line. */
final class Recording {
  private static final String API_VERSION = "callboard.io/cli/v1";
  private static final ObjectReader JSON = ExactJson.MAPPER.reader(DeserializationFeature.FAIL_ON_TRAILING_TOKENS);

  private Recording() {}

  /**
   * A recorded turn. {@code error} is null if the turn succeeded, and {@code cut} is true if a value was too large to
   * record.
   */
  record Recorded(
      int line, ActorId actor, Turn turn, CallError error, boolean cut, Payload reply, Payload before, Payload after) {}

  /**
   * Passes each turn to the consumer. Returns the number of the last line if it is truncated, as happens when the
   * recorder is killed.
   */
  static OptionalInt read(Path file, Consumer<Recorded> each) {
    OptionalInt broken = OptionalInt.empty();
    // Do not use Files.newBufferedReader, which throws if a truncated file ends in the middle of a
    // character.
    try (BufferedReader lines = new BufferedReader(new InputStreamReader(Files.newInputStream(file), StandardCharsets.UTF_8))) {
      int line = 0;
      for (String whole = lines.readLine(); whole != null; whole = lines.readLine()) {
        line++;
        String text = (whole.startsWith("\uFEFF") ? whole.substring(1) : whole).strip();
        if (text.isEmpty()) {
          continue;
        }
        if (broken.isPresent()) {
          throw refusal(file, broken.getAsInt(), "it is not valid JSON");
        }
        Recorded turn;
        try {
          turn = turn(JSON.readTree(text), line);
        } catch (JsonProcessingException e) {
          if (!text.startsWith("{")) {
            throw refusal(file, line, "it is not valid JSON");
          }
          broken = OptionalInt.of(line);
          continue;
        } catch (IllegalArgumentException e) {
          throw refusal(file, line, e.getMessage());
        }
        each.accept(turn);
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    return broken;
  }

  private static IllegalArgumentException refusal(Path file, int line, String why) {
    return new IllegalArgumentException("line " + line + " of " + file + " is not a turn in the format of callboard trace --record: " + why);
  }

  private static Recorded turn(JsonNode json, int line) {
    if (!json.path("apiVersion").asText().equals(API_VERSION) || !json.path("kind").asText().equals("Turn")) {
      throw new IllegalArgumentException("it is not a \"Turn\" of \"" + API_VERSION + "\"");
    }
    Turn.Builder turn =
        Turn.newBuilder()
            .setAction(text(json, "action"))
            .setPayload(value(json, "argument"))
            .setRequestId(json.path("requestId").asText(""))
            .setCreatedAtMs(json.path("arrivedAtMs").asLong())
            .setAttempt(json.path("attempt").asInt(1));
    if (json.hasNonNull("caller")) {
      String[] caller = text(json, "caller").split("/", 2);
      turn.setCaller(Wire.actorId(ActorId.of(caller[0], caller.length > 1 ? caller[1] : ""), Wire.DEFAULT_SYSTEM));
    }
    JsonNode error = json.path("error");
    return new Recorded(
        line,
        new ActorId(Wire.DEFAULT_SYSTEM, text(json, "type"), text(json, "key")),
        turn.build(),
        json.hasNonNull("error")
            ? CallError.newBuilder().setReason(text(error, "reason")).setMessage(error.path("message").asText("")).build()
            : null,
        Stream.of("argument", "reply", "stateBefore", "stateAfter")
            .anyMatch(name -> json.hasNonNull(name) && !json.get(name).hasNonNull("data")),
        value(json, "reply"),
        value(json, "stateBefore"),
        value(json, "stateAfter"));
  }

  private static Payload value(JsonNode turn, String name) {
    JsonNode value = turn.path(name);
    if (turn.hasNonNull(name) && !value.isObject()) {
      throw new IllegalArgumentException(name + " is not an object");
    }
    return Payload.newBuilder()
        .setContentType(value.path("contentType").asText(""))
        .setTypeUrl(value.path("typeUrl").asText(""))
        .setData(ByteString.copyFrom(Base64.getDecoder().decode(value.path("data").asText(""))))
        .build();
  }

  private static String text(JsonNode members, String name) {
    if (!members.path(name).isTextual()) {
      throw new IllegalArgumentException(name + " is not a string");
    }
    return members.get(name).textValue();
  }
}
