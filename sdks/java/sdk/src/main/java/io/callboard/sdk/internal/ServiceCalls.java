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

/** Plain gRPC calls at the node in use, whose replies the calling thread waits for. */
public final class ServiceCalls {
  private final Loop loop = new Loop("callboard-services");
  /** Guarded by itself. */
  private final Nodes<Link> nodes;

  private volatile boolean closed;

  /**
   * Prepares the connections.
   *
   * @param access how the nodes are reached
   */
  public ServiceCalls(Access access) {
    boolean failover = access.addresses().size() > 1;
    nodes = new Nodes<>(access.addresses(), address -> new Link(loop, access, address, failover));
  }

  /**
   * Starts a call.
   *
   * @param method what to call
   * @param request its one request
   * @param headers what goes with it
   * @param timeout null for none
   * @param <Q> the request's type
   * @param <P> the reply's type
   * @return the replies; closing it cancels the call
   */
  public <Q, P> Stream<P> start(MethodDescriptor<Q, P> method, Q request, Metadata headers, Duration timeout) {
    Objects.requireNonNull(request, "request");
    if (closed) {
      throw new IllegalStateException("the client is closed");
    }
    Link link;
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
    return StreamSupport.stream(reader, false).onClose(() -> call.cancel("nobody reads any longer", null));
  }

  /** Closes the connections. */
  public void close() {
    closed = true;
    nodes.each(Link::close);
    loop.close();
  }

  /** Asks for a message when the one before is taken, so that a slow reader holds the server back. */
  private final class Reader<P> extends Spliterators.AbstractSpliterator<P> {
    private final ClientCall<?, P> call;
    /** At most one message, and an empty item for the end. */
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
      // For whoever asks again.
      arrived.add(next);
      if (failure != null) {
        throw failure;
      }
      return false;
    }
  }

  /** Other servers than nodes give no details, and their INTERNAL or UNKNOWN is no lost connection. */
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
