package io.callboard.sdk.internal;

import io.callboard.host.v1.ConnectRequest;
import io.callboard.host.v1.HostFrame;
import io.grpc.ClientCall;
import java.util.ArrayDeque;

/**
 * The send buffer for frames to the node. Any thread may add frames. The event loop sends the
 * frames that accumulated since its last tick as one message. While the transport is congested,
 * frames queue up here. The queue is bounded, because the session accepts only a limited number of
 * turns at a time.
 */
final class FrameSendBuffer {
  private final IoLoop loop;
  private final ClientCall<ConnectRequest, ?> call;
  private final ArrayDeque<HostFrame> frames = new ArrayDeque<>();
  private int messageBytesMax = 1024 * 1024;
  private boolean scheduled;
  private boolean closed;
  private Runnable whenEmpty;

  FrameSendBuffer(IoLoop loop, ClientCall<ConnectRequest, ?> call) {
    this.loop = loop;
    this.call = call;
  }

  /** Lowers the maximum message size to the node's limit. */
  synchronized void limit(int bytesMax) {
    if (bytesMax > 0) {
      messageBytesMax = Math.min(messageBytesMax, bytesMax);
    }
  }

  void add(HostFrame frame) {
    synchronized (this) {
      if (closed) {
        return;
      }
      frames.add(frame);
      if (scheduled) {
        return;
      }
      scheduled = true;
    }
    loop.nextTick(this::flush);
  }

  /** Flushes the buffer, and runs the action once all frames have been passed to the transport. */
  void flushThen(Runnable action) {
    synchronized (this) {
      whenEmpty = action;
    }
    loop.onLoop(this::flush);
  }

  /** Discards the buffered frames and ignores any that are added later. */
  synchronized void close() {
    closed = true;
    frames.clear();
    whenEmpty = null;
  }

  /**
   * Sends the buffered frames. Runs on the event loop. Stops if the transport is congested. The transport's onReady
   * callback later calls this method again.
   */
  void flush() {
    while (true) {
      ConnectRequest message;
      Runnable finished = null;
      synchronized (this) {
        if (closed) {
          return;
        }
        if (frames.isEmpty()) {
          scheduled = false;
          finished = whenEmpty;
          whenEmpty = null;
          message = null;
        } else if (!call.isReady()) {
          scheduled = false;
          return;
        } else {
          message = take();
        }
      }
      if (message == null) {
        if (finished != null) {
          finished.run();
        }
        return;
      }
      call.sendMessage(message);
    }
  }

  private ConnectRequest take() {
    ConnectRequest.Builder message = ConnectRequest.newBuilder();
    // Allow 6 extra bytes per frame, the most that its protobuf tag and length can take.
    int bytes = 0;
    while (!frames.isEmpty()) {
      int size = frames.peek().getSerializedSize() + 6;
      if (bytes > 0 && bytes + size > messageBytesMax) {
        break;
      }
      bytes += size;
      message.addFrames(frames.poll());
    }
    return message.build();
  }
}
