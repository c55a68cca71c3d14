package io.callboard.sdk.internal;

import io.callboard.gateway.v1.GatewayServiceMethods;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.PublishRequest;
import io.callboard.gateway.v1.PublishResponse;
import io.callboard.gateway.v1.StreamActionRequest;
import io.callboard.gateway.v1.StreamActionResponse;
import io.callboard.gateway.v1.SubscribeRequest;
import io.callboard.gateway.v1.SubscribeResponse;
import io.callboard.sdk.CallException;
import io.callboard.type.v1.ActorId;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.ArrayDeque;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.LongFunction;

/**
 * The untyped implementation of a client. It starts calls in order and sends them over the stream that the router
 * chooses, or as unary requests to the current node.
 */
public final class ClientCore {
  private final IoLoop loop = new IoLoop("callboard-client");
  private final CallQueues queues = new CallQueues(loop::later);
  private final boolean streaming;
  /** On the event loop only. */
  private final NodeSelector<NodeChannel> nodes;
  private final CallRouter router;
  private final ArrayDeque<RetryingCall<?>> starting = new ArrayDeque<>();
  /** On the event loop only. */
  private final Set<RetryingCall<?>> active = new LinkedHashSet<>();
  /** On the event loop only. */
  private final Set<ChannelStream> subscriptions = new LinkedHashSet<>();
  private final Set<StreamingCall<?>> streams = ConcurrentHashMap.newKeySet();
  private boolean scheduled;
  private boolean closed;

  /**
   * Creates a client that connects on the first call.
   *
   * @param access the connection settings
   * @param streaming true to send calls over shared streams
   * @param routing true to open streams to the nodes that own the actors
   */
  public ClientCore(ConnectionSettings access, boolean streaming, boolean routing) {
    this.streaming = streaming;
    List<String> addresses = access.addresses();
    boolean failover = addresses.size() > 1;
    nodes = new NodeSelector<>(addresses, address -> NodeChannel.create(loop, access, address, failover));
    router = new CallRouter(nodes, new DirectStreams(loop, access), routing);
  }

  /**
   * Calls an action.
   *
   * @param request the call; its timeout is set for each attempt
   * @param name a description of the call, for error messages
   * @param timeoutMs the timeout, including retries
   * @param retry whether to retry where that is safe
   * @return a future that completes on the event loop, so user callbacks must not be attached to it directly
   */
  public CompletableFuture<InvokeResponse> invoke(
      InvokeRequest request, String name, long timeoutMs, boolean retry) {
    long ageMs = ageMs(request.getCreatedAtMs());
    ActorId actor = RouteTable.canonical(request.getActor());
    CallRouter.Call routed = router.newCall(actor);
    RetryingCall.OrderedSender<InvokeResponse> sender =
        (remainingMs, after, done) -> {
          InvokeRequest attempt = attempt(request, remainingMs).setAfterRequestId(after).build();
          return streaming
              ? routed.send(attempt, done)
              : unary(GatewayServiceMethods.INVOKE, attempt, remainingMs, done);
        };
    boolean delayed = request.getDelayMs() != 0 || request.getDueAtMs() != 0;
    RetryingCall.Ordering ordering = delayed ? null : send -> queues.add(actor, request.getRequestId(), routed, send);
    return start(new RetryingCall<>(loop, name, timeoutMs, ageMs, retry, sender, ordering, routed));
  }

  /**
   * Sends a query or a log read to the current node. The request is unary, so that a large page does not delay the
   * replies on the shared stream.
   *
   * @param request the call
   * @param name a description of the call, for error messages
   * @param timeoutMs the timeout, including retries
   * @param retry whether to retry where that is safe
   * @return a future that completes on the event loop
   */
  public CompletableFuture<InvokeResponse> read(InvokeRequest request, String name, long timeoutMs, boolean retry) {
    RetryingCall.Sender<InvokeResponse> sender =
        (remainingMs, done) -> unary(GatewayServiceMethods.INVOKE, attempt(request, remainingMs).build(), remainingMs, done);
    return start(new RetryingCall<>(loop, name, timeoutMs, 0, retry, sender));
  }

  /**
   * Subscribes once to a live query or a log.
   *
   * @param request the call
   * @param name a description of the call, for error messages
   * @param timeoutMs how long the first item may take, retries included
   * @param retry whether to retry where that is safe
   * @return the items of the stream
   */
  public TypedStream.Source watch(InvokeRequest request, String name, long timeoutMs, boolean retry) {
    return stream(request, name, timeoutMs, retry, remainingMs -> CallOptions.DEFAULT);
  }

  /**
   * Calls a streaming action.
   *
   * @param request the call
   * @param name a description of the call, for error messages
   * @param timeoutMs how long the whole stream may take, retries included
   * @param retry whether to retry where that is safe
   * @return the items of the stream
   */
  public TypedStream.Source stream(InvokeRequest request, String name, long timeoutMs, boolean retry) {
    return stream(request, name, timeoutMs, retry, ClientCore::deadlineOptions);
  }

  private TypedStream.Source stream(InvokeRequest request, String name, long timeoutMs, boolean retry, LongFunction<CallOptions> options) {
    StreamingCall<StreamActionResponse> stream = new StreamingCall<>(loop, streams::remove);
    RetryingCall.Sender<Void> sender =
        (remainingMs, done) -> {
          StreamActionRequest one = StreamActionRequest.newBuilder().setCall(attempt(request, remainingMs)).build();
          return open(stream, GatewayServiceMethods.STREAM_ACTION, one, options.apply(remainingMs), done);
        };
    begin(stream, new RetryingCall<>(loop, name, timeoutMs, ageMs(request.getCreatedAtMs()), retry, sender));
    return new TypedStream.Source() {
      @Override
      public StreamActionResponse take() throws InterruptedException {
        return stream.take();
      }

      @Override
      public void close() {
        stream.close();
      }
    };
  }

  /**
   * Calls a server-streaming method without an overall deadline.
   *
   * @param method the method
   * @param request the request
   * @param timeoutMs how long the first item may take, retries included
   * @param <Q> the request's type
   * @param <P> the items' type
   * @return the items of the stream
   */
  public <Q, P> StreamingCall<P> follow(MethodDescriptor<Q, P> method, Q request, long timeoutMs) {
    StreamingCall<P> stream = new StreamingCall<>(loop, streams::remove);
    RetryingCall.Sender<Void> sender = (remainingMs, done) -> open(stream, method, request, CallOptions.DEFAULT, done);
    begin(stream, new RetryingCall<>(loop, method.getBareMethodName(), timeoutMs, 0, true, sender));
    return stream;
  }

  private synchronized void begin(StreamingCall<?> stream, RetryingCall<Void> attempts) {
    stream.setAttempts(start(attempts));
    streams.add(stream);
  }

  private <Q, P> Runnable open(
      StreamingCall<P> stream, MethodDescriptor<Q, P> method, Q request, CallOptions options, BiConsumer<Void, CallException> done) {
    NodeChannel link = nodes.connection();
    link.reconnectNow();
    ClientCall<Q, P> call = link.channel().newCall(method, options);
    stream.start(call, withFailover(done));
    return send(link, call, request);
  }

  private static InvokeRequest.Builder attempt(InvokeRequest request, long remainingMs) {
    return request.toBuilder()
        .setTimeoutMs((int) Math.min(remainingMs, 0xFFFF_FFFFL))
        .setAgeMs(ageMs(request.getCreatedAtMs()));
  }

  /** Returns the age of a call. Both timestamps come from the local clock, so a constant clock offset cancels out. */
  private static long ageMs(long createdAtMs) {
    return Math.max(0, System.currentTimeMillis() - createdAtMs);
  }

  /**
   * Calls a unary method that is safe to repeat.
   *
   * @param method the method
   * @param request the request
   * @param timeoutMs the timeout, including retries
   * @param <Q> the request's type
   * @param <P> the response's type
   * @return a future that completes on the event loop
   */
  public <Q, P> CompletableFuture<P> query(MethodDescriptor<Q, P> method, Q request, long timeoutMs) {
    RetryingCall.Sender<P> sender = (remainingMs, done) -> unary(method, request, remainingMs, done);
    return start(new RetryingCall<>(loop, method.getBareMethodName(), timeoutMs, 0, true, sender));
  }

  /**
   * Publishes a message to a channel.
   *
   * @param request the publication; its timeout is set for each attempt
   * @param timeoutMs the timeout, including retries
   * @param retry whether to retry where that is safe
   * @return a future that completes on the event loop
   */
  public CompletableFuture<PublishResponse> publish(PublishRequest request, long timeoutMs, boolean retry) {
    long ageMs = ageMs(request.getCreatedAtMs());
    RetryingCall.Sender<PublishResponse> sender =
        (remainingMs, done) -> {
          PublishRequest attempt =
              request.toBuilder()
                  .setTimeoutMs((int) Math.min(remainingMs, 0xFFFF_FFFFL))
                  .setAgeMs(ageMs(request.getCreatedAtMs()))
                  .build();
          return unary(GatewayServiceMethods.PUBLISH, attempt, remainingMs, done);
        };
    String name = "the publication to " + request.getChannel();
    return start(new RetryingCall<>(loop, name, timeoutMs, ageMs, retry, sender));
  }

  /**
   * Subscribes to channels.
   *
   * @param request the channels and the resume token
   * @return the subscription, which is opened in the background
   */
  public ChannelStream subscribe(SubscribeRequest request) {
    ChannelStream made = new ChannelStream(loop, request, this::openStream, subscriptions::remove);
    synchronized (this) {
      if (closed) {
        throw new IllegalStateException("the client is closed");
      }
    }
    loop.nextTick(
        () -> {
          subscriptions.add(made);
          made.proceed();
        });
    return made;
  }

  /** Closes the connection. Calls in flight fail. */
  public void close() {
    synchronized (this) {
      closed = true;
    }
    loop.nextTick(
        () -> {
          startAll();
          queues.stop();
          List.copyOf(active).forEach(RetryingCall::close);
          List.copyOf(subscriptions).forEach(ChannelStream::close);
          streams.forEach(StreamingCall::close);
          router.close();
          nodes.each(NodeChannel::close);
          loop.close();
        });
  }

  private <R> CompletableFuture<R> start(RetryingCall<R> call) {
    synchronized (this) {
      if (closed) {
        throw new IllegalStateException("the client is closed");
      }
      starting.add(call);
      if (scheduled) {
        return call.future();
      }
      scheduled = true;
    }
    loop.nextTick(this::startAll);
    return call.future();
  }

  private void startAll() {
    while (true) {
      RetryingCall<?> call;
      synchronized (this) {
        call = starting.poll();
        if (call == null) {
          scheduled = false;
          return;
        }
      }
      active.add(call);
      call.start(active::remove);
    }
  }

  /** Wraps {@code done} so that the client fails over if the error shows that the current node is unavailable. */
  private <P> BiConsumer<P, CallException> withFailover(BiConsumer<P, CallException> done) {
    String address = nodes.address();
    return (reply, error) -> {
      if (error != null) {
        nodes.failed(address, error);
      }
      done.accept(reply, error);
    };
  }

  private <Q, P> Runnable unary(
      MethodDescriptor<Q, P> method, Q request, long remainingMs, BiConsumer<P, CallException> whenDone) {
    BiConsumer<P, CallException> done = withFailover(whenDone);
    NodeChannel link = nodes.connection();
    link.reconnectNow();
    ClientCall<Q, P> call = link.channel().newCall(method, deadlineOptions(remainingMs));
    call.start(
        new ClientCall.Listener<>() {
          private P response;

          @Override
          public void onMessage(P message) {
            response = message;
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            loop.onLoop(
                () -> {
                  if (status.isOk() && response != null) {
                    done.accept(response, null);
                  } else {
                    done.accept(null, Statuses.exception(status, trailers));
                  }
                });
          }
        },
        new Metadata());
    call.request(2);
    return send(link, call, request);
  }

  /**
   * Returns a gRPC deadline that is slightly later than the call's timeout. The caller then gets
   * Callboard's timeout error instead of gRPC's.
   */
  private static CallOptions deadlineOptions(long remainingMs) {
    return CallOptions.DEFAULT.withDeadlineAfter(remainingMs + RetryingCall.GRACE_MS + 50, TimeUnit.MILLISECONDS);
  }

  /** Sends the single request of a call. Returns a callback that cancels the call. */
  private <Q> Runnable send(NodeChannel link, ClientCall<Q, ?> call, Q request) {
    call.sendMessage(request);
    call.halfClose();
    cancelIfUnresponsive(link, call);
    return () -> call.cancel("cancelled by the caller", null);
  }

  /**
   * Cancels the call if the channel is not ready in time. Otherwise a node that accepts the connection but never
   * responds would block the call.
   */
  private void cancelIfUnresponsive(NodeChannel link, ClientCall<?, ?> call) {
    if (link.channel().getState(false) != ConnectivityState.READY) {
      loop.later(
          () -> {
            if (link.channel().getState(false) != ConnectivityState.READY) {
              call.cancel("no connection within " + NodeChannel.CONNECT_TIMEOUT_MS + " ms", null);
            }
          },
          NodeChannel.CONNECT_TIMEOUT_MS);
    }
  }

  private ChannelStream.Opened openStream(
      SubscribeRequest request, Consumer<SubscribeResponse> received, Consumer<CallException> ended) {
    String address = nodes.address();
    NodeChannel link = nodes.connection();
    link.reconnectNow();
    ClientCall<SubscribeRequest, SubscribeResponse> call =
        link.channel().newCall(GatewayServiceMethods.SUBSCRIBE, CallOptions.DEFAULT);
    call.start(
        new ClientCall.Listener<>() {
          private volatile boolean accepted;

          @Override
          public void onHeaders(Metadata headers) {
            accepted = true;
          }

          @Override
          public void onMessage(SubscribeResponse message) {
            loop.onLoop(() -> received.accept(message));
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            loop.onLoop(
                () -> {
                  CallException cause = Statuses.subscriptionLost(status, trailers, accepted);
                  nodes.failed(address, cause);
                  ended.accept(cause);
                });
          }
        },
        new Metadata());
    call.sendMessage(request);
    call.halfClose();
    cancelIfUnresponsive(link, call);
    return new ChannelStream.Opened() {
      @Override
      public void request(int items) {
        call.request(items);
      }

      @Override
      public void cancel() {
        call.cancel("the subscription was closed", null);
      }
    };
  }

  /**
   * Waits for a call.
   *
   * @param future the result of {@link #invoke} or {@link #query}
   * @param name a description of the call, for error messages
   * @param <R> the type of the response
   * @return the reply
   */
  public static <R> R await(CompletableFuture<R> future, String name) {
    return RetryingCall.await(future, name);
  }
}
