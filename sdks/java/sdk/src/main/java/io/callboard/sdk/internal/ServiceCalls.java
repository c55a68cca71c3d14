package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** Makes blocking plain gRPC calls to the current node. */
public final class ServiceCalls {
  private final IoLoop loop = new IoLoop("callboard-services");
  /** Access only while synchronized on {@code nodes}. */
  private final NodeSelector<NodeChannel> nodes;

  private volatile boolean closed;

  /**
   * Creates the channels.
   *
   * @param access the connection settings
   */
  public ServiceCalls(ConnectionSettings access) {
    boolean failover = access.addresses().size() > 1;
    nodes = new NodeSelector<>(access.addresses(), address -> NodeChannel.create(loop, access, address, failover));
  }

  /**
   * Starts a call.
   *
   * @param method the method
   * @param request the request
   * @param headers the request headers
   * @param timeout the timeout; null for none
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the replies; closing it cancels the call
   */
  public <Q, P> Stream<P> start(MethodDescriptor<Q, P> method, Q request, Metadata headers, Duration timeout) {
    Objects.requireNonNull(request, "request");
    if (closed) {
      throw new IllegalStateException("the client is closed");
    }
    NodeChannel link;
    synchronized (nodes) {
      link = nodes.connection();
    }
    link.reconnectNow();
    CallOptions options = CallOptions.DEFAULT;
    if (timeout != null) {
      options = options.withDeadlineAfter(timeout.toMillis(), TimeUnit.MILLISECONDS);
    }
    ClientCall<Q, P> call = link.channel().newCall(method, options);
    Reader<P> reader = new Reader<>(call);
    call.start(reader.listener(link.address()), headers);
    call.request(1);
    call.sendMessage(request);
    call.halfClose();
    return StreamSupport.stream(reader, false).onClose(() -> call.cancel("the stream was closed by the caller", null));
  }

  /** Closes the connections. */
  public void close() {
    closed = true;
    nodes.each(NodeChannel::close);
    loop.close();
  }

  /** Requests each message only after the previous one was read, so that a slow reader applies backpressure. */
  private final class Reader<P> extends Spliterators.AbstractSpliterator<P> {
    private final ClientCall<?, P> call;
    /** Holds at most one unread message. An empty Optional marks the end of the stream. */
    private final BlockingQueue<Optional<P>> arrived = new LinkedBlockingQueue<>();

    private volatile CallException failure;

    Reader(ClientCall<?, P> call) {
      super(Long.MAX_VALUE, Spliterator.ORDERED | Spliterator.NONNULL);
      this.call = call;
    }

    ClientCall.Listener<P> listener(String address) {
      return new ClientCall.Listener<>() {
        @Override
        public void onMessage(P message) {
          arrived.add(Optional.of(message));
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
          if (!status.isOk()) {
            failure = explain(status, trailers);
            synchronized (nodes) {
              nodes.failed(address, failure);
            }
          }
          arrived.add(Optional.empty());
        }
      };
    }

    @Override
    public boolean tryAdvance(Consumer<? super P> action) {
      Optional<P> next;
      try {
        next = arrived.take();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        call.cancel("interrupted", e);
        throw new CallException(ErrorCode.CANCELLED, "CANCELLED", "interrupted; the call may have run", RetryAdvice.SAME_ID);
      }
      if (next.isPresent()) {
        call.request(1);
        action.accept(next.get());
        return true;
      }
      // Put the end marker back, so that later calls do not block.
      arrived.add(next);
      if (failure != null) {
        throw failure;
      }
      return false;
    }
  }

  /**
   * Converts a gRPC status to an exception. Elsewhere in the SDK, INTERNAL or UNKNOWN without
   * Callboard's error details means a lost connection. That rule does not apply here, because an
   * ordinary gRPC server never sends those details.
   */
  private static CallException explain(Status status, Metadata trailers) {
    ErrorCode code = ErrorCode.of(status.getCode().value());
    CallException explained;
    try {
      explained = Statuses.exception(status, trailers);
    } catch (IllegalArgumentException unreadableDetails) {
      explained = Statuses.exception(status, new Metadata());
    }
    return explained.code() == code ? explained : new CallException(code, code.name(), status.toString(), RetryAdvice.NEVER);
  }
}
