package io.callboard.sdk.internal;

import io.callboard.host.v1.Topology;
import io.callboard.host.v1.Welcome;
import io.callboard.sdk.CallException;
import io.callboard.sdk.HostHealth;
import io.callboard.type.v1.NodeAddress;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;

/**
 * Manages the sessions of a host: one per node of the cluster, or a single one in sidecar mode. A failure of one node
 * does not affect the sessions with other nodes.
 */
public final class HostRunner implements NodeLink.Owner {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");

  private final IoLoop loop = new IoLoop("callboard-host");
  private final HostSettings settings;
  private final TurnExecutor executor;
  private final ExecutorService callbackRunner;
  /**
   * A future that is complete while the host has a session. It is replaced by a new future when the
   * last session is lost.
   */
  private volatile CompletableFuture<Void> ready = new CompletableFuture<>();

  private volatile HostHealth health = new HostHealth(false, List.of(), Optional.of("not connected yet"));
  private final CompletableFuture<Void> done = new CompletableFuture<>();
  // On the event loop only.
  private final AttemptRegistry attempts = new AttemptRegistry(loop);
  private final SessionPlanner planner;
  private final Map<String, NodeLink> links = new HashMap<>();
  /** The node connections that are no longer needed, but are still finishing their turns. */
  private final Set<NodeLink> drainingLinks = new HashSet<>();
  private CallException refusal;
  private boolean everRegistered;
  private boolean tickScheduled;
  private boolean draining;

  /**
   * Creates the runner, which takes ownership of the executor.
   *
   * @param addresses the configured host:port addresses
   * @param discovers false to serve only the configured nodes
   * @param settings the host's settings
   * @param executor runs the turns
   */
  public HostRunner(List<String> addresses, boolean discovers, HostSettings settings, TurnExecutor executor) {
    this.planner = new SessionPlanner(addresses, discovers);
    this.settings = settings;
    this.executor = executor;
    this.callbackRunner =
        Executors.newCachedThreadPool(
            task -> {
              Thread thread = new Thread(task, "callboard-cancel");
              thread.setDaemon(true);
              return thread;
            });
  }

  /** Starts connecting. */
  public void start() {
    settings.engines().values().forEach(engine -> InitAction.warn(engine.definition()));
    loop.onLoop(this::reconcileLinks);
  }

  /**
   * Returns the current connection status.
   *
   * @return the status, never null
   */
  public HostHealth health() {
    return health;
  }

  Duration drainTimeout() {
    return settings.drainTimeout();
  }

  /**
   * Returns a future that completes when a node has accepted the host's registration.
   *
   * @return the future, which fails if the host is rejected or drained first
   */
  public CompletableFuture<Void> ready() {
    return ready;
  }

  /**
   * Returns a future that completes when the host has stopped.
   *
   * @return the future, which fails if the nodes rejected the host
   */
  public CompletableFuture<Void> done() {
    return done;
  }

  /** Starts draining. {@link #done} completes when the drain has finished or timed out. */
  public void drain() {
    loop.onLoop(
        () -> {
          if (attempts.isDraining()) {
            return;
          }
          loop.later(this::onDrainTimeout, settings.drainTimeout().toMillis());
          links.values().forEach(link -> link.session().ifPresent(HostSession::refuseTurns));
          // Running steps need sessions for their updates, so the host keeps reconnecting until they have ended.
          attempts.drain(this::drainLinks);
          if (!draining) {
            publishHealth();
          }
        });
  }

  private void drainLinks() {
    if (draining) {
      return;
    }
    draining = true;
    List<NodeLink> all = List.copyOf(links.values());
    links.clear();
    drainingLinks.addAll(all);
    publishHealth();
    all.forEach(NodeLink::drain);
    finishIfDone();
  }

  private void onDrainTimeout() {
    attempts.close();
    attempts.flushCheckpoints(this::abandonLinks);
  }

  private void abandonLinks() {
    drainLinks();
    List.copyOf(drainingLinks).forEach(link -> link.session().ifPresent(HostSession::abandon));
  }

  // === link callbacks ===

  @Override
  public int credits() {
    return share(live() + 1);
  }

  @Override
  public boolean welcomed(NodeLink link, Welcome welcome) {
    boolean serves = planner.welcomed(link.route(), welcome.getNodeId(), members(welcome.getNodesList()));
    if (!serves) {
      links.remove(link.route(), link);
      drainingLinks.add(link);
    }
    // Redistribute the credits in the next tick. This link does not count as live until this
    // callback returns, so it would get no share now.
    loop.nextTick(this::reconcileLinks);
    return serves;
  }

  @Override
  public void topology(Topology topology) {
    planner.topology(topology.getViewVersion(), members(topology.getNodesList()));
    reconcileLinks();
  }

  @Override
  public void registered() {
    everRegistered = true;
    publishHealth();
  }

  @Override
  public void failed() {
    publishHealth();
  }

  @Override
  public void lost(NodeLink link, boolean answered) {
    if (answered) {
      planner.closed(link.route());
    } else if (links.get(link.route()) == link) {
      planner.failed(link.route());
    }
    reconcileLinks();
  }

  @Override
  public boolean refused(NodeLink link, CallException cause) {
    if (everRegistered) {
      // Keep retrying, because a node has accepted this registration before. The rejecting node may
      // run a different version and be replaced soon.
      return false;
    }
    LOG.log(System.Logger.Level.ERROR, "the node at {0} rejected this host: {1}", link.address(), cause);
    refusal = cause;
    drain();
    return true;
  }

  @Override
  public void ended(NodeLink link) {
    drainingLinks.remove(link);
    finishIfDone();
  }

  // === link management ===

  /**
   * Opens and closes node connections to match {@link SessionPlanner#wanted}. Then divides the
   * host's credits (its limit on concurrent turns) among the connections.
   */
  private void reconcileLinks() {
    if (draining) {
      return;
    }
    Set<String> wanted = planner.wanted();
    for (NodeLink link : List.copyOf(links.values())) {
      if (!wanted.contains(link.route())) {
        links.remove(link.route());
        drainingLinks.add(link);
        link.drain();
      }
    }
    for (String route : wanted) {
      if (!links.containsKey(route)) {
        NodeLink link = new NodeLink(loop, route, settings, executor, callbackRunner, attempts, this);
        links.put(route, link);
        link.connect();
      }
    }
    if (planner.isSearching() && !tickScheduled) {
      tickScheduled = true;
      loop.later(this::tick, ThreadLocalRandom.current().nextLong(NodeSearch.TICK_MS_MIN, NodeSearch.TICK_MS_MAX));
    }
    int share = share(Math.max(1, live()));
    links.values().stream().filter(NodeLink::isLive).forEach(link -> link.credits(share));
    publishHealth();
  }

  private void tick() {
    tickScheduled = false;
    planner.tick();
    reconcileLinks();
  }

  private void publishHealth() {
    List<String> nodes = links.values().stream().filter(link -> link.problem() == null).map(NodeLink::address).sorted().toList();
    if (!nodes.isEmpty() && !attempts.isDraining()) {
      health = new HostHealth(true, nodes, Optional.empty());
      ready.complete(null);
      return;
    }
    if (ready.isDone() && !ready.isCompletedExceptionally()) {
      ready = new CompletableFuture<>();
    }
    String problems =
        links.values().stream().map(link -> "no session with " + link.address() + ": " + link.problem()).collect(Collectors.joining("; "));
    String ending = refusal == null ? "the host is shutting down" : "the node rejected the host: " + refusal.getMessage();
    health = new HostHealth(false, List.of(), Optional.of(attempts.isDraining() ? ending : problems));
  }

  private int live() {
    return (int) links.values().stream().filter(NodeLink::isLive).count();
  }

  private int share(int sessions) {
    return Math.max(1, settings.credits() / sessions);
  }

  private static List<SessionPlanner.Member> members(List<NodeAddress> nodes) {
    return nodes.stream().map(node -> new SessionPlanner.Member(node.getNodeId(), node.getAddress())).toList();
  }

  private void finishIfDone() {
    if (!draining || !drainingLinks.isEmpty()) {
      return;
    }
    attempts.close();
    if (attempts.isEmpty()) {
      loop.close();
    } else {
      // The steps that outlive the drain need sessions, so that their compensations follow their effects. The drain has
      // closed the earlier sessions, which makes the nodes retry their turns.
      draining = false;
      loop.nextTick(this::reconcileLinks);
    }
    if (done.isDone()) {
      return;
    }
    executor.shutdown();
    callbackRunner.shutdown();
    if (refusal != null) {
      ready.completeExceptionally(refusal);
      done.completeExceptionally(refusal);
    } else {
      ready.cancel(false);
      done.complete(null);
    }
  }
}
