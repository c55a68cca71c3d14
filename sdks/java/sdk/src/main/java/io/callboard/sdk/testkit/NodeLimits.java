package io.callboard.sdk.testkit;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.callboard.host.v1.Broadcast;
import io.callboard.host.v1.Limits;
import io.callboard.host.v1.TimerChange;
import io.callboard.host.v1.Workflow;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.internal.InternalActions;
import io.callboard.sdk.internal.ResultLimits;
import io.callboard.sdk.internal.TimerRules;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.Wire;
import io.callboard.type.v1.ActionDefinition;
import io.callboard.type.v1.ActorTypeDefinition;
import io.callboard.type.v1.Payload;
import io.callboard.type.v1.RetryPolicy;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;

/** The limits of a node for types, calls and results (docs/reference/limits.md). Checks throw {@link CallException}. */
final class NodeLimits {
  static final int PAYLOAD_BYTES_MAX = 1024 * 1024;
  static final int TURN_CALLS_MAX = 1_024;
  static final int CHAIN_MAX = 16;
  static final int HOPS_MAX = 32;

  private static final Limits SIZES =
      Limits.newBuilder().setPayloadBytesMax(PAYLOAD_BYTES_MAX).setStateBytesMax(2 << 20).setMessageBytesMax(4 << 20).build();
  private static final int NAME_BYTES_MAX = 128;
  private static final int KEY_BYTES_MAX = 512;
  private static final int REQUEST_ID_BYTES_MAX = 128;
  private static final int METADATA_BYTES_MAX = 8 * 1024;
  private static final int METADATA_ENTRIES_MAX = 64;
  private static final int TAGS_BYTES_MAX = 4 * 1024;
  private static final int LOG_ENTRIES_MAX = 1_024;
  private static final int LOG_ENTRY_BYTES_MAX = 256 * 1024;
  private static final int LOG_BYTES_MAX = 1024 * 1024;
  private static final long DAY_MS = 86_400_000;
  private static final long DELAY_MAX_MS = 100 * 366 * DAY_MS;
  /** The latest allowed due time, in Unix milliseconds: the end of the year 9999. */
  private static final long DUE_MAX_MS = 253_402_300_799_999L;

  private static final List<String> TOO_LARGE = List.of("STATE_TOO_LARGE", "PAYLOAD_TOO_LARGE");
  private static final Pattern NAME = Pattern.compile("[\\w.-]{1," + NAME_BYTES_MAX + "}");
  private static final Pattern LABEL = Pattern.compile("\\P{Cc}+");

  private NodeLimits() {}

  /** Throws IllegalArgumentException for an actor type that a node would not register. */
  static void checkType(TurnEngine<?, ?> engine) {
    ActorTypeDefinition sent = Wire.definition(engine.definition(), engine.settings());
    try {
      checkName("type", sent.getName());
      atMost("the number of actions", sent.getActionsCount(), 256);
      atMost("the number of timers", sent.getTimersCount(), 16);
      atMost("the number of channels", sent.getSubscriptionsCount(), 64);
      atMost("shards", sent.getShards(), 4_096);
      atMost("mailboxLimit", sent.getMailboxLimit(), 100_000);
      atMost("the maximum of the pool", sent.getPoolMax(), 4_096);
      atMost("the number of revisions", sent.getHistoryRevisions(), 100_000);
      atMost("outcomes in milliseconds", sent.getOutcomesMs(), 7 * DAY_MS);
      sent.getSubscriptionsList().forEach(one -> checkLabel("channel", one.getChannel()));
      for (ActionDefinition action : sent.getActionsList()) {
        RetryPolicy retry = action.getRetry();
        checkAction(action.getName());
        atMost("the number of attempts of " + action.getName(), retry.getAttemptsMax(), 1_000);
        atMost("a pause of " + action.getName() + " in milliseconds", Math.max(retry.getPauseMs(), retry.getPauseMaxMs()), DAY_MS);
        atMost("the number of retry reasons of " + action.getName(), retry.getReasonsCount(), 32);
      }
    } catch (CallException e) {
      throw new IllegalArgumentException("a node would reject actor type " + sent.getName() + ": " + e.getMessage(), e);
    }
  }

  static void checkCall(ActorId target, Payload argument, Map<String, String> metadata, String requestId) {
    checkName("system", target.system().isEmpty() ? Wire.DEFAULT_SYSTEM : target.system());
    checkName("type", target.type());
    ensure(fits(target.key(), KEY_BYTES_MAX), "INVALID_ACTOR_KEY", "an actor key must have 1 to " + KEY_BYTES_MAX + " bytes and no NUL");
    ensure(fits(requestId, REQUEST_ID_BYTES_MAX), "a request id must have 1 to " + REQUEST_ID_BYTES_MAX + " bytes and no NUL");
    checkSize(argument, target.toString());
    checkMetadata(metadata);
  }

  /** Checks that a client may call the action. */
  static void checkPublic(TurnEngine<?, ?> engine, String action) {
    if (InternalActions.isInternal(engine.definition(), engine.settings(), action)) {
      String message =
          "action " + action + " of type " + engine.definition().name() + " is internal: only actors and schedules may call"
              + " it; nothing was run. To run it in a test, name a calling actor with TestCall.withCaller";
      Map<String, String> facts = Map.of("action", action);
      throw new CallException(
          ErrorCode.PERMISSION_DENIED, "PERMISSION_DENIED", message, RetryAdvice.NEVER, Duration.ZERO, facts, List.of());
    }
  }

  static void checkMessage(String channel, Payload message, Map<String, String> metadata) {
    checkLabel("channel", channel);
    checkSize(message, "the channel " + channel);
    checkMetadata(metadata);
  }

  static void checkAction(String name) {
    checkLabel("action", name);
    ensure(!name.startsWith("$"), "action names that begin with $ are reserved: " + name);
  }

  /** Returns the outcome, or the error with which a host or node would discard the turn. */
  static TurnOutcome checked(TurnOutcome outcome, Map<String, String> replyMetadata) {
    TurnOutcome checked = ResultLimits.enforce(outcome, SIZES);
    try {
      checkMetadata(replyMetadata);
      if (checked instanceof TurnOutcome.Replied replied) {
        checkTags(replied.tags() == null ? Map.of() : replied.tags());
        checkLog(replied.workflow() == null ? List.of() : replied.workflow().getLogList());
        checkSideEffects(replied.workflow() == null ? Workflow.getDefaultInstance() : replied.workflow());
      }
      return checked instanceof TurnOutcome.Failed failed ? withoutRetry(failed) : checked;
    } catch (CallException e) {
      return new TurnOutcome.Failed(Wire.refusal(e.code(), e.reason(), e.getMessage()), null);
    }
  }

  /**
   * Clears the crash flag if the action failed with an uncaught size limit error. A node does not
   * retry such a turn, because the retry would produce the same oversized value.
   */
  private static TurnOutcome withoutRetry(TurnOutcome.Failed failed) {
    if (!failed.error().getCrashed() || !TOO_LARGE.contains(failed.error().getReason())) {
      return failed;
    }
    return new TurnOutcome.Failed(failed.error().toBuilder().clearFromActor().clearCrashed().build(), failed.cause());
  }

  static void ensure(boolean holds, String rule) {
    ensure(holds, "INVALID_ARGUMENT", rule);
  }

  private static void ensure(boolean holds, String reason, String rule) {
    if (!holds) {
      throw new CallException(ErrorCode.INVALID_ARGUMENT, reason, rule, RetryAdvice.NEVER);
    }
  }

  private static void checkSideEffects(Workflow workflow) {
    try {
      for (io.callboard.host.v1.Effect effect : workflow.getEffectsList()) {
        checkTime(effect);
        checkAction(effect.getAction());
        checkCall(Wire.actorId(effect.getTarget()), effect.getPayload(), effect.getMetadataMap(), "");
      }
      for (TimerChange timer : workflow.getTimersList()) {
        var call = timer.getCall().toBuilder().putMetadata(TimerRules.TIMER_ENTRY, timer.getName()).build();
        checkTime(call);
        checkSize(call.getPayload(), "the timer " + timer.getName());
        checkMetadata(call.getMetadataMap());
      }
      for (Broadcast message : workflow.getBroadcastsList()) {
        checkMessage(message.getChannel(), message.getPayload(), message.getMetadataMap());
      }
      if (workflow.hasPipe() || workflow.hasForward()) {
        var next = workflow.hasPipe() ? workflow.getPipe() : workflow.getForward();
        checkAction(next.getAction());
        checkCall(Wire.actorId(next.getTarget()), Payload.getDefaultInstance(), Map.of(), "");
      }
    } catch (CallException e) {
      String message = "a side effect of the turn is invalid (" + e.getMessage() + "); the turn was discarded";
      throw new CallException(ErrorCode.INTERNAL, "INVALID_HOST_ANSWER", message, RetryAdvice.NEVER);
    }
  }

  private static void checkLog(List<Payload> entries) {
    var sizes = entries.stream().mapToInt(entry -> entry.getData().size()).summaryStatistics();
    ensure(
        sizes.getCount() <= LOG_ENTRIES_MAX && sizes.getMax() <= LOG_ENTRY_BYTES_MAX && sizes.getSum() <= LOG_BYTES_MAX,
        "PAYLOAD_TOO_LARGE",
        "a turn may append at most " + LOG_ENTRIES_MAX + " log entries of " + LOG_ENTRY_BYTES_MAX + " bytes each, and "
            + LOG_BYTES_MAX + " bytes in total; the turn was discarded");
  }

  private static void checkTime(io.callboard.host.v1.Effect effect) {
    boolean inRange = effect.getDelayMs() <= DELAY_MAX_MS && effect.getDueAtMs() >= 0 && effect.getDueAtMs() <= DUE_MAX_MS;
    ensure(inRange, "a delay must be at most 100 years, and a due time must be between 1970 and 9999");
  }

  /** Checks the size of the tags in the node's storage format, in which the count and each length are varints. */
  private static void checkTags(Map<String, String> tags) {
    int size = varint(tags.size());
    for (Map.Entry<String, String> tag : tags.entrySet()) {
      size += bytes(tag.getKey() + tag.getValue()) + varint(bytes(tag.getKey())) + varint(bytes(tag.getValue()));
    }
    if (size > TAGS_BYTES_MAX) {
      String message = "the tags have " + size + " bytes, the limit is " + TAGS_BYTES_MAX + "; use fewer tags";
      throw new CallException(ErrorCode.FAILED_PRECONDITION, "STATE_TOO_LARGE", message, RetryAdvice.NEVER);
    }
  }

  private static void checkSize(Payload payload, String what) {
    CallException tooLarge = ResultLimits.ofArgument(payload, PAYLOAD_BYTES_MAX, what);
    if (tooLarge != null) {
      throw tooLarge;
    }
  }

  private static void checkMetadata(Map<String, String> metadata) {
    int size = metadata.entrySet().stream().mapToInt(entry -> bytes(entry.getKey() + entry.getValue())).sum();
    ensure(
        metadata.size() <= METADATA_ENTRIES_MAX && size <= METADATA_BYTES_MAX,
        "METADATA_TOO_LARGE",
        "the metadata has " + metadata.size() + " entries and " + size + " bytes, the limits are " + METADATA_ENTRIES_MAX + " and "
            + METADATA_BYTES_MAX);
  }

  private static void checkName(String what, String name) {
    String rule = "a " + what + " name must have 1 to " + NAME_BYTES_MAX + " ASCII letters, digits, '.', '_' or '-', got \"" + name + "\"";
    ensure(NAME.matcher(name).matches(), "INVALID_ACTOR_KEY", rule);
  }

  private static void checkLabel(String what, String name) {
    String rule = what + " names must have 1 to " + NAME_BYTES_MAX + " bytes and no control characters, got \"" + name + "\"";
    ensure(fits(name, NAME_BYTES_MAX) && LABEL.matcher(name).matches(), rule);
  }

  private static void atMost(String what, long value, long limit) {
    ensure(value <= limit, what + " is " + value + ", the limit is " + limit);
  }

  private static boolean fits(String text, int bytesMax) {
    return bytes(text) <= bytesMax && text.indexOf(0) < 0;
  }

  private static int bytes(String text) {
    return text.getBytes(UTF_8).length;
  }

  private static int varint(int number) {
    return number < 128 ? 1 : 2;
  }
}
