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

    /// <summary>Returns a handle for the run with this id.</summary>
    public WorkflowRun<TInput, TResult> Workflow<TInput, TResult>(WorkflowRef<TInput, TResult> workflow, string id) =>
        new(Actor(workflow.Name, id), Query<RunUpdate<JsonElement?>>(workflow.Name, "runStatus", new { id }));

    /// <summary>Returns a handle for the resumable stream with this key.</summary>
    public StreamRef<T> Stream<T>(StreamType<T> type, string key) => new(this, Actor(type.Name, key));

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
        PostAsync(PathOf(id.System, id.Type, id.Key, call.Action), call.Argument, Marked(call, options), oneWay, cancellationToken);

    internal async Task<string> ScheduleAsync(ActorId id, Invocation call, CallOptions options, CancellationToken cancellationToken)
    {
        // The path is not sent, but building it checks the names as for any other call.
        _ = PathOf(id.System, id.Type, id.Key, call.Action);
        var headers = new Dictionary<string, string> { ["idempotency-key"] = Headers(options, oneWay: false)["idempotency-key"] };
        var timeout = Times.Timeout(options.Timeout ?? _timeout);
        var request = GrpcWeb.DelayedCall(id, call, options with { IdempotencyKey = headers["idempotency-key"], Timeout = timeout });
        return GrpcWeb.ScheduleName(await ExchangeAsync(GrpcWeb.InvokePath, request, headers, timeout, cancellationToken).ConfigureAwait(false));
    }

    internal Task<JsonElement> ReadAsync(string path, byte[]? body, TimeSpan? timeout, CancellationToken cancellationToken) =>
        SendAsync(path, body, [], timeout, cancellationToken);

    internal LiveStream Live(Func<string> path, byte[]? body, TimeSpan? timeout) =>
        new(_gateway, path, body, Times.Timeout(timeout ?? _timeout), _disposed.Token);

    internal static string PathOf(params string?[] segments) => "/v1/" + string.Join('/', segments.OfType<string>().Select(Escape));

    private async Task<JsonElement> PostAsync(string path, JsonElement json, CallOptions? options, bool oneWay, CancellationToken cancellationToken)
    {
        options?.RejectDelay();
        var body = json.ValueKind == JsonValueKind.Undefined ? [] : Protocol.Encode(json);
        return await SendAsync(path, body, Headers(options, oneWay), options?.Timeout, cancellationToken).ConfigureAwait(false);
    }

    private async Task<JsonElement> SendAsync(
        string path, byte[]? body, Dictionary<string, string> headers, TimeSpan? timeout, CancellationToken cancellationToken)
    {
        var reply = await ExchangeAsync(path, body, headers, timeout, cancellationToken).ConfigureAwait(false);
        return reply.Length == 0 ? default : JsonElement.Parse(reply);
    }

    private async Task<byte[]> ExchangeAsync(
        string path, byte[]? body, Dictionary<string, string> headers, TimeSpan? timeout, CancellationToken cancellationToken)
    {
        if (body?.Length > RequestBytesMax)
        {
            throw new CallboardException("PAYLOAD_TOO_LARGE", $"The request has {body.Length} bytes; the limit is {RequestBytesMax}.", ErrorCode.InvalidArgument);
        }
        using var response = await _gateway.SendAsync(path, body, headers, timeout, streams: false, cancellationToken).ConfigureAwait(false);
        return await response.Content.ReadAsByteArrayAsync(cancellationToken).ConfigureAwait(false);
    }

    private static CallOptions? Marked(Invocation call, CallOptions? options) =>
        call.OmitsArgument
            ? (options ?? new()) with { Metadata = new Dictionary<string, string>(options?.Metadata?.AsEnumerable() ?? []) { [Invocation.OmittedEntry] = "true" } }
            : options;

    private static Dictionary<string, string> Headers(CallOptions? options, bool oneWay)
    {
        var headers = JsonCodec.ValidEntries(options?.Metadata, "metadata") ?? [];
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
