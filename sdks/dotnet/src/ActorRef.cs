using System.Linq.Expressions;

namespace Callboard;

/// <summary>The options of one call.</summary>
public sealed record CallOptions
{
    /// <summary>An actor applies a call once per key. By default, each call gets a key of its own.</summary>
    public string? IdempotencyKey { get; init; }

    /// <summary>The time limit, including retries. It is at most 24 hours, which is also the meaning of an infinite timeout.</summary>
    public TimeSpan? Timeout { get; init; }

    /// <summary>Entries that the action receives in <see cref="TurnContext.Metadata"/>.</summary>
    public Metadata? Metadata { get; init; }

    /// <summary>Delays a client's one-way call. It cannot be combined with <see cref="At"/>.</summary>
    public TimeSpan? Delay { get; init; }

    /// <summary>The earliest time of a client's one-way call.</summary>
    public DateTimeOffset? At { get; init; }

    internal bool IsDelayed => Delay is not null || At is not null;

    internal void RejectDelay()
    {
        if (IsDelayed)
        {
            throw new ArgumentException("Only a one-way call can have Delay or At. Use SendAsync, or Tell in an action.");
        }
    }
}

/// <summary>A typed reference to an actor. <typeparamref name="T"/> is its class, or an interface with its actions.</summary>
public abstract class ActorRef<T>
{
    private protected ActorRef(ActorId id) => Id = id with { Key = JsonCodec.ValidText(id.Key, "The actor's key") };

    /// <summary>The actor's address.</summary>
    public ActorId Id { get; }

    /// <summary>Calls an action, as in <c>CallAsync(cart => cart.Add(item))</c>, and returns its reply.</summary>
    public Task<TReply> CallAsync<TReply>(
        Expression<Func<T, TReply>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        ReadAsync<TReply>(InvokeAsync(Invocation.Of(call), options, cancellationToken));

    /// <summary>Calls an asynchronous action and returns its reply.</summary>
    public Task<TReply> CallAsync<TReply>(
        Expression<Func<T, Task<TReply>>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        ReadAsync<TReply>(InvokeAsync(Invocation.Of(call), options, cancellationToken));

    /// <summary>Calls an action that has no reply, and waits for it.</summary>
    public Task CallAsync(Expression<Action<T>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        InvokeAsync(Invocation.Of(call), options, cancellationToken);

    /// <summary>Calls an asynchronous action that has no reply, and waits for it.</summary>
    public Task CallAsync(Expression<Func<T, Task>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        InvokeAsync(Invocation.Of(call), options, cancellationToken);

    /// <summary>Calls an asynchronous action and returns its reply.</summary>
    public Task<TReply> CallAsync<TReply>(
        Expression<Func<T, ValueTask<TReply>>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        ReadAsync<TReply>(InvokeAsync(Invocation.Of(call), options, cancellationToken));

    /// <summary>Calls an asynchronous action that has no reply, and waits for it.</summary>
    public Task CallAsync(Expression<Func<T, ValueTask>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        InvokeAsync(Invocation.Of(call), options, cancellationToken);

    /// <summary>Calls an action by its name and returns its reply.</summary>
    public Task<TReply> CallAsync<TReply>(
        string action, object? argument = null, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        ReadAsync<TReply>(InvokeAsync(Invocation.Of(action, argument), options, cancellationToken));

    /// <summary>Reads one page of the actor's log without activating the actor.</summary>
    public Task<LogPage<TEntry>> ReadLogAsync<TEntry>(LogReadOptions? options = null, CancellationToken cancellationToken = default) =>
        ReadAsync<LogPage<TEntry>>(RequestLogAsync(options ?? new(), cancellationToken));

    private protected abstract Task<JsonElement> RequestLogAsync(LogReadOptions options, CancellationToken cancellationToken);

    private protected abstract Task<JsonElement> InvokeAsync(Invocation call, CallOptions? options, CancellationToken cancellationToken);

    private static async Task<TReply> ReadAsync<TReply>(Task<JsonElement> reply)
    {
        var json = await reply.ConfigureAwait(false);
        try
        {
            return JsonCodec.Read<TReply>(json, "reply");
        }
        catch (JsonException error)
        {
            throw new JsonException($"The call completed, but its reply is unreadable. {error.Message}", error);
        }
    }
}
