using System.Text.Json.Nodes;

namespace Callboard;

/// <summary>The address of an actor. Named actors and pools need no key, and the system defaults to the caller's.</summary>
public sealed record ActorId(string Type, string? Key = null, string? System = null);

/// <summary>The base class of actors without a state. Each turn runs on a new instance.</summary>
public abstract class Actor
{
    private TurnContext? _context;

    /// <summary>The current turn.</summary>
    protected TurnContext Context => _context ?? throw new InvalidOperationException("Context is available only in an action.");

    internal void Attach(TurnContext context)
    {
        if (Interlocked.CompareExchange(ref _context, context, null) is not null)
        {
            throw new InvalidOperationException($"Each turn needs a new instance of {GetType().Name}. Do not register it as a singleton.");
        }
    }

    /// <summary>Runs a function whose side effects must not become part of the turn.</summary>
    private protected T WithoutSideEffects<T>(Turn turn, Func<T> function)
    {
        var context = Context;
        _context = new(turn with { ReadOnly = false }, context.Callbacks);
        try
        {
            return function();
        }
        finally
        {
            _context = context;
        }
    }

    internal virtual StoredState? Load(Turn turn, int version) => null;
}

/// <summary>The base class of actors with a state, which is stored as JSON.</summary>
public abstract class Actor<TState> : Actor
{
    /// <summary>The state. Changes are committed when the action returns, and discarded when it throws.</summary>
    protected TState State { get; set; } = default!;

    /// <summary>
    /// Creates the state of a new actor. By default, every member has its declared default value.
    /// A stored state that lacks a member also receives its value from here, unless the member declares a default itself.
    /// </summary>
    protected virtual TState InitialState() => typeof(TState).IsValueType || typeof(TState).GetConstructor([]) is not null
        ? DeclaredDefaults.New<TState>()
        : JsonCodec.Read<TState>(JsonElement.Parse("{}"), "the default state (override InitialState)");

    /// <summary>Converts a state of a lower version to the current <see cref="ActorAttribute.StateVersion"/>.</summary>
    protected virtual JsonNode Migrate(JsonNode state, int fromVersion) =>
        throw new NotSupportedException($"The state has version {fromVersion}, and {GetType().Name} does not override Migrate.");

    internal override StoredState Load(Turn turn, int version)
    {
        if (turn.StateVersion > version)
        {
            throw new JsonException($"The state has version {turn.StateVersion}, but this host supports only version {version}.");
        }
        var stored = new StoredState(typeof(TState), () => State, () => WithoutSideEffects(turn, InitialState));
        var json = turn.State;
        if (turn.StateVersion < version && json.ValueKind is not (JsonValueKind.Undefined or JsonValueKind.Null))
        {
            json = JsonSerializer.SerializeToElement(Migrate(json.Deserialize<JsonNode>()!, turn.StateVersion));
        }
        State = json.ValueKind == JsonValueKind.Undefined ? InitialState() : (TState)stored.Read(json)!;
        return stored;
    }
}
