package io.callboard.sdk.internal;

import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.InvokeStreamResponse;
import io.callboard.gateway.v1.NodeIdentity;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.type.v1.ActorId;
import io.grpc.ConnectivityState;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** A stream to an advertised address, on its own connection. It is never reopened. Confined to the event loop. */
final class DirectStream implements RoutedStream, StreamTransport.Observer {
  /** A node that is silent for this long with calls in flight is asked for its identity. */
  private static final long PROBE_AFTER_MS = 1_000;
  /** The node must then send something within this time. */
  private static final long PROBE_TIMEOUT_MS = 3_000;

  private enum State {
    CONNECTING,
    READY,
    /** The stream takes no new calls, and closes once its calls are answered. */
    DRAINING,
    CLOSED
  }

  private final RouteTable.Node node;
  private final NodeChannel link;
  private final Cooldown cooldown;
  private final Consumer<DirectStream> whenClosed;
  private final StreamTransport transport;
  private State state = State.CONNECTING;
  private boolean probing;
  private long silentSinceNanos;
  private Runnable cancelTimer;

  DirectStream(RouteTable.Node node, NodeChannel link, Cooldown cooldown, Consumer<DirectStream> whenClosed) {
    this.node = node;
    this.link = link;
    this.cooldown = cooldown;
    this.whenClosed = whenClosed;
    this.transport = new StreamTransport(link, false, this);
  }

  void start() {
    probe(NodeChannel.CONNECT_TIMEOUT_MS);
  }

  @Override
  public boolean takesCalls() {
    return state == State.READY;
  }

  boolean isRetired() {
    return state == State.DRAINING || state == State.CLOSED;
  }

  @Override
  public boolean binds(ActorId actor) {
    return true;
  }

  @Override
  public Runnable send(InvokeRequest request, BiConsumer<InvokeResponse, CallException> done) {
    if (cancelTimer == null) {
      silentSinceNanos = System.nanoTime();
      setTimer(this::checkSilence, PROBE_AFTER_MS);
    }
    Runnable cancel =
        transport.send(
            request,
            (reply, error) -> {
              if (error != null && NodeSelector.causesFailover(error)) {
                backOff();
              } else if (state == State.READY) {
                cooldown.reset();
              }
              done.accept(reply, error);
              closeIfDrained();
            });
    return () -> {
      cancel.run();
      closeIfDrained();
    };
  }

  @Override
  public void received(InvokeStreamResponse message) {
    if (message.hasIdentity()) {
      identified(message.getIdentity());
    }
    silentSinceNanos = System.nanoTime();
    if (probing && state != State.CONNECTING) {
      probing = false;
      checkSilence();
    }
  }

  private void identified(NodeIdentity identity) {
    if (identity.getNodeId() != node.id() || !identity.getClusterId().equals(node.cluster())) {
      fail("the address leads to another node");
    } else if (state == State.CONNECTING) {
      state = State.READY;
      // gRPC does not report GOAWAY to an open stream, but the channel changes its state.
      link.channel().notifyWhenStateChanged(ConnectivityState.READY, () -> link.loop().nextTick(this::backOff));
    }
  }

  /** Reports every status as CONNECTION_LOST, so that the calls are retried on the primary stream. */
  @Override
  public CallException ended(CallException cause) {
    backOff();
    closeIfDrained();
    return connectionLost(cause.getMessage());
  }

  /** Closes the stream at once, and fails its calls. */
  void fail(String cause) {
    backOff();
    close(cause);
  }

  void retire() {
    if (!isRetired()) {
      state = State.DRAINING;
      closeIfDrained();
    }
  }

  private void backOff() {
    if (!isRetired()) {
      cooldown.start(System.nanoTime());
      retire();
    }
  }

  private void closeIfDrained() {
    if (state == State.DRAINING && transport.isIdle()) {
      close("it is no longer used");
    }
  }

  private void close(String cause) {
    if (state != State.CLOSED) {
      state = State.CLOSED;
      stopTimer();
      transport.abandon(connectionLost(cause));
      link.close();
      whenClosed.accept(this);
    }
  }

  private CallException connectionLost(String cause) {
    String message = "the direct stream to " + node.address() + " failed: " + cause;
    return new CallException(ErrorCode.UNAVAILABLE, "CONNECTION_LOST", message, RetryAdvice.SAME_ID);
  }

  private void checkSilence() {
    long remainingMs = PROBE_AFTER_MS - TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - silentSinceNanos);
    if (transport.isIdle()) {
      stopTimer();
    } else if (remainingMs > 0) {
      setTimer(this::checkSilence, remainingMs);
    } else {
      // The timeout starts only now, so that a client that was paused does not blame the node.
      probe(PROBE_TIMEOUT_MS);
    }
  }

  private void probe(long timeoutMs) {
    probing = true;
    transport.requestIdentity();
    setTimer(() -> fail("no response within " + timeoutMs + " ms"), timeoutMs);
  }

  private void setTimer(Runnable task, long delayMs) {
    stopTimer();
    cancelTimer = link.loop().later(task, delayMs);
  }

  private void stopTimer() {
    if (cancelTimer != null) {
      cancelTimer.run();
      cancelTimer = null;
    }
  }
}
