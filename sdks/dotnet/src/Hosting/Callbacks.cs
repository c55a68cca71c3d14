namespace Callboard;

/// <summary>Sends a turn's nested calls, workflow requests, stream writes and heartbeats to the proxy, and tracks its timeout.</summary>
internal sealed class Callbacks : IDisposable
{
    /// <summary>Lets the proxy's timeout expire first, so that the proxy reports it.</summary>
    private const long TimeoutGraceMs = 100;

    /// <summary>A repeated turn may read another number of pages, which must not renumber its other calls.</summary>
    private const int FirstReadIndex = 1_000_000;

    private const string CallPath = "call";

    private const int NotifyRetriesMax = 10;

    private static readonly TimeSpan NotifyPause = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan NotifyTimeout = TimeSpan.FromSeconds(10);

    private static readonly HttpClient Http = new(new SocketsHttpHandler
    {
        AllowAutoRedirect = false,
        UseProxy = false,
        // A trace would record the secret token in the URL.
        ActivityHeadersPropagator = null,
        PooledConnectionIdleTimeout = TimeSpan.FromSeconds(5),
    })
    { Timeout = Timeout.InfiniteTimeSpan, MaxResponseContentBufferSize = Protocol.BodyBytesMax };

    private readonly Turn _turn;
    private readonly CancellationTokenSource _timeout;
    private int _calls;
    private int _reads = FirstReadIndex;

    public Callbacks(Turn turn, CancellationToken disconnected)
    {
        (_turn, _timeout) = (turn, CancellationTokenSource.CreateLinkedTokenSource(disconnected));
        Token = _timeout.Token;
        RestartTimeout();
    }

    public CancellationToken Token { get; }

    /// <summary>Why a nested call got no result. The call may have been applied, so the turn must not commit.</summary>
    public string? LostCall { get; private set; }

    public Task<JsonElement> CallAsync(ActorId target, Invocation call, CallOptions options, bool isRead = false)
    {
        options.RejectDelay();
        return PostAsync(CallPath, new
        {
            target.System,
            target.Type,
            target.Key,
            call.Action,
            call.Argument,
            TimeoutMs = options.Timeout is { } timeout ? Times.Milliseconds(Times.Timeout(timeout)) : 0,
            Metadata = JsonCodec.ValidEntries(options.Metadata, "metadata"),
            RequestId = JsonCodec.ValidText(options.IdempotencyKey, "The idempotency key"),
            // The index comes last, so that a rejected call leaves no gap. A nullable 0 is not omitted.
            Index = (int?)Interlocked.Increment(ref isRead ? ref _reads : ref _calls) - 1,
        });
    }

    public async Task HeartbeatAsync()
    {
        await PostAsync("heartbeat", new { }).ConfigureAwait(false);
        RestartTimeout();
    }

    /// <summary>Returns whether the stream was stopped. The proxy restarts the turn's timeout with each write.</summary>
    public async Task<bool> WriteStreamAsync(object batch)
    {
        var reply = await PostAsync("stream", batch).ConfigureAwait(false);
        RestartTimeout();
        return reply.GetProperty("stopped").GetBoolean();
    }

    /// <summary>Sends a request of a workflow function. The response to an invalid request has an error, but no sequence number.</summary>
    public async Task<WorkflowResponse> RequestAsync(object request)
    {
        using var response = await SendAsync("workflow", request, Token).ConfigureAwait(false);
        if ((int)response.StatusCode != 400)
        {
            response.EnsureSuccessStatusCode();
        }
        return JsonSerializer.Deserialize<WorkflowResponse>(response.Content.ReadAsStream(), Protocol.Options) ?? throw new JsonException();
    }

    /// <summary>Sends a request that stays valid after the turn. Returns false if the proxy refuses it, or stays unreachable.</summary>
    public async Task<bool> NotifyAsync(string path, object request, int retries = NotifyRetriesMax)
    {
        try
        {
            using var timeout = new CancellationTokenSource(NotifyTimeout);
            using var response = await SendAsync(path, request, timeout.Token).ConfigureAwait(false);
            return response.IsSuccessStatusCode;
        }
        catch (Exception error) when (error is HttpRequestException or OperationCanceledException)
        {
            await Task.Delay(NotifyPause).ConfigureAwait(false);
            return retries > 0 && await NotifyAsync(path, request, retries - 1).ConfigureAwait(false);
        }
    }

    public Task CancelAsync() => _timeout.CancelAsync();

    public void Dispose() => _timeout.Dispose();

    private void RestartTimeout() => _timeout.CancelAfter(int.CreateSaturating(_turn.TimeoutMs + TimeoutGraceMs));

    private async Task<HttpResponseMessage> SendAsync(string path, object request, CancellationToken cancellationToken)
    {
        using var content = new ByteArrayContent(Protocol.Encode(request)) { Headers = { ContentType = new("application/json") } };
        return await Http.PostAsync($"{_turn.CallbackUrl}/{path}", content, cancellationToken).ConfigureAwait(false);
    }

    private async Task<JsonElement> PostAsync(string path, object request)
    {
        try
        {
            using var response = await SendAsync(path, request, Token).ConfigureAwait(false);
            var status = (int)response.StatusCode;
            // Status 400 has an error document for the action.
            if (path == CallPath && status is not (200 or 400))
            {
                throw new HttpRequestException($"The response has the status {status}.");
            }
            var result = JsonSerializer.Deserialize<TurnResult>(response.Content.ReadAsStream(), Protocol.Options) ?? throw new JsonException();
            if (result.Error is not null)
            {
                throw result.Error.ToException();
            }
            response.EnsureSuccessStatusCode();
            return result.Reply;
        }
        catch (Exception error) when (error is HttpRequestException or IOException or JsonException)
        {
            var message = $"The {path} request to the proxy failed: {error.Message} Check the proxy's --callback-url.";
            if (path == CallPath)
            {
                LostCall ??= $"A nested call got no result. {message}";
                // Unlike Cancel, this does not throw if the turn has already ended.
                _ = _timeout.CancelAsync();
            }
            throw new CallboardException("CONNECTION_LOST", message, ErrorCode.Unavailable, error) { Retryable = true };
        }
    }
}
