package io.callboard.sdk;

import io.callboard.sdk.internal.SettingsCheck;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * The optional settings of an actor type: timers, channel subscriptions, pool size, history, retry policies and
 * timeouts of actions, outcome retention, the state version, indexes, queries, sources, log settings, tools and
 * call history. Immutable; each {@code with} method returns a modified copy.
 *
 * @param timers the actions that run at a fixed interval
 * @param subscriptions the channels that the actors subscribe to
 * @param pool the size limits of a pooled type; null for other types
 * @param history the retention of committed revisions; null to keep no history
 * @param actions the settings of individual actions, keyed by action name
 * @param outcomes how long the outcomes of calls are retained; zero for the server's default
 * @param version the version of the state
 * @param queries the indexes, queries and projection sources
 * @param log the settings of the log; null for those of the proto, or the defaults
 * @param tools the actions and declared queries that are tools, keyed by name
 * @param callHistory the settings of the call history; null for those of the proto, or to record no calls
 */
public record ActorSettings(
    List<Timer> timers,
    List<Subscribed> subscriptions,
    Pool pool,
    History history,
    Map<String, ActionSettings> actions,
    Duration outcomes,
    StateVersion version,
    QuerySettings queries,
    LogSettings log,
    Map<String, Tool> tools,
    CallHistory callHistory) {
  /** The default settings. */
  public static final ActorSettings NONE = new ActorSettings(List.of(), List.of(), null, null);

  private static final String RECEIVE = "receive";
  private static final Duration INTERVAL_MIN = Duration.ofMillis(10);
  private static final Duration OUTCOMES_MIN = Duration.ofMinutes(10);
  private static final Duration OUTCOMES_MAX = Duration.ofDays(7);

  /** Copies the collections. */
  public ActorSettings {
    timers = List.copyOf(timers);
    subscriptions = List.copyOf(subscriptions);
    actions = Map.copyOf(actions);
    Objects.requireNonNull(outcomes, "outcomes");
    Objects.requireNonNull(version, "version");
    Objects.requireNonNull(queries, "queries");
    tools = Map.copyOf(tools);
  }

  /** Creates settings without tools or call history. */
  public ActorSettings(
      List<Timer> timers, List<Subscribed> subscriptions, Pool pool, History history, Map<String, ActionSettings> actions,
      Duration outcomes, StateVersion version, QuerySettings queries, LogSettings log) {
    this(timers, subscriptions, pool, history, actions, outcomes, version, queries, log, Map.of(), null);
  }

  /**
   * Creates settings without indexes, queries, sources or log settings.
   *
   * @param timers the actions that run at a fixed interval
   * @param subscriptions the channels that the actors subscribe to
   * @param pool the size limits of a pooled type; null for other types
   * @param history the retention of committed revisions; null to keep no history
   * @param actions the settings of individual actions, keyed by action name
   * @param outcomes how long the outcomes of calls are retained; zero for the server's default
   * @param version the version of the state
   */
  public ActorSettings(
      List<Timer> timers,
      List<Subscribed> subscriptions,
      Pool pool,
      History history,
      Map<String, ActionSettings> actions,
      Duration outcomes,
      StateVersion version) {
    this(timers, subscriptions, pool, history, actions, outcomes, version, QuerySettings.NONE, null);
  }

  /**
   * Creates settings with the defaults for action settings, outcome retention and state version.
   *
   * @param timers the actions that run at a fixed interval
   * @param subscriptions the channels that the actors subscribe to
   * @param pool the size limits of a pooled type; null for other types
   * @param history the retention of committed revisions; null to keep no history
   */
  public ActorSettings(List<Timer> timers, List<Subscribed> subscriptions, Pool pool, History history) {
    this(timers, subscriptions, pool, history, Map.of(), Duration.ZERO, new StateVersion(0, null));
  }

  /**
   * The settings of one action.
   *
   * @param retry the retry policy for one-way calls; null for the default
   * @param turnTimeout how long a turn may take; zero to use the type's turn timeout
   * @param internal whether calls from clients are rejected
   */
  public record ActionSettings(RetryPolicy retry, Duration turnTimeout, boolean internal) {
    private static final ActionSettings NONE = new ActionSettings(null, Duration.ZERO);

    /**
     * Creates the settings of an action that is not internal.
     *
     * @param retry the retry policy for one-way calls; null for the default
     * @param turnTimeout how long a turn may take; zero to use the type's turn timeout
     */
    public ActionSettings(RetryPolicy retry, Duration turnTimeout) {
      this(retry, turnTimeout, false);
    }
  }

  /**
   * The schema version of the state.
   *
   * @param number the version; 0 for unversioned state
   * @param migration converts states of earlier versions to this version; null if they need no conversion
   */
  public record StateVersion(int number, Migration migration) {}

  /**
   * A timer that runs an action at a fixed interval while the actor is in memory.
   *
   * @param action the action's name
   * @param interval the interval, at least 10 ms
   */
  public record Timer(String action, Duration interval) {}

  /**
   * A subscription of an actor type to a channel.
   *
   * @param channel the channel's name
   * @param action the name of the action that receives the messages
   * @param deliver which actors of the type receive the messages
   */
  public record Subscribed(String channel, String action, Deliver deliver) {}

  /**
   * The size limits of a pooled type, for the whole cluster.
   *
   * @param min the number of instances that always stay in memory
   * @param max the maximum number of concurrent instances; 0 for the server's default
   */
  public record Pool(int min, int max) {}

  /**
   * The retention of committed revisions, which can be read and restored.
   *
   * @param revisions the number of revisions to keep; 0 to limit by age only
   * @param age how long to keep revisions; zero to limit by number only
   */
  public record History(int revisions, Duration age) {}

  /**
   * Adds a timer that runs an action at a fixed interval while the actor is in memory. The action
   * receives no argument, and the call's metadata contains {@code callboard-timer}. If the actor falls behind, the
   * missed ticks are merged into one call.
   *
   * @param action the action
   * @param interval the interval, at least 10 ms
   * @return the modified settings
   */
  public ActorSettings withTimer(Action<?, ?> action, Duration interval) {
    if (interval.compareTo(INTERVAL_MIN) < 0) {
      throw new IllegalArgumentException("a timer interval must be at least 10 ms, got " + interval);
    }
    return new ActorSettings(
        added(timers, new Timer(action.name(), interval)), subscriptions, pool, history, actions, outcomes, version, queries, log,
        tools, callHistory);
  }

  /**
   * Subscribes the actors to a channel.
   *
   * @param channel the channel
   * @param action the action that receives the messages; the metadata of each call contains {@code callboard-channel}
   * @param deliver which actors of the type receive the messages
   * @param <T> the type of the messages
   * @return the modified settings
   */
  public <T> ActorSettings withChannel(Channel<T> channel, Action<T, ?> action, Deliver deliver) {
    return subscribed(channel.name(), action.name(), deliver);
  }

  /**
   * Subscribes the actors to a channel with {@link Deliver#DEFAULT}.
   *
   * @param channel the channel
   * @param action the action that receives the messages
   * @param <T> the type of the messages
   * @return the modified settings
   */
  public <T> ActorSettings withChannel(Channel<T> channel, Action<T, ?> action) {
    return subscribed(channel.name(), action.name(), Deliver.DEFAULT);
  }

  /**
   * Subscribes the actors to a channel. The action named {@code receive} receives the messages.
   *
   * @param channel the channel
   * @return the modified settings
   */
  public ActorSettings withChannel(Channel<?> channel) {
    return subscribed(channel.name(), RECEIVE, Deliver.DEFAULT);
  }

  private ActorSettings subscribed(String channel, String action, Deliver deliver) {
    Objects.requireNonNull(deliver, "deliver");
    return new ActorSettings(
        timers, added(subscriptions, new Subscribed(channel, action, deliver)), pool, history, actions, outcomes, version, queries, log,
        tools, callHistory);
  }

  /**
   * Makes the type pooled. A pooled type has no actor keys and no stored state, and each call goes to any one of its
   * instances. This overrides the type's kind and durability.
   *
   * @param min the number of instances that always stay in memory
   * @param max the maximum number of concurrent instances in the cluster; 0 for the server's default
   * @return the modified settings
   */
  public ActorSettings withPool(int min, int max) {
    if (min < 0 || max < 0 || max > 0 && min > max) {
      throw new IllegalArgumentException("pool limits must satisfy 0 <= min <= max, got " + min + " to " + max);
    }
    return new ActorSettings(timers, subscriptions, new Pool(min, max), history, actions, outcomes, version, queries, log, tools, callHistory);
  }

  /**
   * Keeps a history of committed revisions, which can be read and restored.
   *
   * @param revisions the number of revisions to keep; 0 to limit by age only
   * @param age how long to keep revisions; zero to limit by number only
   * @return the modified settings
   */
  public ActorSettings withHistory(int revisions, Duration age) {
    if (revisions < 0 || age.isNegative() || revisions == 0 && age.isZero()) {
      throw new IllegalArgumentException("a history needs a retention limit:"
          + " pass a positive number of revisions, an age, or both");
    }
    return new ActorSettings(timers, subscriptions, pool, new History(revisions, age), actions, outcomes, version, queries, log, tools, callHistory);
  }

  /**
   * Sets how one-way calls (tells, delayed calls and scheduled calls) of an action are retried after a failure.
   *
   * @param action the action
   * @param retry the retry policy
   * @return the modified settings
   */
  public ActorSettings withRetry(Action<?, ?> action, RetryPolicy retry) {
    ActionSettings own = actions.getOrDefault(action.name(), ActionSettings.NONE);
    return with(action, new ActionSettings(Objects.requireNonNull(retry, "retry"), own.turnTimeout(), own.internal()));
  }

  /**
   * Sets how long one turn of an action may take. This overrides the type's turn timeout.
   *
   * @param action the action
   * @param timeout the timeout, at least 1 ms
   * @return the modified settings
   */
  public ActorSettings withTurnTimeout(Action<?, ?> action, Duration timeout) {
    if (timeout.toMillis() < 1) {
      throw new IllegalArgumentException("a turn timeout must be at least 1 ms, got " + timeout);
    }
    ActionSettings own = actions.getOrDefault(action.name(), ActionSettings.NONE);
    return with(action, new ActionSettings(own.retry(), timeout, own.internal()));
  }

  /**
   * Makes an action internal: only actors, timers, schedules and channel subscriptions may call it. Other callers get {@code
   * PERMISSION_DENIED}.
   *
   * @param action the action
   * @return the modified settings
   */
  public ActorSettings withInternal(Action<?, ?> action) {
    ActionSettings own = actions.getOrDefault(action.name(), ActionSettings.NONE);
    return with(action, new ActionSettings(own.retry(), own.turnTimeout(), true));
  }

  private ActorSettings with(Action<?, ?> action, ActionSettings own) {
    Map<String, ActionSettings> more = new HashMap<>(actions);
    more.put(action.name(), own);
    return new ActorSettings(timers, subscriptions, pool, history, more, outcomes, version, queries, log, tools, callHistory);
  }

  /**
   * Sets how long the outcomes of calls are retained. During this time, a call that is repeated with the same
   * idempotency key does not run again.
   *
   * @param outcomes how long to retain outcomes, from 10 minutes (the default) to 7 days
   * @return the modified settings
   */
  public ActorSettings withOutcomes(Duration outcomes) {
    if (outcomes.compareTo(OUTCOMES_MIN) < 0 || outcomes.compareTo(OUTCOMES_MAX) > 0) {
      throw new IllegalArgumentException("outcome retention must be between 10 minutes and 7 days, got " + outcomes);
    }
    return new ActorSettings(timers, subscriptions, pool, history, actions, outcomes, version, queries, log, tools, callHistory);
  }

  /**
   * Sets the schema version of the state, and the migration from earlier versions.
   *
   * @param number the version, which must be higher than all earlier ones; unversioned state has version 0
   * @param migration converts an older state before any action sees it
   * @return the modified settings
   */
  public ActorSettings withVersion(int number, Migration migration) {
    if (number < 1) {
      throw new IllegalArgumentException("a state version must be at least 1, got " + number);
    }
    StateVersion next = new StateVersion(number, Objects.requireNonNull(migration, "migration"));
    return new ActorSettings(timers, subscriptions, pool, history, actions, outcomes, next, queries, log, tools, callHistory);
  }

  /**
   * Adds an index, which the node builds in the background.
   *
   * @param name the index's name
   * @param fields the fields as they are named in the stored state, such as {@code "status, endsAt timestamp desc"}
   * @return the modified settings
   */
  public ActorSettings withIndex(String name, String fields) {
    return with(
        new QuerySettings(added(queries.indexes(), new QuerySettings.Index(name, fields)), queries.queries(), queries.sources()), log);
  }

  /**
   * Declares a query. The registration fails if the query is invalid, or if no index supports it.
   *
   * @param query the query
   * @param sql its text, such as {@code "SELECT * WHERE status = :status"}
   * @return the modified settings
   */
  public ActorSettings withQuery(Query<?, ?> query, String sql) {
    return with(
        new QuerySettings(queries.indexes(), added(queries.queries(), new QuerySettings.Declared(query, sql)), queries.sources()), log);
  }

  /**
   * Adds a source, which makes the type a projection.
   *
   * @param source the type whose changes this type receives
   * @return the modified settings
   */
  public ActorSettings withSource(Source source) {
    return with(new QuerySettings(queries.indexes(), queries.queries(), added(queries.sources(), source)), log);
  }

  /**
   * Sets the retention and visibility of the log. A durable type can append entries without this setting.
   *
   * @param log the settings
   * @return the modified settings
   */
  public ActorSettings withLog(LogSettings log) {
    return with(queries, Objects.requireNonNull(log, "log"));
  }

  /** Makes an action a tool of the node's MCP endpoint. */
  public ActorSettings withTool(Action<?, ?> action, Tool tool) {
    return withTool(action.name(), tool);
  }

  /** Makes a query that {@link #withQuery} declares a tool of the node's MCP endpoint. */
  public ActorSettings withTool(Query<?, ?> query, Tool tool) {
    return withTool(query.name(), tool);
  }

  private ActorSettings withTool(String name, Tool tool) {
    Map<String, Tool> more = new HashMap<>(tools);
    more.put(name, tool);
    return new ActorSettings(timers, subscriptions, pool, history, actions, outcomes, version, queries, log, more, callHistory);
  }

  /** Makes the node store a record of each turn of a durable type. */
  public ActorSettings withCallHistory(CallHistory calls) {
    return new ActorSettings(timers, subscriptions, pool, history, actions, outcomes, version, queries, log, tools, Objects.requireNonNull(calls));
  }

  private ActorSettings with(QuerySettings queries, LogSettings log) {
    return new ActorSettings(timers, subscriptions, pool, history, actions, outcomes, version, queries, log, tools, callHistory);
  }

  /**
   * Checks that every action that these settings refer to exists.
   *
   * @param definition the actor type that uses these settings
   * @throws IllegalStateException if a setting names an action that the type does not have, or another type's query
   */
  public void check(ActorDefinition<?, ?> definition) {
    new SettingsCheck(definition).run(this);
  }

  private static <T> List<T> added(List<T> list, T one) {
    List<T> longer = new ArrayList<>(list);
    longer.add(one);
    return longer;
  }
}
