using System.Linq.Expressions;

namespace Callboard;

/// <summary>The current turn. Its side effects are committed together with the state, and discarded if the action throws.</summary>
public sealed class TurnContext
{
    private readonly Turn _turn;
    private readonly TurnResult _result = new();
    private readonly Lock _lock = new();
    private bool _ended;
    private PartWriters? _writers;

    internal TurnContext(Turn turn, Callbacks callbacks) => (_turn, Callbacks, Tags) = (turn, callbacks, turn.Tags.ToDictionary());

    /// <summary>The actor's own address.</summary>
    public ActorId Self => _turn.Actor;

    /// <summary>The actor's key.</summary>
    public string Key => Self.Key ?? "";

    /// <summary>The calling actor, or null for a call from outside.</summary>
    public ActorId? Caller => _turn.Caller;

    /// <summary>The call's id, which is the same in every attempt.</summary>
    public string RequestId => _turn.RequestId;

    /// <summary>The key to pass to external services, so that they recognize a repeated turn.</summary>
    public string IdempotencyKey => _turn.IdempotencyKey;

    /// <summary>The number of this attempt, from 1.</summary>
    public int Attempt => _turn.Attempt;

    /// <summary>The time of the caller's first attempt.</summary>
    public DateTimeOffset CreatedAt => DateTimeOffset.FromUnixTimeMilliseconds(_turn.CreatedAtMs);

    /// <summary>The current time. It follows the clock of a test node.</summary>
    public DateTimeOffset Now => DateTimeOffset.UtcNow.AddMilliseconds(_turn.ClockOffsetMs);

    /// <summary>Together with <see cref="Revision"/>, a fencing token for writes to external systems.</summary>
    public ulong Epoch => _turn.Epoch;

    /// <summary>The actor's revision if this turn commits.</summary>
    public ulong Revision => _turn.Revision;

    /// <summary>The call's metadata.</summary>
    public Metadata Metadata => _turn.Metadata;

    /// <summary>The actor's tags, which are stored with the state.</summary>
    public IDictionary<string, string> Tags { get; }

    /// <summary>Entries that an HTTP caller receives as response headers.</summary>
    public IDictionary<string, string> ReplyMetadata { get; } = new Dictionary<string, string>();

    /// <summary>Signals that the turn was cancelled or has timed out.</summary>
    public CancellationToken CancellationToken => Callbacks.Token;

    internal Callbacks Callbacks { get; }

    /// <summary>A forward would turn such a null into an actor's explicit null. A pipe without a value keeps the argument omitted.</summary>
    internal bool HasImplicitNull => _turn is { Argument.ValueKind: JsonValueKind.Null, OmitsArgument: true };

    /// <summary>Returns a typed reference to an actor, which is valid during this turn.</summary>
    public TurnRef<T> Actor<T>(string? key = null, string? system = null) => new(this, new(ActorType.NameOf(typeof(T)), key, system));

    /// <summary>Returns a reference for calls by name, which is valid during this turn.</summary>
    public TurnRef<Actor> Actor(string type, string? key = null, string? system = null) => new(this, new(type, key, system));

    /// <summary>Starts a workflow's run after the turn has committed.</summary>
    public void StartRun<TInput, TResult>(WorkflowRef<TInput, TResult> workflow, string id, TInput input, TellOptions? options = null) =>
        Actor(workflow.Name, id).Tell("start", JsonCodec.Write(input, typeof(TInput), "input"), options);

    /// <summary>Sends a signal to a run after the turn has committed.</summary>
    public void SignalRun<TInput, TResult>(WorkflowRef<TInput, TResult> workflow, string id, string signal, object? value = null) =>
        Actor(workflow.Name, id).Tell($"signal.{signal}", value);

    /// <summary>Runs a declared query, which does not see this turn's changes.</summary>
    public async Task<QueryPage<TRow>> QueryAsync<TRow>(string type, string name, object? parameters = null, QueryOptions? options = null)
    {
        var query = new Invocation(name, (options ?? new()).AddTo(QueryOptions.Encode(parameters)));
        var page = await Callbacks.CallAsync(new(type), query, new() { Timeout = options?.Timeout }, isRead: true).ConfigureAwait(false);
        return JsonCodec.Read<QueryPage<TRow>>(page, "page");
    }

    /// <summary>Reads the entries that earlier turns appended to this actor's log.</summary>
    public Task<LogPage<T>> ReadLogAsync<T>(LogReadOptions? options = null) => Actor(Self.Type, Self.Key).ReadLogAsync<T>(options);

    /// <summary>Appends an entry to this actor's log. A case of a [JsonDerivedType] union keeps its discriminator.</summary>
    public void AppendLog(object? entry) => Record(result => (result.Log ??= []).Add(JsonCodec.Write(entry, typeof(object), "entry")));

    /// <summary>Opens a writer for this turn's part of a resumable stream. Unless <paramref name="end"/> is false, the stream ends when the turn commits.</summary>
    public async Task<PartWriter<T>> WriteStreamAsync<T>(StreamType<T> type, string key, bool end = true)
    {
        Record(_ => _writers ??= new(Callbacks, RequestId, CancellationToken));
        var writer = await _writers!.OpenAsync(type, key).ConfigureAwait(false);
        if (end)
        {
            Actor(type.Name, key).Tell("end");
        }
        return writer;
    }

    /// <summary>Publishes a message to a channel.</summary>
    public void Broadcast<T>(string channel, T message, Metadata? metadata = null) => Record(result =>
        (result.Broadcasts ??= []).Add(new
        {
            Channel = JsonCodec.ValidText(channel, "The channel's name"),
            Message = JsonCodec.Write(message, typeof(T), "message"),
            Metadata = JsonCodec.ValidEntries(metadata, "metadata"),
        }));

    /// <summary>Sets or replaces a named timer, which calls one of this actor's actions after a delay.</summary>
    public void SetTimer<T>(string name, TimeSpan delay, Expression<Action<T>> call) => SetTimer(name, Invocation.Of(call), new() { Delay = delay });

    /// <summary>Sets or replaces a named timer, which calls one of this actor's actions at a given time.</summary>
    public void SetTimer<T>(string name, DateTimeOffset at, Expression<Action<T>> call) => SetTimer(name, Invocation.Of(call), new() { At = at });

    /// <summary>Sets or replaces a named timer, which calls an asynchronous action after a delay.</summary>
    public void SetTimer<T>(string name, TimeSpan delay, Expression<Func<T, Task>> call) => SetTimer(name, Invocation.Of(call), new() { Delay = delay });

    /// <summary>Sets or replaces a named timer, which calls an asynchronous action at a given time.</summary>
    public void SetTimer<T>(string name, DateTimeOffset at, Expression<Func<T, Task>> call) => SetTimer(name, Invocation.Of(call), new() { At = at });

    /// <summary>Sets or replaces a named timer, which calls an asynchronous action after a delay.</summary>
    public void SetTimer<T>(string name, TimeSpan delay, Expression<Func<T, ValueTask>> call) => SetTimer(name, Invocation.Of(call), new() { Delay = delay });

    /// <summary>Sets or replaces a named timer, which calls an asynchronous action at a given time.</summary>
    public void SetTimer<T>(string name, DateTimeOffset at, Expression<Func<T, ValueTask>> call) => SetTimer(name, Invocation.Of(call), new() { At = at });

    /// <summary>Cancels a named timer, if it exists.</summary>
    public void CancelTimer(string name) => Record(result => (result.Timers ??= []).Add(new { Name = TimerName(name), Cancel = true }));

    /// <summary>Saves a snapshot actor after this turn.</summary>
    public void Checkpoint() => Record(result => result.Checkpoint = true);

    /// <summary>Removes the actor from memory after this turn.</summary>
    public void Deactivate() => Record(result => result.Deactivate = true);

    /// <summary>Deletes the actor after this turn.</summary>
    public void Delete() => Record(result => result.Delete = true);

    /// <summary>Restarts the turn's timeout.</summary>
    public Task HeartbeatAsync() => Callbacks.HeartbeatAsync();

    internal void Record(Action<TurnResult> sideEffect)
    {
        lock (_lock)
        {
            if (_ended || _turn.ReadOnly)
            {
                throw new InvalidOperationException(_ended
                    ? "The turn has ended. Await all tasks before the action returns."
                    : $"The read-only action {_turn.Action} cannot have side effects.");
            }
            sideEffect(_result);
        }
    }

    internal Task CloseWritersAsync() => _writers?.CloseAsync() ?? Task.CompletedTask;

    internal TurnResult End()
    {
        lock (_lock)
        {
            _ended = true;
            _writers?.Abandon();
            return _result;
        }
    }

    private void SetTimer(string name, Invocation call, TellOptions due) =>
        Record(result => (result.Timers ??= []).Add(
            new { Name = TimerName(name), call.Action, call.Argument, due.DelayMs, due.DueAtMs }));

    private static string? TimerName(string name) => JsonCodec.ValidText(name, "The timer's name");
}
