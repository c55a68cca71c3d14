package io.callboard.sdk.testkit;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.host.v1.Workflow;
import io.callboard.options.v1.Options;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.Codecs;
import io.callboard.sdk.Durability;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Kind;
import io.callboard.sdk.LogEntry;
import io.callboard.sdk.LogRange;
import io.callboard.sdk.LogSettings;
import io.callboard.sdk.internal.InternalActions;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.MediaType;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;

/** The committed log of one actor, with the retention of its type. */
final class SimulatedLog {
  private static final int PAGE_ENTRIES_MAX = 1_000;

  private final TurnEngine<?, ?> engine;
  private final Clock clock;
  private final LogSettings settings;
  private final Deque<LogEntry<Payload>> entries = new ArrayDeque<>();
  private long position;

  SimulatedLog(TurnEngine<?, ?> engine, Clock clock) {
    this.engine = engine;
    this.clock = clock;
    this.settings = engine.settings().log() == null ? fromProto(engine.definition()) : engine.settings().log();
  }

  private static LogSettings fromProto(ActorDefinition<?, ?> type) {
    return InternalActions.service(type)
        .map(service -> service.getOptions().getExtension(Options.actor).getLog())
        .map(log -> new LogSettings(log.getMaxEntries(), Duration.ofMillis(log.getMaxAgeMs()), log.getInternal()))
        .orElse(LogSettings.DEFAULT);
  }

  /** Returns the outcome, or a failure if the turn appends entries although the type has no log. */
  TurnOutcome checked(TurnOutcome outcome) {
    ActorDefinition<?, ?> type = engine.definition();
    boolean durable = type.durability() == Durability.DURABLE && type.kind() != Kind.POOLED && engine.settings().pool() == null;
    if (!durable && outcome instanceof TurnOutcome.Replied replied && replied.workflow() != null && replied.workflow().getLogCount() > 0) {
      String message = "only durable types have logs, and " + type.name() + " is not durable; the turn was discarded";
      return new TurnOutcome.Failed(Wire.refusal(ErrorCode.INVALID_ARGUMENT, "INVALID_ARGUMENT", message), null);
    }
    return outcome;
  }

  void commit(Workflow workflow) {
    if (workflow.getDelete()) {
      entries.clear();
      return;
    }
    workflow.getLogList().forEach(value -> entries.add(new LogEntry<>(++position, Instant.ofEpochMilli(clock.millis()), value)));
    while (settings.maxEntries() > 0 && entries.size() > settings.maxEntries()) {
      entries.removeFirst();
    }
  }

  /** Returns the reply with which a node answers {@code $log}. */
  Payload read(Payload argument, boolean exists) {
    LogRange range = Codecs.json(LogRange.class).decode(argument);
    NodeLimits.ensure(range.limit() <= PAGE_ENTRIES_MAX, "a page of a log may have at most " + PAGE_ENTRIES_MAX + " entries");
    if (!settings.maxAge().isZero()) {
      entries.removeIf(entry -> entry.time().plus(settings.maxAge()).isBefore(clock.instant()));
    }
    List<LogEntry<Payload>> matching = new ArrayList<>(entries);
    matching.removeIf(entry -> entry.position() <= range.after() || range.before() > 0 && entry.position() >= range.before());
    if (range.newestFirst()) {
      Collections.reverse(matching);
    }
    ObjectNode page = ExactJson.MAPPER.createObjectNode().put("more", matching.size() > range.limit());
    page.putArray("entries").addAll(matching.stream().limit(range.limit()).map(SimulatedLog::json).toList());
    if (range.deletions()) {
      page.put("firstPosition", entries.isEmpty() ? position + 1 : entries.getFirst().position()).put("exists", exists);
    }
    return JsonMessages.TREE.write(page);
  }

  private static JsonNode json(LogEntry<Payload> entry) {
    ObjectNode out = ExactJson.MAPPER.createObjectNode().put("position", entry.position()).put("time", entry.time().toString());
    Payload value = entry.value();
    if (MediaType.bare(value.getContentType()).equals("application/json")) {
      return out.set("value", JsonMessages.TREE.decode(value));
    }
    return out.put("contentType", value.getContentType()).put("typeUrl", value.getTypeUrl()).put("data", value.getData().toByteArray());
  }
}
