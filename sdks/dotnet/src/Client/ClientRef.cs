using System.Linq.Expressions;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>A reference that a client uses to call an actor.</summary>
public sealed class ClientRef<T> : ActorRef<T>
{
    private readonly CallboardClient _client;

    internal ClientRef(CallboardClient client, ActorId id) : base(id) => _client = client;

    /// <summary>Makes a one-way call, which the options may delay. Completes when the node has accepted it.</summary>
    public Task SendAsync(Expression<Action<T>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        SendAsync(Invocation.Of(call), options, cancellationToken);

    /// <summary>Makes a one-way call of an asynchronous action, or of one with a reply.</summary>
    public Task SendAsync<TReply>(Expression<Func<T, TReply>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        SendAsync(Invocation.Of(call), options, cancellationToken);

    /// <summary>Makes a one-way call by name. Completes when the node has accepted it.</summary>
    public Task SendAsync(string action, object? argument = null, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        SendAsync(Invocation.Of(action, argument), options, cancellationToken);

    /// <summary>Makes a one-way call with the options' Delay or At, and returns the name of the schedule that will make it.</summary>
    public Task<string> ScheduleAsync(Expression<Action<T>> call, CallOptions options, CancellationToken cancellationToken = default) =>
        _client.ScheduleAsync(Id, Invocation.Of(call), options, cancellationToken);

    /// <summary>Makes a delayed one-way call of an asynchronous action, or of one with a reply, and returns the schedule's name.</summary>
    public Task<string> ScheduleAsync<TReply>(Expression<Func<T, TReply>> call, CallOptions options, CancellationToken cancellationToken = default) =>
        _client.ScheduleAsync(Id, Invocation.Of(call), options, cancellationToken);

    /// <summary>Makes a delayed one-way call by name, and returns the name of the schedule that will make it.</summary>
    public Task<string> ScheduleAsync(string action, object? argument, CallOptions options, CancellationToken cancellationToken = default) =>
        _client.ScheduleAsync(Id, Invocation.Of(action, argument), options, cancellationToken);

    /// <summary>Returns the log's entries after a position, and waits for new ones. A reconnection repeats and skips nothing.</summary>
    public async IAsyncEnumerable<ActorLogEntry<TEntry>> FollowLogAsync<TEntry>(
        long after = 0, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (var page in _client.Live(() => LogPath(after), null, null).ReadAsync(cancellationToken).ConfigureAwait(false))
        {
            foreach (var entry in JsonCodec.Read<LogPage<TEntry>>(page, "page").Entries)
            {
                after = entry.Position;
                yield return entry;
            }
        }
    }

    /// <summary>Like FollowLogAsync, but returns pages with FirstPosition and Exists. A change of either causes a page, which may be empty.</summary>
    public async IAsyncEnumerable<LogPage<TEntry>> FollowLogPagesAsync<TEntry>(
        long after = 0, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (var json in _client.Live(() => LogPath(after, deletions: true), null, null).ReadAsync(cancellationToken).ConfigureAwait(false))
        {
            var page = JsonCodec.Read<LogPage<TEntry>>(json, "page");
            after = page.Entries is [.., var last] ? last.Position : after;
            yield return page;
        }
    }

    private protected override Task<JsonElement> RequestLogAsync(LogReadOptions options, CancellationToken cancellationToken)
    {
        var path = $"{LogPath(options.After, options.Deletions)}&before={options.Before}&limit={options.Limit}{(options.NewestFirst ? "&newestFirst=true" : "")}";
        return _client.ReadAsync(path, null, null, cancellationToken);
    }

    private Task SendAsync(Invocation call, CallOptions? options, CancellationToken cancellationToken) => options is { IsDelayed: true }
        ? _client.ScheduleAsync(Id, call, options, cancellationToken)
        : _client.InvokeAsync(Id, call, options, oneWay: true, cancellationToken);

    private string LogPath(long after, bool deletions = false) =>
        $"{CallboardClient.PathOf(Id.System, Id.Type, Id.Key)}/:log?after={after}{(deletions ? "&deletions=true" : "")}";

    private protected override Task<JsonElement> InvokeAsync(Invocation call, CallOptions? options, CancellationToken cancellationToken) =>
        _client.InvokeAsync(Id, call, options, oneWay: false, cancellationToken);
}
