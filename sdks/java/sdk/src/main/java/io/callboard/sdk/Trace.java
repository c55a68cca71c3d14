package io.callboard.sdk;

import io.callboard.control.v1.TraceTurnsResponse;
import io.callboard.sdk.internal.InsightClient;
import io.callboard.sdk.internal.StreamingCall;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ConcurrentSkipListSet;

/**
 * A live trace of completed turns. It can be iterated once, by one thread at a time.
 *
 * <pre>{@code
 * try (Trace trace = client.trace(TraceQuery.of("Cart").onlyErrors())) {
 *   for (EndedTurn turn : trace) { ... }
 * }
 * }</pre>
 */
public final class Trace implements Iterator<EndedTurn>, Iterable<EndedTurn>, AutoCloseable {
  private final StreamingCall<TraceTurnsResponse> call;
  private final Set<Long> unresponsive = new ConcurrentSkipListSet<>();
  private Iterator<io.callboard.control.v1.EndedTurn> ahead = Collections.emptyIterator();
  private volatile long dropped;
  private volatile boolean closed;

  /** Waits for the first message, which confirms that the trace has started. */
  Trace(StreamingCall<TraceTurnsResponse> call) {
    this.call = call;
    read();
  }

  /**
   * Waits for the next turn.
   *
   * @return false once a limit is reached, or the trace is closed
   * @throws CallException if the stream breaks; the trace is not restarted, because that would silently skip turns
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
    return InsightClient.turn(ahead.next());
  }

  @Override
  public Iterator<EndedTurn> iterator() {
    return this;
  }

  /**
   * Returns how many turns were dropped so far because of the rate limit or a slow reader.
   *
   * @return the number of dropped turns
   */
  public long dropped() {
    return dropped;
  }

  /**
   * Returns the nodes that did not respond, and whose turns are therefore missing.
   *
   * @return the node ids
   */
  public List<Long> silentNodes() {
    return List.copyOf(unresponsive);
  }

  /** Stops the trace. May be called from any thread. */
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
      unresponsive.addAll(message.getSilentNodesList());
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
