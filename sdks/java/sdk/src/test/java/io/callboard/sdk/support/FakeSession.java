package io.callboard.sdk.support;

import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.callboard.host.v1.ConnectRequest;
import io.callboard.host.v1.ConnectResponse;
import io.callboard.host.v1.Hello;
import io.callboard.host.v1.HostFrame;
import io.callboard.host.v1.NodeFrame;
import io.callboard.host.v1.Ping;
import io.callboard.host.v1.Register;
import io.callboard.host.v1.Registered;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.TurnResult;
import io.callboard.host.v1.TurnRun;
import io.callboard.host.v1.TurnsAlive;
import io.callboard.host.v1.Welcome;
import io.callboard.type.v1.ActorId;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import io.grpc.Metadata;
import io.grpc.ServerCall;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** The node's side of one host session. */
public final class FakeSession {
  /** A sentinel that follows the last frame of a session that the host cancelled. Compared by identity. */
  private static final HostFrame GIVEN_UP = HostFrame.newBuilder().build();

  private final ServerCall<ConnectRequest, ConnectResponse> call;
  private final BlockingQueue<HostFrame> frames = new LinkedBlockingQueue<>();
  private final BlockingQueue<TurnsAlive> alive = new LinkedBlockingQueue<>();
  private final CountDownLatch halfClosed = new CountDownLatch(1);
  private volatile int messages;
  private Hello hello;
  private Register register;

  FakeSession(ServerCall<ConnectRequest, ConnectResponse> call) {
    this.call = call;
  }

  ServerCall.Listener<ConnectRequest> listener() {
    return new ServerCall.Listener<>() {
      @Override
      public void onMessage(ConnectRequest message) {
        messages++;
        for (HostFrame frame : message.getFramesList()) {
          // Keepalives are queued separately, because on a slow machine any turn may wait long enough to send one.
          if (frame.hasAlive()) {
            alive.add(frame.getAlive());
          } else {
            frames.add(frame);
          }
        }
        call.request(1);
      }

      @Override
      public void onHalfClose() {
        halfClosed.countDown();
      }

      @Override
      public void onCancel() {
        frames.add(GIVEN_UP);
      }
    };
  }

  /** Responds to Hello and waits for Register. Returns false if the host closed the session first. */
  boolean greet(Welcome.Builder welcome) throws InterruptedException {
    HostFrame first = FakeNode.takeOrFail(frames, "Hello");
    if (first == GIVEN_UP) {
      return false;
    }
    assertTrue(first.hasHello(), first::toString);
    hello = first.getHello();
    send(NodeFrame.newBuilder().setWelcome(welcome));
    HostFrame second = FakeNode.takeOrFail(frames, "Register");
    assertTrue(second.hasRegister() || second == GIVEN_UP, second::toString);
    register = second.getRegister();
    return second != GIVEN_UP;
  }

  /** Returns the host's Hello. */
  public Hello hello() {
    return hello;
  }

  /** Returns the host's registration. */
  public Register register() {
    return register;
  }

  /** Accepts the registration. */
  public FakeSession accept() {
    send(NodeFrame.newBuilder().setRegistered(Registered.newBuilder().setRegisterId(register.getRegisterId())));
    return this;
  }

  /** Rejects the registration. */
  public void refuse(CallError.Builder error) {
    send(NodeFrame.newBuilder().setRegistered(Registered.newBuilder().setRegisterId(register.getRegisterId()).setError(error)));
  }

  /** Waits for the host's next frame. */
  public HostFrame frame() throws InterruptedException {
    HostFrame frame = FakeNode.takeOrFail(frames, "a frame of the host");
    assertNotSame(GIVEN_UP, frame, "the host gave the session up");
    return frame;
  }

  /**
   * Consumes and counts the keepalives that the host has sent so far. A ping round trip ensures that all have arrived.
   */
  public int drainKeepalives() throws InterruptedException {
    send(NodeFrame.newBuilder().setPing(Ping.getDefaultInstance()));
    assertTrue(frame().hasPong());
    return alive.drainTo(new ArrayList<>());
  }

  /** Waits for the next turn keepalive. */
  public TurnsAlive alive() throws InterruptedException {
    return FakeNode.takeOrFail(alive, "a keepalive");
  }

  /** Waits for the next frame, which must be a result. */
  public TurnResult result() throws InterruptedException {
    HostFrame frame = frame();
    if (!frame.hasResult()) {
      throw new AssertionError("expected a result, got " + frame);
    }
    return frame.getResult();
  }

  /** Returns true if no frame arrives within the given time. */
  public boolean quietFor(long milliseconds) throws InterruptedException {
    HostFrame frame = frames.poll(milliseconds, TimeUnit.MILLISECONDS);
    if (frame != null) {
      frames.add(frame);
    }
    return frame == null;
  }

  /** Returns the number of messages received. */
  public int messages() {
    return messages;
  }

  /** Sends frames in one message. */
  public void send(NodeFrame.Builder... builders) {
    ConnectResponse.Builder message = ConnectResponse.newBuilder();
    for (NodeFrame.Builder builder : builders) {
      message.addFrames(builder);
    }
    call.sendMessage(message.build());
  }

  /** Waits until the host closes its side, then closes the other. */
  public boolean awaitEnd() throws InterruptedException {
    boolean ended = halfClosed.await(FakeNode.TIMEOUT_S, TimeUnit.SECONDS);
    close(Status.OK);
    return ended;
  }

  /** Ends the session. */
  public void close(Status status) {
    call.close(status, new Metadata());
  }

  /** Builds a run for one actor from pairs of action name and JSON argument. */
  public static NodeFrame.Builder run(String type, String key, long firstTurn, String... actions) {
    TurnRun.Builder run =
        TurnRun.newBuilder()
            .setActor(ActorId.newBuilder().setSystem("default").setType(type).setKey(key))
            .setActivationId(1)
            .setEpoch(3);
    for (int i = 0; i < actions.length; i += 2) {
      long id = firstTurn + i / 2;
      run.addTurns(
          Turn.newBuilder()
              .setTurnId(id)
              .setAction(actions[i])
              .setPayload(json(actions[i + 1]))
              .setRequestId("r" + id)
              .setAttempt(1)
              .setTimeoutMs(30_000)
              .setRevision(id));
    }
    return NodeFrame.newBuilder().setRun(run);
  }

  /** Builds a JSON payload. */
  public static Payload json(String text) {
    return Payload.newBuilder()
        .setContentType("application/json")
        .setData(ByteString.copyFromUtf8(text))
        .build();
  }

  /** Returns the data of a payload as text. */
  public static String text(Payload payload) {
    return payload.getData().toStringUtf8();
  }
}
