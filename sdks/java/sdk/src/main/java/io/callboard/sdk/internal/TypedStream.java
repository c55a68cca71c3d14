package io.callboard.sdk.internal;

import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.StreamActionResponse;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActionStream;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallOptions;
import java.util.NoSuchElementException;
import java.util.concurrent.CancellationException;

/**
 * Decodes the items of a streaming call, from a node or a test kit, for user code.
 *
 * @param <O> the type of the messages
 */
public final class TypedStream<O> implements ActionStream<O> {
  /** The source of the raw items. */
  public interface Source {
    /**
     * Waits for an item, or throws the call's error.
     *
     * @return a message, or the end marker
     * @throws InterruptedException if the thread is interrupted
     */
    StreamActionResponse take() throws InterruptedException;

    /** Cancels the call if it is still running. A waiting reader receives an exception. */
    void close();
  }

  private final Source source;
  private final ActorId target;
  private final Action<?, O> action;
  private final CallOptions options;
  private InvokeResponse ahead;
  private RuntimeException failure;
  private volatile boolean closed;

  /**
   * Creates the stream.
   *
   * @param source the raw items
   * @param target the actor that was called
   * @param action the action that was called
   * @param options the call options, with the reply metadata listener
   */
  public TypedStream(Source source, ActorId target, Action<?, O> action, CallOptions options) {
    this.source = source;
    this.target = target;
    this.action = action;
    this.options = options;
  }

  @Override
  public boolean hasNext() {
    try {
      while (ahead == null && !closed) {
        take(source.take());
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      fail(new CancellationException("interrupted while waiting for " + target + " " + action.name()));
    } catch (RuntimeException e) {
      fail(e);
    }
    if (failure != null) {
      throw failure;
    }
    return !closed;
  }

  private void take(StreamActionResponse item) {
    if (item.hasMessage()) {
      ahead = item.getMessage();
      Replies.notifyListener(options, ahead.getMetadataMap());
    } else if (item.hasEnd()) {
      Replies.notifyListener(options, item.getEnd().getMetadataMap());
      close();
    }
  }

  private void fail(RuntimeException error) {
    if (!closed) {
      failure = error;
      close();
    }
  }

  @Override
  public O next() {
    if (ahead == null && !hasNext()) {
      throw new NoSuchElementException("the stream has ended");
    }
    InvokeResponse message = ahead;
    ahead = null;
    return Replies.decode(target, action, message.getPayload());
  }

  @Override
  public void close() {
    if (!closed) {
      closed = true;
      source.close();
    }
  }
}
