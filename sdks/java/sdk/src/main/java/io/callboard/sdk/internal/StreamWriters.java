package io.callboard.sdk.internal;

import io.callboard.sdk.ActorId;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.StreamWriter;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;

/** The stream writers of a turn, or of one attempt of a step. Thread-safe. */
public final class StreamWriters {
  /** The call index of a turn's first write, which is 2^31 in the protocol's unsigned numbers. */
  static final int WRITE_INDEX_FIRST = Integer.MIN_VALUE;

  /** Sends a write as a nested call. It must not block. */
  interface Transport {
    CompletableFuture<Payload> write(ActorId stream, Payload batch);
  }

  private final String part;
  private final Transport transport;
  private final Executor callbackRunner;
  private final List<StreamSender<?>> senders = new ArrayList<>();
  private final Map<ActorId, Integer> counts = new HashMap<>();
  private boolean closed;

  StreamWriters(String part, Transport transport, Executor callbackRunner) {
    this.part = part;
    this.transport = transport;
    this.callbackRunner = callbackRunner;
  }

  /** Returns whether a nested call is a write to a stream. */
  public static boolean isWrite(TurnCallSender.TurnCallOut call) {
    return call.index() < 0;
  }

  static TurnCallSender.TurnCallOut call(int index, ActorId stream, Payload batch, Map<String, String> metadata) {
    return new TurnCallSender.TurnCallOut(index, stream, "write", batch, Duration.ZERO, metadata, "");
  }

  /** Opens a writer, and waits until the node has replaced the part of the earlier attempt. */
  public <V> StreamWriter<V> open(StreamType<V> type, String key) {
    ActorId stream = ActorId.of(type.name(), key);
    StreamSender<V> sender;
    synchronized (this) {
      if (closed) {
        throw new IllegalStateException("a stream cannot be opened after the turn or the step has ended");
      }
      int count = counts.merge(stream, 1, Integer::sum);
      String name = count == 1 ? part : part + "#" + count;
      sender = new StreamSender<>(name, type.codec(), batch -> transport.write(stream, batch), callbackRunner);
      senders.add(sender);
    }
    sender.open();
    return sender;
  }

  /** Sends the queued values. Throws the first error that the application has not received. */
  void close() {
    seal().forEach(StreamSender::close);
  }

  /** Drops the queued values. */
  void abandon() {
    seal().forEach(StreamSender::abandon);
  }

  private synchronized List<StreamSender<?>> seal() {
    closed = true;
    return List.copyOf(senders);
  }
}
