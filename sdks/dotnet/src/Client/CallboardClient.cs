using System.Linq.Expressions;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>Calls and queries actors, and uses channels. It is thread-safe, so one client per process is enough.</summary>
public sealed class CallboardClient(ClientOptions options) : IDisposable
{
    private const int RequestBytesMax = 4 << 20;

    // The node does not pass these headers to actions.
    private static readonly string[] ReservedPrefixes = ["access-control-", "callboard-", "connect-", "content-", "grpc-", "proxy-", "sec-"];
    private static readonly string[] ReservedNames =
    [
        "accept", "accept-encoding", "authorization", "connection", "cookie", "expect", "host", "idempotency-key", "keep-alive", "origin",
        "prefer", "priority", "referer", "te", "trailer", "transfer-encoding", "upgrade", "user-agent", "x-grpc-web", "x-user-agent",
    ];

    private readonly Gateway _gateway = new(options);
    private readonly string _system = options.System;
    private readonly TimeSpan _timeout = options.Timeout;
    private readonly CancellationTokenSource _disposed = new();

    /// <summary>Creates a client with the settings from the environment.</summary>
    public CallboardClient() : this(new()) { }

    /// <summary>Returns a typed reference. Omit the key for a named actor or a pool.</summary>
    public ClientRef<T> Actor<T>(string? key = null) => new(this, new(ActorType.NameOf(typeof(T)), key, _system));

    /// <summary>Returns a reference for calls by name.</summary>
    public ClientRef<Actor> Actor(string type, string? key = null) => new(this, new(type, key, _system));

    /// <summary>Returns a declared query. The parameters are an object, such as <c>new { maxPrice = 10 }</c>.</summary>
    public ClientQuery<TRow> Query<TRow>(string type, string name, object? parameters = null) =>
        new(this, $"{PathOf(_system, type)}:{Escape(name)}", QueryOptions.Encode(parameters));

    /// <summary>Returns an ad-hoc query, which needs the viewer role. The text names its type with FROM.</summary>
    public ClientQuery<TRow> Sql<TRow>(string sql, object? parameters = null) =>
        new(this, $"{PathOf(_system)}:query", QueryOptions.Encode(new { sql, parameters = QueryOptions.Encode(parameters) }));

    /// <summary>Publishes a message to a channel.</summary>
    public Task PublishAsync<T>(string channel, T message, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        PostAsync(ChannelPath(channel), JsonCodec.Write(message, typeof(T), "message"), options, oneWay: false, cancellationToken);

    /// <summary>Subscribes to a channel, optionally after an earlier message. Completes when the node has confirmed the subscription.</summary>
    public Task<Subscription<T>> SubscribeAsync<T>(string channel, string? resumeToken = null, CancellationToken cancellationToken = default) =>
        new Subscription<T>(_gateway, ChannelPath(channel), resumeToken, [cancellationToken, _disposed.Token]).StartAsync();

    /// <summary>Closes the connections and cancels the subscriptions.</summary>
    public void Dispose()
    {
        _disposed.Cancel();
        _gateway.Dispose();
    }

    internal Task<JsonElement> InvokeAsync(ActorId id, Invocation call, CallOptions? options, bool oneWay, CancellationToken cancellationToken) =>
        PostAsync(PathOf(id.System, id.Type, id.Key, call.Action), call.Argument, options, oneWay, cancellationToken);

    internal Task<JsonElement> ReadAsync(string path, byte[]? body, TimeSpan? timeout, CancellationToken cancellationToken) =>
        SendAsync(path, body, [], timeout, cancellationToken);

    internal LiveStream Live(Func<string> path, byte[]? body, TimeSpan? timeout) => new(_gateway, path, body, timeout ?? _timeout, _disposed.Token);

    internal static string PathOf(params string?[] segments) => "/v1/" + string.Join('/', segments.OfType<string>().Select(Escape));

    private async Task<JsonElement> PostAsync(string path, JsonElement json, CallOptions? options, bool oneWay, CancellationToken cancellationToken)
    {
        var body = json.ValueKind == JsonValueKind.Undefined ? [] : Protocol.Encode(json);
        return await SendAsync(path, body, Headers(options, oneWay), options?.Timeout, cancellationToken).ConfigureAwait(false);
    }

    private async Task<JsonElement> SendAsync(
        string path, byte[]? body, Dictionary<string, string> headers, TimeSpan? timeout, CancellationToken cancellationToken)
    {
        if (body?.Length > RequestBytesMax)
        {
            throw new CallboardException("PAYLOAD_TOO_LARGE", $"The request has {body.Length} bytes; the limit is {RequestBytesMax}.", ErrorCode.InvalidArgument);
        }
        using var response = await _gateway.SendAsync(path, body, headers, timeout, streams: false, cancellationToken).ConfigureAwait(false);
        var reply = await response.Content.ReadAsByteArrayAsync(cancellationToken).ConfigureAwait(false);
        return reply.Length == 0 ? default : JsonElement.Parse(reply);
    }

    private static Dictionary<string, string> Headers(CallOptions? options, bool oneWay)
    {
        var headers = options?.Metadata?.ToDictionary() ?? [];
        if (headers.Keys.FirstOrDefault(name => name.Any(char.IsUpper) || ReservedNames.Contains(name)
            || ReservedPrefixes.Any(prefix => name.StartsWith(prefix, StringComparison.Ordinal))) is { } invalid)
        {
            throw new ArgumentException($"The metadata name \"{invalid}\" is reserved or not in lower case.");
        }
        headers["idempotency-key"] = options?.IdempotencyKey is "" or ['"', ..] or [.., '"']
            ? throw new ArgumentException("An idempotency key cannot be empty, or begin or end with a quotation mark.")
            : options?.IdempotencyKey ?? Guid.CreateVersion7().ToString();
        if (oneWay)
        {
            headers["prefer"] = "respond-async";
        }
        return headers;
    }

    private string ChannelPath(string channel) => $"/v1/channels/{Escape(channel)}?system={Escape(_system)}";

    private static string Escape(string name) => name.Length > 0
        ? Uri.EscapeDataString(JsonCodec.ValidText(name, "A name")!).Replace(".", "%2E")
        : throw new ArgumentException("A key, or the name of a system, type or channel, cannot be empty.");
}

/// <summary>A reference that a client uses to call an actor.</summary>
public sealed class ClientRef<T> : ActorRef<T>
{
    private readonly CallboardClient _client;

    internal ClientRef(CallboardClient client, ActorId id) : base(id) => _client = client;

    /// <summary>Makes a one-way call. Completes when the node has accepted it.</summary>
    public Task SendAsync(Expression<Action<T>> call, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        _client.InvokeAsync(Id, Invocation.Of(call), options, oneWay: true, cancellationToken);

    /// <summary>Makes a one-way call by name. Completes when the node has accepted it.</summary>
    public Task SendAsync(string action, object? argument = null, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        _client.InvokeAsync(Id, Invocation.Of(action, argument), options, oneWay: true, cancellationToken);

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

    private protected override Task<JsonElement> RequestLogAsync(LogReadOptions options, CancellationToken cancellationToken)
    {
        var path = $"{LogPath(options.After)}&before={options.Before}&limit={options.Limit}{(options.NewestFirst ? "&newestFirst=true" : "")}";
        return _client.ReadAsync(path, null, null, cancellationToken);
    }

    private string LogPath(long after) => $"{CallboardClient.PathOf(Id.System, Id.Type, Id.Key)}/:log?after={after}";

    private protected override Task<JsonElement> InvokeAsync(Invocation call, CallOptions? options, CancellationToken cancellationToken) =>
        _client.InvokeAsync(Id, call, options, oneWay: false, cancellationToken);
}
