package io.callboard.sdk.internal;

import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.sdk.CallException;
import io.callboard.type.v1.ActorId;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.function.BiConsumer;

/** Chooses the stream of each attempt. Confined to the event loop. */
final class CallRouter {
  private final NodeSelector<NodeChannel> nodes;
  private final DirectStreams direct;
  private final Map<String, PrimaryStream> primaries = new HashMap<>();
  private final Map<ActorId, Pin> pins = new HashMap<>();

  CallRouter(NodeSelector<NodeChannel> nodes, DirectStreams direct, boolean routing) {
    this.nodes = nodes;
    this.direct = direct;
    nodes.each(link -> primaries.put(link.address(), new PrimaryStream(nodes, link, direct, routing)));
  }

  /** Returns the routing state for a new call to an actor with a canonical id. May be called on any thread. */
  Call newCall(ActorId actor) {
    return new Call(actor);
  }

  void close() {
    direct.close();
  }

  private Pin acquire(ActorId actor, boolean preferPrimary) {
    PrimaryStream primary = primaries.get(nodes.address());
    // The lookup also happens for a pinned actor, so that the direct stream is ready when the pin ends.
    RouteTable.Node owner = primary.routes().owner(actor);
    DirectStream toOwner = owner == null ? null : direct.ready(owner);
    Pin pin = pins.get(actor);
    if (pin == null) {
      pin = new Pin(actor, toOwner == null || preferPrimary ? primary : toOwner);
      pins.put(actor, pin);
    } else if (!pin.stream.binds(actor)) {
      pin.stream = primary;
    }
    pin.inFlight++;
    return pin;
  }

  /** Keeps an actor's calls on one stream while any are in flight, so that they cannot overtake each other. */
  private final class Pin {
    private final ActorId actor;
    private RoutedStream stream;
    private int inFlight;
    /** The callbacks that resume held calls. Null if no call is held. */
    private Set<Runnable> held;

    Pin(ActorId actor, RoutedStream stream) {
      this.actor = actor;
      this.stream = stream;
    }

    boolean isBlocked() {
      return inFlight > 0 && !stream.takesCalls() && stream.binds(actor);
    }

    void release() {
      if (--inFlight == 0) {
        pins.remove(actor);
      }
      if (held != null && !isBlocked()) {
        Set<Runnable> resumed = held;
        held = null;
        resumed.forEach(Runnable::run);
      }
    }
  }

  /** The routing state of one call across its attempts. */
  final class Call implements CallQueue.Gate {
    private final ActorId actor;
    /** The pin of the attempt in flight, or null. */
    private Pin pin;
    /** True once a direct stream has failed the call. */
    private boolean preferPrimary;

    private Call(ActorId actor) {
      this.actor = actor;
    }

    @Override
    public boolean holds(Runnable resume) {
      Pin current = pins.get(actor);
      if (current == null || !current.isBlocked()) {
        return false;
      }
      if (current.held == null) {
        current.held = new LinkedHashSet<>();
      }
      current.held.add(resume);
      return true;
    }

    /** Sends an attempt that is not held. Returns a callback that cancels it. */
    Runnable send(InvokeRequest request, BiConsumer<InvokeResponse, CallException> done) {
      pin = acquire(actor, preferPrimary);
      RoutedStream stream = pin.stream;
      Runnable cancel =
          stream.send(
              request,
              (reply, error) -> {
                preferPrimary |= error != null && stream instanceof DirectStream && NodeSelector.causesFailover(error);
                endAttempt(() -> done.accept(reply, error));
              });
      return () -> endAttempt(cancel);
    }

    /** Releases the pin only after {@code end} has queued any retry, so that held calls go out behind the retry. */
    private void endAttempt(Runnable end) {
      Pin used = pin;
      if (used != null) {
        pin = null;
        end.run();
        used.release();
      }
    }
  }
}
