package io.callboard.sdk.testkit;

import io.callboard.sdk.ActorId;
import io.callboard.sdk.Client;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.StoredState;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.TimeoutException;

/**
 * A real node without persistent data, with a host and a client. The node is the program in the variable CALLBOARD, or
 * else {@code callboard} on the PATH.
 *
 * <pre>{@code
 * try (TestNode node = TestNode.start(CART, STOCK)) {
 *   node.client().call(ActorId.of("Cart", "u1"), ADD, "tea");
 * }
 * }</pre>
 */
public final class TestNode implements AutoCloseable {
  private static final Duration READY_TIMEOUT = Duration.ofSeconds(60);
  private static final Duration DRAIN_TIMEOUT = Duration.ofSeconds(10);

  private final NodeProcess process;
  private Client client;
  private Host host;

  private TestNode(boolean alwaysReplay) {
    process = new NodeProcess(alwaysReplay);
  }

  /**
   * Starts a node and a host for the types, and waits until they are ready.
   *
   * @param actors the actor types; at least one
   * @return the node, which the caller must close
   */
  public static TestNode start(JsonActor<?>... actors) {
    return start(builderOf(actors));
  }

  /**
   * Starts a node and a host, and waits until they are ready. Use this method for generated actor classes.
   *
   * @param host a builder with the actor types; its server, labels and shutdown settings are replaced
   * @return the node, which the caller must close
   */
  public static TestNode start(Host.Builder host) {
    return connect(new TestNode(false), host);
  }

  /**
   * Starts a node that replays each workflow after every operation, which reveals code that a replay does not repeat.
   *
   * @param host a builder as for {@link #start(Host.Builder)}
   * @return the node, which the caller must close
   */
  public static TestNode startAlwaysReplaying(Host.Builder host) {
    return connect(new TestNode(true), host);
  }

  private static TestNode connect(TestNode node, Host.Builder host) {
    try {
      node.client = Client.builder().server(node.server()).routing(false).build();
      node.deploy(host);
    } catch (RuntimeException e) {
      node.close();
      throw e;
    }
    return node;
  }

  /**
   * Returns a client that is connected to the node.
   *
   * @return the client, which closes with the node
   */
  public Client client() {
    return client;
  }

  /**
   * Returns the address for further clients and hosts.
   *
   * @return the address, with a scheme that overrides the TLS variables
   */
  public String server() {
    return "http://" + process.address();
  }

  /**
   * Replaces the host with one for these types. The actors keep their states, so a test can check a migration.
   *
   * @param actors the actor types; without any, the host only stops
   */
  public void deploy(JsonActor<?>... actors) {
    if (actors.length == 0) {
      stopHost();
    } else {
      deploy(builderOf(actors));
    }
  }

  /**
   * Replaces the host. The actors keep their states, so a test can check a migration.
   *
   * @param next a builder with the actor types; its server, labels and shutdown settings are replaced
   */
  public void deploy(Host.Builder next) {
    stopHost();
    host = next.server(server()).labels(Map.of("callboard.types", "")).drainOnSignal(false).drainTimeout(DRAIN_TIMEOUT).start();
    try {
      host.awaitReady(READY_TIMEOUT);
    } catch (TimeoutException e) {
      throw new IllegalStateException(e.getMessage(), e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new IllegalStateException("interrupted while the host was starting", e);
    }
  }

  /**
   * Moves the node's clock forward. Runs the tells, timers, schedules and retries that become due, in chronological
   * order, and waits for their side effects.
   *
   * @param duration how far to move the clock
   * @throws IllegalStateException if the node refuses, or the work does not finish
   */
  public void advance(Duration duration) {
    process.advance(duration);
  }

  /** Waits until the pending one-way calls, side effects and projections have run. */
  public void settle() {
    advance(Duration.ZERO);
  }

  /**
   * Returns the committed state of an actor, as it is stored. Only a turn migrates a state.
   *
   * @param actor the actor type
   * @param key the actor's key
   * @param <S> the type of the state
   * @return the state, or null if the actor has none
   */
  public <S> S state(JsonActor<S> actor, String key) {
    ActorId id = ActorId.of(actor.definition().name(), key);
    return client.getState(id, actor.definition().state()).map(StoredState::state).orElse(null);
  }

  /** Stops the client, the host and the node, which deletes its data. */
  @Override
  public void close() {
    try (process) {
      if (client != null) {
        client.close();
      }
      stopHost();
    }
  }

  private void stopHost() {
    if (host != null) {
      host.close();
      host = null;
    }
  }

  private static Host.Builder builderOf(JsonActor<?>... actors) {
    Host.Builder builder = Host.builder();
    for (JsonActor<?> actor : actors) {
      builder.actor(actor);
    }
    return builder;
  }
}
