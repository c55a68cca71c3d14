package io.callboard.sdk;

import io.callboard.control.v1.TraceTurnsResponse;
import io.callboard.sdk.internal.Insights;
import io.callboard.sdk.internal.StreamingCall;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ConcurrentSkipListSet;

/**
 * Turns as they end, to be read once, by one thread at a time.
 *
 * <pre>{@code
 * try (Trace trace = client.trace(TraceQuery.of("Cart").onlyErrors())) {
 *   for (EndedTurn turn : trace) { ... }
 * }
 * }</pre>
 */
public final class Trace implements Iterator<EndedTurn>, Iterable<EndedTurn>, AutoCloseable {
  private final StreamingCall<TraceTurnsResponse> call;
  private final Set<Long> silent = new ConcurrentSkipListSet<>();
  private Iterator<io.callboard.control.v1.EndedTurn> ahead = Collections.emptyIterator();
  private volatile long dropped;
  private volatile boolean closed;

  /** Waits for the first message, which says that the trace has begun. */
  Trace(StreamingCall<TraceTurnsResponse> call) {
    this.call = call;
    read();
  }

  /**
   * Waits for the next turn.
   *
   * @return false once a limit is reached, or the trace is closed
   * @throws CallException if the trace breaks; it is not begun again, because turns would be missing unseen
   * @throws CancellationException if the thread is interrupted, which closes the trace
   */
  @Override
  public boolean hasNext() {
    while (!ahead.hasNext() && !closed) {
      read();
    }
    return !closed;
  }

  @Override
  public EndedTurn next() {
    if (!ahead.hasNext() && !hasNext()) {
      throw new NoSuchElementException("the trace has ended");
    }
    return Insights.turn(ahead.next());
  }

  @Override
  public Iterator<EndedTurn> iterator() {
    return this;
  }

  /**
   * How many turns were left out so far: for the rate, or because the reader is slow.
   *
   * @return their number
   */
  public long dropped() {
    return dropped;
  }

  /**
   * Nodes whose turns are missing.
   *
   * @return their ids
   */
  public List<Long> silentNodes() {
    return List.copyOf(silent);
  }

  /** Ends the trace before its limits do. Any thread may. */
  @Override
  public void close() {
    if (!closed) {
      closed = true;
      call.close();
    }
  }

  private void read() {
    try {
      TraceTurnsResponse message = call.takeOrEnd();
      if (message == null) {
        close();
        return;
      }
      dropped += message.getDropped();
      silent.addAll(message.getSilentNodesList());
      ahead = message.getTurnsList().iterator();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      close();
      throw new CancellationException("interrupted while waiting for a turn");
    } catch (RuntimeException e) {
      if (!closed) {
        close();
        throw e;
      }
    }
  }
}
