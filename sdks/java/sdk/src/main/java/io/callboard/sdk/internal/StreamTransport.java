package io.callboard.sdk.internal;

import io.callboard.gateway.v1.GatewayServiceMethods;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.InvokeStreamRequest;
import io.callboard.gateway.v1.InvokeStreamResponse;
import io.callboard.gateway.v1.StreamCall;
import io.callboard.gateway.v1.StreamReply;
import io.callboard.sdk.CallException;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Map;
import java.util.function.BiConsumer;

/**
 * Sends a client's calls to one node over a single stream, batching the calls of each tick into one message. Confined
 * to the event loop.
 */
final class StreamTransport {
  private static final int MESSAGE_BYTES_MAX = 1024 * 1024;
  private static final int MESSAGES_AHEAD = 4;

  /** Sees the events of a stream before its calls do. */
  interface Observer {
    void received(InvokeStreamResponse message);

    /** Returns the error for the calls in flight. */
    CallException ended(CallException cause);
  }

  private final NodeChannel link;
  private final boolean wantsRoutes;
  private final Observer observer;
  private final IoLoop loop;
  private final Map<Long, BiConsumer<InvokeResponse, CallException>> pending = new HashMap<>();
  private final ArrayDeque<StreamCall> calls = new ArrayDeque<>();
  private final ArrayDeque<Long> cancels = new ArrayDeque<>();
  private ClientCall<InvokeStreamRequest, InvokeStreamResponse> stream;
  private boolean flushScheduled;
  private boolean firstMessage;
  private boolean wantsIdentity;
  private long lastStreamId;

  StreamTransport(NodeChannel link, boolean wantsRoutes, Observer observer) {
    this.link = link;
    this.wantsRoutes = wantsRoutes;
    this.observer = observer;
    this.loop = link.loop();
  }

  /** Adds the call to the next batch. Returns a callback that cancels it. */
  Runnable send(InvokeRequest request, BiConsumer<InvokeResponse, CallException> done) {
    long streamId = ++lastStreamId;
    pending.put(streamId, done);
    calls.add(StreamCall.newBuilder().setStreamId(streamId).setCall(request).build());
    schedule();
    return () -> {
      if (pending.remove(streamId) != null) {
        cancels.add(streamId);
        schedule();
      }
    };
  }

  /** Asks the node for its identity in the next message. */
  void requestIdentity() {
    wantsIdentity = true;
    schedule();
  }

  /** Returns true if no call is in flight. */
  boolean isIdle() {
    return pending.isEmpty();
  }

  private void schedule() {
    if (!flushScheduled) {
      flushScheduled = true;
      loop.nextTick(this::flush);
    }
  }

  private void flush() {
    flushScheduled = false;
    if (stream == null) {
      if (calls.isEmpty() && !wantsIdentity) {
        cancels.clear();
        return;
      }
      open();
    }
    // If open() fails synchronously, it fails the queued calls and leaves the stream null.
    while (stream != null && stream.isReady() && (wantsIdentity || !calls.isEmpty() || !cancels.isEmpty())) {
      stream.sendMessage(take());
    }
  }

  private InvokeStreamRequest take() {
    InvokeStreamRequest.Builder message = InvokeStreamRequest.newBuilder();
    message.setWantRoutes(wantsRoutes && firstMessage).setWantIdentity(wantsIdentity);
    firstMessage = false;
    wantsIdentity = false;
    int bytes = 0;
    while (!calls.isEmpty()) {
      int size = calls.peek().getSerializedSize() + 6;
      if (bytes > 0 && bytes + size > MESSAGE_BYTES_MAX) {
        break;
      }
      bytes += size;
      message.addCalls(calls.poll());
    }
    message.addAllCancels(cancels);
    cancels.clear();
    return message.build();
  }

  private void open() {
    link.reconnectNow();
    ClientCall<InvokeStreamRequest, InvokeStreamResponse> opened =
        link.channel().newCall(GatewayServiceMethods.INVOKE_STREAM, CallOptions.DEFAULT);
    stream = opened;
    firstMessage = true;
    Listener listener = new Listener(opened);
    opened.start(listener, new Metadata());
    opened.request(MESSAGES_AHEAD);
    // Without this timeout, a node that accepts the connection but never responds would block the calls.
    loop.later(listener::cancelIfUnresponsive, NodeChannel.CONNECT_TIMEOUT_MS);
  }

  private void closed(ClientCall<?, ?> which, CallException cause) {
    if (which == stream) {
      abandon(observer.ended(cause));
    }
  }

  /** Fails the calls in flight, and ignores the rest of the stream. */
  void abandon(CallException cause) {
    stream = null;
    wantsIdentity = false;
    calls.clear();
    cancels.clear();
    var lost = new ArrayList<>(pending.values());
    pending.clear();
    lost.forEach(done -> done.accept(null, cause));
  }

  private final class Listener extends ClientCall.Listener<InvokeStreamResponse> {
    private final ClientCall<?, ?> mine;
    private volatile boolean connected;
    /** True once the node has accepted the stream. */
    private volatile boolean accepted;

    Listener(ClientCall<?, ?> mine) {
      this.mine = mine;
    }

    void cancelIfUnresponsive() {
      if (!connected) {
        mine.cancel("no connection within " + NodeChannel.CONNECT_TIMEOUT_MS + " ms", null);
      }
    }

    @Override
    public void onHeaders(Metadata headers) {
      accepted = true;
    }

    @Override
    public void onMessage(InvokeStreamResponse message) {
      loop.onLoop(
          () -> {
            if (mine != stream) {
              return;
            }
            observer.received(message);
            for (StreamReply reply : message.getRepliesList()) {
              var done = pending.remove(reply.getStreamId());
              if (done != null && reply.hasError()) {
                done.accept(null, Wire.exception(reply.getError()));
              } else if (done != null) {
                done.accept(reply.getResponse(), null);
              }
            }
            mine.request(1);
          });
    }

    @Override
    public void onReady() {
      connected = true;
      loop.onLoop(StreamTransport.this::flush);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      loop.onLoop(() -> closed(mine, Statuses.streamLost(status, trailers, accepted)));
    }
  }
}
