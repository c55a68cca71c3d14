package io.callboard.sdk.testkit;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.MissingNode;
import com.google.protobuf.Message;
import com.google.protobuf.TextFormat;
import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.ProtobufCodec;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.MediaType;
import io.callboard.sdk.testkit.Difference.What;
import io.callboard.sdk.testkit.Recording.Recorded;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.OptionalInt;
import java.util.Set;

/** Replays a recording against the current code, and reports the differences. */
final class Replayer {
  private static final String NOTHING = "nothing";
  private static final int SHOWN_CHARS_MAX = 1_000;
  private static final CallError CANCELLED = CallError.newBuilder().setReason("CANCELLED").build();
  /** The reasons for failures that the action did not cause. Such turns are skipped. */
  private static final Set<String> INTERRUPTED_REASONS = Set.of("HOST_LOST", "TURN_TIMED_OUT", "CANCELLED");

  private record Place(String path, String recorded, String played) {}

  private final TestEnvironment environment;
  private final TurnEngine<?, ?> engine;
  private final List<Difference> differences = new ArrayList<>();
  private int played;
  private int skipped;
  private boolean hasOwn;

  Replayer(TestEnvironment environment, TurnEngine<?, ?> engine) {
    this.environment = environment;
    this.engine = engine;
  }

  Played play(Path file) {
    OptionalInt cutLine = Recording.read(file, this::play);
    if (!hasOwn) {
      // Fail, because the test would otherwise pass without having compared anything.
      String cut = cutLine.isEmpty() ? "" : "; line " + cutLine.getAsInt() + " is truncated";
      throw new IllegalArgumentException(file + " has no turn of " + engine.definition().name() + cut);
    }
    return new Played(played, skipped, List.copyOf(differences), cutLine);
  }

  private void play(Recorded turn) {
    boolean own = turn.actor().type().equals(engine.definition().name());
    hasOwn |= own;
    if (turn.cut() || !own || turn.error() != null && INTERRUPTED_REASONS.contains(turn.error().getReason())) {
      skipped++;
      return;
    }
    played++;
    TurnOutcome outcome = new SimulatedActor<>(environment, engine, turn.actor()).runIsolated(turn.turn(), turn.before());
    if (outcome instanceof TurnOutcome.Replied replied && turn.error() == null) {
      var binding = engine.definition().binding(turn.turn().getAction());
      Payload state = replied.state() == null ? turn.before() : replied.state();
      boolean gone = replied.workflow() != null && replied.workflow().getDelete();
      note(turn, What.REPLY, place(turn.reply(), replied.reply(), binding == null ? null : binding.action().output()));
      note(turn, What.STATE, place(turn.after(), gone ? Payload.getDefaultInstance() : state, engine.definition().state()));
      return;
    }
    CallError error =
        outcome instanceof TurnOutcome.Failed failed ? failed.error() : outcome instanceof TurnOutcome.Cancelled ? CANCELLED : null;
    if (error == null || turn.error() == null || !error.getReason().equals(turn.error().getReason())) {
      note(turn, What.ERROR, new Place("", shown(turn.error()), shown(error)));
    }
  }

  private void note(Recorded turn, What what, Place place) {
    if (place != null) {
      String key = turn.actor().key();
      String action = turn.turn().getAction();
      differences.add(new Difference(turn.line(), key, action, what, place.path(), clipped(place.recorded()), clipped(place.played())));
    }
  }

  /**
   * Returns the first difference, or null if the values are equal. Compares decoded values, because the order of JSON
   * fields and protobuf map entries may vary.
   */
  private static Place place(Payload recorded, Payload played, Codec<?> codec) {
    if (recorded.equals(played)) {
      return null;
    }
    Object was = value(recorded, codec);
    Object is = value(played, codec);
    if (was instanceof JsonNode one && is instanceof JsonNode other) {
      return first(one, other, "");
    }
    return was.equals(is) ? null : new Place("", shown(was), shown(is));
  }

  /** Decodes a payload to a JSON tree or a protobuf message, falling back to Base64 text. */
  private static Object value(Payload stored, Codec<?> codec) {
    if (stored.getContentType().isEmpty()) {
      return MissingNode.getInstance();
    }
    Payload payload = stored.toBuilder().setContentType(MediaType.bare(stored.getContentType())).build();
    byte[] data = payload.getData().toByteArray();
    try {
      return codec instanceof ProtobufCodec<?> ? codec.decode(payload) : ExactJson.MAPPER.readTree(data);
    } catch (IOException | IllegalArgumentException e) {
      String kind = payload.getTypeUrl().isEmpty() ? payload.getContentType() : payload.getTypeUrl();
      return kind + " " + Base64.getEncoder().encodeToString(data);
    }
  }

  private static Place first(JsonNode was, JsonNode is, String path) {
    Place place = null;
    if (was.isArray() && is.isArray()) {
      for (int i = 0; place == null && i < Math.max(was.size(), is.size()); i++) {
        place = first(was.path(i), is.path(i), path + "[" + i + "]");
      }
    } else if (was.isObject() && is.isObject()) {
      Set<String> names = new LinkedHashSet<>();
      was.fieldNames().forEachRemaining(names::add);
      is.fieldNames().forEachRemaining(names::add);
      for (String name : names) {
        place = place == null ? first(was.path(name), is.path(name), path + "." + name) : place;
      }
    } else if (was.isNumber() && is.isNumber() ? was.decimalValue().compareTo(is.decimalValue()) != 0 : !was.equals(is)) {
      place = new Place(path, shown(was), shown(is));
    }
    return place;
  }

  private static String shown(CallError error) {
    return error == null ? NOTHING : error.getReason() + ": " + error.getMessage();
  }

  private static String shown(Object value) {
    if (value instanceof Message message) {
      return TextFormat.printer().emittingSingleLine(true).printToString(message).strip();
    }
    return value instanceof MissingNode ? NOTHING : value.toString();
  }

  private static String clipped(String text) {
    return text.length() <= SHOWN_CHARS_MAX ? text : text.substring(0, SHOWN_CHARS_MAX - 3) + "...";
  }
}
