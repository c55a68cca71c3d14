package io.callboard.sdk.internal;

import io.callboard.host.v1.Topology;
import io.callboard.host.v1.Welcome;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Executor;

/**
 * Keeps a host connected to one node by opening a new session whenever one ends, until the {@link HostRunner} drains
 * the link. Confined to the event loop.
 */
final class NodeLink implements HostSession.Owner {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");

  /** Callbacks for the host. They run on the event loop. */
  interface Owner {
    /** Returns how many concurrent turns a new session offers in its Hello frame. */
    int credits();

    /** Called when the node replies to Hello. Returns false if another link already serves the node. */
    boolean welcomed(NodeLink link, Welcome welcome);

    /** Called when a node reports the cluster's membership. */
    void topology(Topology topology);

    /** Called when the node has accepted the registration. */
    void registered();

    /** Called when a session has ended. {@code answered} is true if the node had sent Welcome. */
    void lost(NodeLink link, boolean answered);

    /** Called when a session could not be created. */
    void failed();

    /**
     * Called when the node has rejected the host permanently. Returns true to stop the host, or false to keep retrying.
     */
    boolean refused(NodeLink link, CallException cause);

    /** Called when the link has finished draining. */
    void ended(NodeLink link);
  }

  private final IoLoop loop;
  private final String route;
  private final String address;
  private final HostSettings settings;
  private final Executor executor;
  private final Executor callbackRunner;
  private final AttemptRegistry attempts;
  private final Owner owner;
  private NodeChannel link;
  private HostSession session;
  private Runnable pendingConnect;
  private String problem = "not connected yet";
  private int failures;
  private boolean answered;
  /** The failure reasons that were logged since the last successful session. */
  private final Set<String> loggedReasons = new HashSet<>();
  private boolean draining;
  private boolean finished;

  NodeLink(
      IoLoop loop,
      String route,
      HostSettings settings,
      Executor executor,
      Executor callbackRunner,
      AttemptRegistry attempts,
      Owner owner) {
    this.loop = loop;
    this.route = route;
    this.address = NodeSearch.addressOf(route);
    this.settings = settings;
    this.executor = executor;
    this.callbackRunner = callbackRunner;
    this.attempts = attempts;
    this.owner = owner;
  }

  /** Distinguishes the links to one address. */
  String route() {
    return route;
  }

  String address() {
    return address;
  }

  /** Returns why there is no session, or null while the session is ready. */
  String problem() {
    return problem;
  }

  /** Returns true if the node has sent Welcome and the link is not draining. */
  boolean isLive() {
    return answered && !draining;
  }

  void credits(int credits) {
    if (session != null) {
      session.credits(credits);
    }
  }

  /** Opens a session. */
  void connect() {
    pendingConnect = null;
    try {
      // An old channel would keep its cached DNS result, and its connection to one node behind a load balancer.
      link = NodeChannel.create(loop, settings.access(), address, false);
      session = new HostSession(link, settings, executor, callbackRunner, attempts, this, owner.credits());
    } catch (IllegalArgumentException e) {
      problem = String.valueOf(e.getMessage());
      owner.failed();
      scheduleReconnect(new CallException(ErrorCode.INVALID_ARGUMENT, "INVALID_ADDRESS", problem, RetryAdvice.SAFE), true);
      return;
    }
    session.open();
  }

  Optional<HostSession> session() {
    return Optional.ofNullable(session);
  }

  /** Stops accepting turns, waits up to the drain timeout for the accepted ones, and closes the link. */
  void drain() {
    if (draining) {
      return;
    }
    draining = true;
    if (pendingConnect != null) {
      pendingConnect.run();
    }
    if (session == null) {
      finish();
      return;
    }
    HostSession drained = session;
    drained.drain();
    loop.later(drained::abandon, settings.drainTimeout().toMillis());
  }

  @Override
  public boolean welcomed(Welcome welcome) {
    answered = owner.welcomed(this, welcome);
    if (!answered) {
      draining = true;
    }
    return answered;
  }

  @Override
  public void topology(Topology topology) {
    owner.topology(topology);
  }

  @Override
  public void sessionReady() {
    if (attempts.isDraining()) {
      session.refuseTurns();
    }
    failures = 0;
    problem = null;
    loggedReasons.clear();
    LOG.log(
        System.Logger.Level.INFO,
        "connected to {0}, serving {1}",
        address,
        String.join(", ", settings.registration().getTypesList().stream().map(type -> type.getName()).toList()));
    owner.registered();
  }

  @Override
  public void sessionEnded(HostSession ended, CallException cause, boolean permanent) {
    if (ended != session) {
      return;
    }
    boolean had = answered;
    answered = false;
    session = null;
    problem = String.valueOf(cause.getMessage());
    if (!draining) {
      // Close gracefully, because the stream may still be sending its last results.
      link.channel().shutdown();
      link = null;
    }
    owner.lost(this, had);
    if (draining) {
      finish();
    } else if (!permanent || !owner.refused(this, cause)) {
      scheduleReconnect(cause, permanent);
    }
  }

  private void scheduleReconnect(CallException cause, boolean refused) {
    failures++;
    // Warn once per reason. A node that stays down is logged once, but a new reason, such as a rejected API key, is
    // logged again.
    System.Logger.Level level = loggedReasons.add(cause.reason()) ? System.Logger.Level.WARNING : System.Logger.Level.DEBUG;
    LOG.log(level, "no session with {0} ({1}); reconnecting", address, cause.getMessage());
    pendingConnect = loop.later(this::connect, IoLoop.backoffMs(failures, refused && attempts.isEmpty()));
  }

  private void finish() {
    if (finished) {
      return;
    }
    finished = true;
    if (link != null) {
      link.close();
    }
    owner.ended(this);
  }
}
