namespace Callboard;

/// <summary>The settings of an actor type. A setting that is not specified has the node's default.</summary>
[AttributeUsage(AttributeTargets.Class | AttributeTargets.Interface)]
public sealed class ActorAttribute : Attribute
{
    /// <summary>The name under which the actors are stored. The default is the name of the class.</summary>
    public string? Name { get; set; }

    /// <summary>How the actors are addressed.</summary>
    public ActorKind Kind { get; set; }

    /// <summary>When the state is saved.</summary>
    public Durability Durability { get; set; }

    /// <summary>The version of the state. A state of a lower version is migrated.</summary>
    public int StateVersion { get; set; }

    /// <summary>How long an actor stays in memory without a call.</summary>
    public long IdleTimeoutMs { get; set; }

    /// <summary>How long a turn may run without a heartbeat.</summary>
    public long TurnTimeoutMs { get; set; }

    /// <summary>How often a snapshot actor is saved.</summary>
    public long SnapshotIntervalMs { get; set; }

    /// <summary>How long results are kept to deduplicate retries.</summary>
    public long OutcomesMs { get; set; }

    /// <summary>How many past states are kept.</summary>
    public int HistoryRevisions { get; set; }

    /// <summary>How long past states are kept.</summary>
    public long HistoryAgeMs { get; set; }

    /// <summary>How many calls may wait for one actor.</summary>
    public int MailboxLimit { get; set; }

    /// <summary>The number of partitions of the keys.</summary>
    public int Shards { get; set; }

    /// <summary>How many instances of a pool are always in memory.</summary>
    public int PoolMin { get; set; }

    /// <summary>How many instances of a pool may run at the same time.</summary>
    public int PoolMax { get; set; }

    /// <summary>Whether a turn waits until the previous turn has committed.</summary>
    public bool SpeculationOff { get; set; }
}

/// <summary>Makes the node store a record of each turn of a durable actor type or a workflow.</summary>
[AttributeUsage(AttributeTargets.Class)]
public sealed class CallHistoryAttribute : Attribute
{
    /// <summary>How long records are kept. The default is 30 days.</summary>
    public long MaxAgeMs { get; set; }

    /// <summary>Whether the argument and the reply are stored too.</summary>
    public bool Payloads { get; set; }
}

/// <summary>Marks a method as an action. It takes at most one argument, and optionally a cancellation token.</summary>
[AttributeUsage(AttributeTargets.Method)]
public sealed class ActionAttribute : Attribute
{
    /// <summary>The default is the method's name in camel case, without the suffix Async.</summary>
    public string? Name { get; set; }

    /// <summary>Whether the action only reads the state.</summary>
    public bool ReadOnly { get; set; }

    /// <summary>Whether only actors, timers, schedules and subscriptions may call the action.</summary>
    public bool Internal { get; set; }

    /// <summary>How long a turn may run without a heartbeat.</summary>
    public long TurnTimeoutMs { get; set; }

    /// <summary>Whether a turn waits until the previous turn has committed.</summary>
    public bool SpeculationOff { get; set; }
}

/// <summary>Sets how failed one-way calls of an action are retried.</summary>
[AttributeUsage(AttributeTargets.Method)]
public sealed class RetryAttribute : Attribute
{
    /// <summary>The maximum number of attempts.</summary>
    public int AttemptsMax { get; set; }

    /// <summary>The pause before the first retry.</summary>
    public long PauseMs { get; set; }

    /// <summary>The longest pause.</summary>
    public long PauseMaxMs { get; set; }

    /// <summary>The reasons of the declared errors to retry.</summary>
    public string[]? Reasons { get; set; }
}

/// <summary>Runs an action at an interval while the actor is in memory.</summary>
[AttributeUsage(AttributeTargets.Method)]
public sealed class IntervalAttribute(long milliseconds) : Attribute
{
    /// <summary>The interval.</summary>
    public long Milliseconds => milliseconds;
}

/// <summary>Delivers the messages of a channel to an action.</summary>
[AttributeUsage(AttributeTargets.Method, AllowMultiple = true)]
public sealed class SubscribeAttribute(string channel) : Attribute
{
    /// <summary>The channel's name.</summary>
    public string Channel => channel;

    /// <summary>Whether all stored actors receive the messages, instead of only the actors in memory.</summary>
    public bool EveryActor { get; set; }
}

/// <summary>How the actors of a type are addressed.</summary>
public enum ActorKind
{
    /// <summary>One actor per key.</summary>
    Keyed,
    /// <summary>A single actor.</summary>
    Named,
    /// <summary>Concurrent instances without a key or a state.</summary>
    Pooled,
}

/// <summary>When a state is saved.</summary>
public enum Durability
{
    /// <summary>Before the reply is sent.</summary>
    Durable,
    /// <summary>Periodically, and on deactivation.</summary>
    Snapshot,
    /// <summary>Never.</summary>
    Volatile,
}
