package io.callboard.sdk.internal;

import io.callboard.gateway.v1.SubscribeRequest;
import io.callboard.gateway.v1.SubscribeResponse;
import io.callboard.sdk.CallException;
import io.callboard.sdk.RetryAdvice;
import java.util.ArrayDeque;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * The untyped implementation of a subscription: a stream that reconnects when it breaks, and a bounded queue of
 * received items. When the queue is full, no more items are requested, so the node can detect a slow subscriber.
 *
 * <p>The stream is confined to the event loop. The queue is shared with the reading thread and guarded by this object's
 * lock.
 */
public final class ChannelStream {
  /** The maximum number of items that are queued or requested but not yet read. */
  static final int ITEMS_AHEAD = 256;

  /** Opens subscription streams. Implemented by the client. */
  interface Opener {
    /**
     * Opens a stream to the current node. Runs on the event loop.
     *
     * @param request the channels and the resume token
     * @param received called with each item, on the event loop
     * @param ended called once with the reason why the stream ended, on the event loop
     * @return the open stream
     */
    Opened open(SubscribeRequest request, Consumer<SubscribeResponse> received, Consumer<CallException> ended);
  }

  /** An open stream. */
  interface Opened {
    /** Requests more items. */
    void request(int items);

    /** Ends the stream. */
    void cancel();
  }

  private final IoLoop loop;
  private final Opener opener;
  private final Consumer<ChannelStream> onFinished;

  // Accessed only on the event loop.
  private SubscribeRequest request;
  private Opened stream;
  private int requested;
  private int failures;
  private boolean waiting = true;
  /** The generation of the current stream, used to ignore late callbacks from earlier streams. */
  private int number;

  // Guarded by this object's lock.
  private final ArrayDeque<SubscribeResponse> items = new ArrayDeque<>();
  private boolean confirmed;
  private String firstToken = "";
  private boolean closed;
  private CallException failure;

  ChannelStream(IoLoop loop, SubscribeRequest request, Opener opener, Consumer<ChannelStream> onFinished) {
    this.loop = loop;
    this.request = request;
    this.opener = opener;
    this.onFinished = onFinished;
  }

  // === called by the reading thread ===

  /**
   * Waits for an item.
   *
   * @param nanos the timeout in nanoseconds
   * @return the item, or null if the timeout expires or the subscription is closed
   * @throws CallException if the subscription failed with an error that is not retryable
   * @throws InterruptedException if the thread is interrupted
   */
  public SubscribeResponse take(long nanos) throws InterruptedException {
    SubscribeResponse item;
    synchronized (this) {
      await(nanos, () -> !items.isEmpty());
      item = closed ? null : items.poll();
      if (item == null && failure != null) {
        throw failure;
      }
    }
    if (item != null) {
      loop.onLoop(this::proceed);
    }
    return item;
  }

  /**
   * Waits until a node has confirmed the subscription.
   *
   * @param nanos the timeout in nanoseconds
   * @return false if the timeout expires
   * @throws CallException if the subscription failed with an error that is not retryable
   * @throws InterruptedException if the thread is interrupted
   */
  public synchronized boolean awaitConfirmed(long nanos) throws InterruptedException {
    await(nanos, () -> confirmed);
    if (!confirmed && failure != null) {
      throw failure;
    }
    return confirmed;
  }

  private void await(long nanos, BooleanSupplier condition) throws InterruptedException {
    long start = System.nanoTime();
    while (!condition.getAsBoolean() && !closed && failure == null) {
      long leftMs = (nanos - (System.nanoTime() - start)) / 1_000_000;
      if (leftMs <= 0) {
        return;
      }
      wait(leftMs);
    }
  }

  /**
   * Returns the resume token from the first confirmation of the subscription.
   *
   * @return the token, or an empty string before the confirmation
   */
  public synchronized String firstToken() {
    return firstToken;
  }

  /** Closes the subscription. May be called from any thread. */
  public void close() {
    synchronized (this) {
      closed = true;
      notifyAll();
    }
    loop.onLoop(this::cancelStream);
  }

  // === on the event loop ===

  /** Requests as many items as the queue has capacity for, opening the stream first if necessary. */
  void proceed() {
    int capacity;
    synchronized (this) {
      if (closed || failure != null) {
        return;
      }
      capacity = ITEMS_AHEAD - items.size() - requested;
    }
    if (capacity <= 0) {
      return;
    }
    if (stream == null && waiting) {
      waiting = false;
      open();
    }
    // The stream is null here if it failed synchronously in open().
    if (stream != null) {
      requested += capacity;
      stream.request(capacity);
    }
  }

  private void open() {
    int mine = ++number;
    boolean[] over = new boolean[1];
    Opened opened =
        opener.open(
            request,
            item -> {
              if (mine == number) {
                received(item);
              }
            },
            cause -> {
              over[0] = true;
              if (mine == number) {
                ended(cause);
              }
            });
    stream = over[0] ? null : opened;
  }

  private void received(SubscribeResponse item) {
    requested--;
    failures = 0;
    switch (item.getItemCase()) {
      case SUBSCRIBED -> {
        continueAfter(item.getSubscribed().getResumeToken());
        synchronized (this) {
          firstToken = confirmed ? firstToken : item.getSubscribed().getResumeToken();
          confirmed = true;
          notifyAll();
        }
        proceed();
      }
      case MESSAGE -> {
        continueAfter(item.getMessage().getResumeToken());
        add(item);
      }
      case MISSED -> add(item);
      default -> proceed();
    }
  }

  private void continueAfter(String token) {
    request = request.toBuilder().setResumeToken(token).build();
  }

  private synchronized void add(SubscribeResponse item) {
    items.add(item);
    notifyAll();
  }

  private void ended(CallException cause) {
    stream = null;
    number++;
    requested = 0;
    synchronized (this) {
      if (closed) {
        return;
      }
      if (cause.retry() == RetryAdvice.NEVER) {
        failure = cause;
        notifyAll();
        onFinished.accept(this);
        return;
      }
    }
    failures++;
    long delayMs = Math.max(IoLoop.backoffMs(failures, false), cause.retryAfter().toMillis());
    loop.later(
        () -> {
          waiting = true;
          proceed();
        },
        delayMs);
  }

  private void cancelStream() {
    onFinished.accept(this);
    if (stream != null) {
      stream.cancel();
      stream = null;
      number++;
    }
  }
}
