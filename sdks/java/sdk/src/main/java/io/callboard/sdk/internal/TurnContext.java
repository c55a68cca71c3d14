package io.callboard.sdk.internal;

import io.callboard.host.v1.Workflow;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorAction;
import io.callboard.sdk.ActorCall;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.CancellationToken;
import io.callboard.sdk.Channel;
import io.callboard.sdk.Codec;
import io.callboard.sdk.Context;
import io.callboard.sdk.FencingToken;
import io.callboard.sdk.Reply;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.StreamWriter;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** The context of one turn. Using it after the turn has ended throws, because the changes would be lost. */
public final class TurnContext<S> implements Context<S> {
  private static final Action<Void, Void> END_STREAM = Action.json("end", Void.class, Void.class);

  private final TurnInput input;
  /** Detects state changes in a read-only action; null for other actions. */
  private final ReadOnlyChangeDetector reads;
  private final Codec<S> codec;
  private final boolean mutable;
  private S state;
  private boolean handedOut;
  private boolean replaced;
  private Map<String, String> changedTags;
  private final TurnOutputs outputs;
  private final TurnCalls calls;
  /** Generates request ids during a saga step; null otherwise. */
  private SagaCallIds names;
  private Snapshot<S> before;
  /** The encoded state from before a read-only action accessed it; null if the turn is not checked. */
  private Payload stateBeforeRead;
  private volatile boolean ended;

  TurnContext(TurnInput input, Telemetry.TurnSpan span, S state, ReadOnlyChangeDetector reads, Codec<S> codec, TimerRules timers) {
    this.input = input;
    this.state = state;
    this.reads = reads;
    this.codec = codec;
    this.mutable = codec.mutable();
    this.outputs = new TurnOutputs(input, span, timers);
    this.calls = new TurnCalls(input, outputs);
  }

  /** Returns whether the action has set the state. */
  boolean replaced() {
    return replaced;
  }

  /** Returns whether the action has accessed a mutable state, and so may have modified it in place. */
  boolean mayHaveMutatedState() {
    return handedOut && mutable;
  }

  S finalState() {
    return state;
  }

  /** Warns if a read-only action modified the state. */
  void checkUnchanged() {
    if (stateBeforeRead != null) {
      reads.after(input, codec, state, stateBeforeRead);
    }
  }

  /** Returns the tags after the turn, or null if they are unchanged. */
  Map<String, String> finalTags() {
    return changedTags == null || changedTags.equals(input.tags()) ? null : changedTags;
  }

  /** Waits until the values of the turn's stream writers are stored. */
  void closeWriters() {
    calls.openedWriters().ifPresent(StreamWriters::close);
  }

  void end() {
    ended = true;
    calls.openedWriters().ifPresent(StreamWriters::abandon);
  }

  TurnOutputs outputs() {
    return outputs;
  }

  // === saga steps ===

  /** A snapshot of the turn's changes at the start of a step. */
  private record Snapshot<S>(
      S state, Payload bytes, boolean replaced, Map<String, String> tags, Workflow.Builder outputs) {}

  /**
   * Starts a step of a saga.
   *
   * @param names generates the request ids of the step's calls
   */
  public void beginStep(SagaCallIds names) {
    checkWritable();
    // The step may modify a mutable state in place, so snapshot it as bytes.
    Payload bytes = mutable && state != null ? codec.encode(state) : null;
    Map<String, String> tags = changedTags == null ? null : new HashMap<>(changedTags);
    before = new Snapshot<>(state, bytes, replaced, tags, outputs.copy());
    this.names = names;
  }

  /** Ends a successful step. Throws if the new state cannot be encoded. */
  public void endStep() {
    if (state != null) {
      codec.encode(state);
    }
    names = null;
    before = null;
  }

  /** Ends a failed step: reverts its changes to the state and tags, and discards its side effects. */
  public void undoStep() {
    state = before.bytes() == null ? before.state() : codec.decode(before.bytes());
    replaced = before.replaced();
    changedTags = before.tags();
    outputs.reset(before.outputs());
    names = null;
    before = null;
  }

  private void checkOpen() {
    if (ended) {
      throw new IllegalStateException("the turn has ended; its context cannot be used any longer");
    }
  }

  private void checkWritable() {
    checkOpen();
    if (reads != null) {
      throw new IllegalStateException(input.turn().getAction() + " is read-only and cannot change the actor");
    }
  }

  @Override
  public ActorId self() {
    return input.self();
  }

  @Override
  public Optional<ActorId> caller() {
    return input.turn().hasCaller() ? Optional.of(Wire.actorId(input.turn().getCaller())) : Optional.empty();
  }

  @Override
  public Optional<String> principal() {
    return Principals.of(input.turn().getMetadataMap());
  }

  @Override
  public Map<String, String> metadata() {
    return Principals.with(input.turn().getMetadataMap(), Optional.empty());
  }

  @Override
  public Instant deadline() {
    return input.deadline().get();
  }

  @Override
  public CancellationToken cancellation() {
    return input.token();
  }

  @Override
  public String requestId() {
    return input.turn().getRequestId();
  }

  @Override
  public String idempotencyKey() {
    return names == null ? metadata().getOrDefault(SagaCallIds.KEY_ENTRY, requestId()) : names.key();
  }

  @Override
  public Instant createdAt() {
    return Instant.ofEpochMilli(input.turn().getCreatedAtMs());
  }

  @Override
  public int attempt() {
    return input.turn().getAttempt();
  }

  @Override
  public FencingToken fencingToken() {
    return new FencingToken(input.epoch(), input.turn().getRevision());
  }

  @Override
  public Instant now() {
    return input.clock().instant();
  }

  @Override
  public System.Logger log() {
    return new TurnLogger(input);
  }

  @Override
  public Map<String, String> tags() {
    return Collections.unmodifiableMap(changedTags == null ? input.tags() : changedTags);
  }

  @Override
  public S state() {
    checkOpen();
    if (!handedOut && reads != null) {
      stateBeforeRead = reads.before(input, codec, state);
    }
    handedOut = true;
    return state;
  }

  @Override
  public void setState(S next) {
    checkWritable();
    if (next == null) {
      throw new IllegalArgumentException("the state cannot be set to null;"
          + " call context.delete() to delete the actor");
    }
    replaced = true;
    state = next;
  }

  @Override
  public void setTag(String name, String value) {
    writableTags().put(name, value);
  }

  @Override
  public void removeTag(String name) {
    writableTags().remove(name);
  }

  private Map<String, String> writableTags() {
    checkWritable();
    if (changedTags == null) {
      changedTags = new HashMap<>(input.tags());
    }
    return changedTags;
  }

  @Override
  public void tell(ActorCall<?, ?> call) {
    checkWritable();
    outputs.tell(call, Duration.ZERO, null);
  }

  @Override
  public void tell(ActorCall<?, ?> call, Duration delay) {
    checkWritable();
    outputs.tell(call, delay, null);
  }

  @Override
  public void tell(ActorCall<?, ?> call, Instant at) {
    checkWritable();
    outputs.tell(call, Duration.ZERO, Objects.requireNonNull(at, "at"));
  }

  @Override
  public void setTimer(String name, ActorCall<?, ?> call, Duration delay) {
    checkWritable();
    outputs.setTimer(name, call, delay, null);
  }

  @Override
  public void setTimer(String name, ActorCall<?, ?> call, Instant at) {
    checkWritable();
    outputs.setTimer(name, call, Duration.ZERO, Objects.requireNonNull(at, "at"));
  }

  @Override
  public void cancelTimer(String name) {
    checkWritable();
    outputs.cancelTimer(name);
  }

  @Override
  public <T> void broadcast(Channel<T> channel, T message, Map<String, String> metadata) {
    checkWritable();
    outputs.broadcast(channel, message, metadata);
  }

  @Override
  public <T> Reply<T> pipe(ActorCall<?, T> call) {
    checkWritable();
    return Reply.pipe(call);
  }

  @Override
  public <T> Reply<T> forward(ActorAction<?, T> action) {
    checkWritable();
    return Reply.forward(action);
  }

  @Override
  public <T> void appendLog(Codec<T> entries, T entry) {
    checkWritable();
    outputs.appendLog(InvalidValueException.encode(entries, entry, "entry"));
  }

  @Override
  public <V> StreamWriter<V> writeStream(StreamType<V> type, String key, boolean end) {
    checkWritable();
    StreamWriter<V> writer = calls.writers().open(type, key);
    if (end) {
      tell(ActorId.of(type.name(), key).action(END_STREAM).with(null));
    }
    return writer;
  }

  @Override
  public void checkpoint() {
    checkWritable();
    outputs.checkpoint();
  }

  @Override
  public void deactivate() {
    checkWritable();
    outputs.deactivate();
  }

  @Override
  public void delete() {
    checkWritable();
    outputs.delete();
  }

  @Override
  public void heartbeat() {
    checkOpen();
    input.alive().run();
  }

  @Override
  public void setReplyMetadata(String name, String value) {
    openInput().replies().attach(name, value);
  }

  /** Returns the turn's input. Throws if the turn has ended. */
  TurnInput openInput() {
    checkOpen();
    return input;
  }

  @Override
  public <I, O> CompletableFuture<O> callAsync(
      ActorId target, Action<I, O> action, I argument, CallOptions options) {
    return calls.replyAsync(target, action, send(target, action, argument, options, false));
  }

  @Override
  public <I, O> CompletableFuture<O> callQueryAsync(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return calls.replyAsync(target, query, send(target, query, argument, options, true));
  }

  @Override
  public <I, O> O call(ActorId target, Action<I, O> action, I argument, CallOptions options) {
    return TurnCalls.awaitReply(target, action, send(target, action, argument, options, false));
  }

  @Override
  public <I, O> O callQuery(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return TurnCalls.awaitReply(target, query, send(target, query, argument, options, true));
  }

  private <I, O> TurnCalls.Sent send(ActorId target, Action<I, O> action, I argument, CallOptions options, boolean isRead) {
    checkOpen();
    return calls.send(target, action, argument, options, names, isRead);
  }
}
