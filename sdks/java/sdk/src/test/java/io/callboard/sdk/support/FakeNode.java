package io.callboard.sdk.support;

import io.callboard.gateway.v1.GatewayServiceMethods;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.InvokeStreamRequest;
import io.callboard.gateway.v1.InvokeStreamResponse;
import io.callboard.gateway.v1.StreamCall;
import io.callboard.gateway.v1.StreamReply;
import io.callboard.gateway.v1.SubscribeRequest;
import io.callboard.gateway.v1.SubscribeResponse;
import io.callboard.host.v1.ConnectRequest;
import io.callboard.host.v1.ConnectResponse;
import io.callboard.host.v1.HostServiceMethods;
import io.callboard.host.v1.Welcome;
import io.callboard.sdk.Client;
import io.callboard.sdk.Host;
import io.grpc.InsecureServerCredentials;
import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCredentials;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** A node that a test controls. It passes host sessions and gateway calls to the test as they arrive. */
public final class FakeNode implements AutoCloseable {
  /** How long a test waits for anything before it fails. */
  public static final long TIMEOUT_S = 120;

  public static final Duration TIMEOUT = Duration.ofSeconds(TIMEOUT_S);

  private final BlockingQueue<FakeSession> sessions = new LinkedBlockingQueue<>();
  private final BlockingQueue<FakeCall> calls = new LinkedBlockingQueue<>();
  private final Server server;

  /** Starts on a free port. */
  public FakeNode() {
    this(0, InsecureServerCredentials.create(), new FakeAuthenticator());
  }

  /** Starts on this port with the given transport credentials and authenticator. */
  public FakeNode(int port, ServerCredentials credentials, FakeAuthenticator authenticator) {
    ServerServiceDefinition hosts =
        ServerServiceDefinition.builder("callboard.host.v1.HostService")
            .addMethod(HostServiceMethods.CONNECT, this::connect)
            .build();
    ServerServiceDefinition gateway =
        ServerServiceDefinition.builder("callboard.gateway.v1.GatewayService")
            .addMethod(GatewayServiceMethods.INVOKE_STREAM, this::invokeStream)
            .addMethod(GatewayServiceMethods.INVOKE, this::invoke)
            .addMethod(GatewayServiceMethods.SUBSCRIBE, this::subscribe)
            .build();
    try {
      server =
          NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", port), credentials)
              .intercept(authenticator)
              .permitKeepAliveTime(1, TimeUnit.SECONDS)
              .permitKeepAliveWithoutCalls(true)
              .executor(Executors.newSingleThreadExecutor(FakeNode::daemon))
              .addService(hosts)
              .addService(gateway)
              .build()
              .start();
    } catch (IOException e) {
      throw new AssertionError(e);
    }
  }

  private static Thread daemon(Runnable task) {
    Thread thread = new Thread(task, "fake-node");
    thread.setDaemon(true);
    return thread;
  }

  /** Returns the address that hosts and clients connect to. */
  public String address() {
    return "127.0.0.1:" + port();
  }

  /** Returns the port. */
  public int port() {
    return server.getPort();
  }

  /** Returns a client builder whose call timeout is the test timeout. */
  public static Client.Builder clientBuilder() {
    return Client.builder().timeout(TIMEOUT);
  }

  /** Returns a builder for a host that connects to this node, and that does not drain on a signal. */
  public Host.Builder hostBuilder() {
    return Host.builder().server(address()).drainOnSignal(false);
  }

  /** Accepts the next host session and its registration. */
  public FakeSession session() throws InterruptedException {
    return welcome(Welcome.newBuilder().setProtocolMajor(1).setSessionId(1)).accept();
  }

  /**
   * Responds to the Hello of the next session. Returns false if the host then closes the session without registering.
   */
  public boolean registersAfter(Welcome.Builder welcome) throws InterruptedException {
    return takeOrFail(sessions, "a host session").greet(welcome);
  }

  /** Welcomes the next host session and waits for its Register. If Welcome is late, the host opens another session. */
  public FakeSession welcome(Welcome.Builder welcome) throws InterruptedException {
    while (true) {
      FakeSession session = takeOrFail(sessions, "a host session");
      if (session.greet(welcome)) {
        return session;
      }
    }
  }

  /** Waits for the next call from a client. */
  public FakeCall call() throws InterruptedException {
    return takeOrFail(calls, "a call");
  }

  /** Returns the next call, or null if none arrives in time. */
  public FakeCall callWithin(long milliseconds) throws InterruptedException {
    return calls.poll(milliseconds, TimeUnit.MILLISECONDS);
  }

  /** Takes the next item from a queue, or fails the test on a timeout. */
  static <T> T takeOrFail(BlockingQueue<T> queue, String what) throws InterruptedException {
    T thing = queue.poll(TIMEOUT_S, TimeUnit.SECONDS);
    if (thing == null) {
      throw new AssertionError("waited in vain for " + what);
    }
    return thing;
  }

  @Override
  public void close() {
    server.shutdownNow();
    try {
      server.awaitTermination(TIMEOUT_S, TimeUnit.SECONDS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private ServerCall.Listener<ConnectRequest> connect(
      ServerCall<ConnectRequest, ConnectResponse> call, Metadata headers) {
    FakeSession session = new FakeSession(call);
    call.sendHeaders(new Metadata());
    call.request(1);
    sessions.add(session);
    return session.listener();
  }

  private ServerCall.Listener<InvokeStreamRequest> invokeStream(
      ServerCall<InvokeStreamRequest, InvokeStreamResponse> call, Metadata headers) {
    call.sendHeaders(new Metadata());
    call.request(1);
    return new ServerCall.Listener<>() {
      private int messages;

      @Override
      public void onMessage(InvokeStreamRequest message) {
        messages++;
        for (StreamCall one : message.getCallsList()) {
          calls.add(new StreamedCall(call, one, messages));
        }
        for (long cancelled : message.getCancelsList()) {
          calls.add(new Cancellation(cancelled));
        }
        call.request(1);
      }
    };
  }

  private ServerCall.Listener<InvokeRequest> invoke(
      ServerCall<InvokeRequest, InvokeResponse> call, Metadata headers) {
    call.sendHeaders(new Metadata());
    call.request(2);
    return new ServerCall.Listener<>() {
      @Override
      public void onMessage(InvokeRequest message) {
        calls.add(new UnaryCall(call, message));
      }

      @Override
      public void onCancel() {
        calls.add(new Cancellation(0));
      }
    };
  }

  private ServerCall.Listener<SubscribeRequest> subscribe(
      ServerCall<SubscribeRequest, SubscribeResponse> call, Metadata headers) {
    call.sendHeaders(new Metadata());
    calls.add(new SubscribeCall(call));
    return new ServerCall.Listener<>() {};
  }

  /** A request from a client. */
  public sealed interface FakeCall {
    /** Returns the invoke request. */
    default InvokeRequest request() {
      throw new AssertionError("not a call: " + this);
    }
  }

  /** A call over the stream. */
  public record StreamedCall(
      ServerCall<InvokeStreamRequest, InvokeStreamResponse> stream, StreamCall call, int message)
      implements FakeCall {
    @Override
    public InvokeRequest request() {
      return call.getCall();
    }

    /** Sends the reply. */
    public void answer(StreamReply.Builder reply) {
      stream.sendMessage(
          InvokeStreamResponse.newBuilder().addReplies(reply.setStreamId(call.getStreamId())).build());
    }

    /** Breaks the call's stream. */
    public void breakStream() {
      breakStream(Status.UNAVAILABLE.withDescription("broken by the test"));
    }

    /** Closes the call's stream with a status. */
    public void breakStream(Status status) {
      stream.close(status, new Metadata());
    }
  }

  /** A unary call. */
  public record UnaryCall(ServerCall<InvokeRequest, InvokeResponse> call, InvokeRequest request)
      implements FakeCall {
    /** Sends the reply. */
    public void answer(InvokeResponse response) {
      call.sendMessage(response);
      call.close(Status.OK, new Metadata());
    }

    /** Fails the call with a status. */
    public void refuse(Status status, Metadata trailers) {
      call.close(status, trailers);
    }
  }

  /** A subscription. */
  public record SubscribeCall(ServerCall<SubscribeRequest, SubscribeResponse> stream) implements FakeCall {
    /** Closes the subscription with a status. */
    public void end(Status status) {
      stream.close(status, new Metadata());
    }
  }

  /** A client's cancellation of a call. */
  public record Cancellation(long streamId) implements FakeCall {}
}
