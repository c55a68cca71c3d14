using System.Net.ServerSentEvents;
using System.Threading.Channels;

namespace Callboard;

/// <summary>A message from a channel.</summary>
/// <param name="Json">The message as it was published.</param>
/// <param name="Id">Identifies a message that arrives twice after a reconnection.</param>
/// <param name="ResumeToken">Starts a new subscription after this message.</param>
/// <param name="Missed">The number of messages that were lost before this one.</param>
public sealed record ChannelMessage<T>(JsonElement Json, string Id, string ResumeToken, long Missed)
{
    /// <summary>Decodes the message. A message of another type throws here, and does not end the subscription.</summary>
    public T Value => JsonCodec.Read<T>(Json, "message");
}

/// <summary>The messages of a channel. The subscription reconnects and resumes until it is disposed of or fails permanently.</summary>
public sealed class Subscription<T> : IAsyncEnumerable<ChannelMessage<T>>, IAsyncDisposable
{
    /// <summary>When the buffer is full, the subscription stops reading from the node.</summary>
    private const int BufferedMessagesMax = 16;
    private const int ReconnectPauseMs = 250;

    private readonly Channel<ChannelMessage<T>> _messages = Channel.CreateBounded<ChannelMessage<T>>(BufferedMessagesMax);
    private readonly TaskCompletionSource _confirmed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _stop = new();
    private readonly Gateway _gateway;
    private readonly string _path;
    private readonly Task _running;
    private string _position;
    private long _missed;

    internal Subscription(Gateway gateway, string path, string? resumeToken, CancellationToken[] tokens)
    {
        (_gateway, _path, _position) = (gateway, path, resumeToken ?? "");
        _running = Task.Run(() => RunAsync(tokens));
    }

    /// <inheritdoc/>
    public IAsyncEnumerator<ChannelMessage<T>> GetAsyncEnumerator(CancellationToken cancellationToken = default) =>
        _messages.Reader.ReadAllAsync(cancellationToken).GetAsyncEnumerator(cancellationToken);

    /// <summary>Ends the subscription.</summary>
    public async ValueTask DisposeAsync()
    {
        _messages.Writer.TryComplete();
        await _stop.CancelAsync().ConfigureAwait(false);
        await _running.ConfigureAwait(false);
    }

    internal async Task<Subscription<T>> StartAsync()
    {
        await _confirmed.Task.ConfigureAwait(false);
        return this;
    }

    private async Task RunAsync(CancellationToken[] tokens)
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource([_stop.Token, .. tokens]);
        try
        {
            while (true)
            {
                try
                {
                    await ReceiveAsync(stop.Token);
                }
                catch (Exception error) when (_confirmed.Task.IsCompleted && error is IOException or CallboardException { Retryable: true })
                {
                    // The next connection resumes from the last position.
                }
                if (!_confirmed.Task.IsCompleted)
                {
                    throw new CallboardException("BAD_RESPONSE", "The server did not confirm the subscription.", ErrorCode.Unavailable);
                }
                await Task.Delay(Random.Shared.Next(ReconnectPauseMs, 2 * ReconnectPauseMs), stop.Token);
            }
        }
        catch (Exception error)
        {
            _confirmed.TrySetException(error);
            _messages.Writer.TryComplete(error);
        }
    }

    private async Task ReceiveAsync(CancellationToken stop)
    {
        var headers = new Dictionary<string, string> { ["last-event-id"] = _position };
        using var response = await _gateway.SendAsync(_path, null, headers, null, streams: true, stop);
        await foreach (var item in SseParser.Create(await response.Content.ReadAsStreamAsync(stop)).EnumerateAsync(stop))
        {
            _position = item.EventId is { Length: > 0 } position ? position : _position;
            switch (item.EventType)
            {
                case "subscribed":
                    _confirmed.TrySetResult();
                    break;
                case "missed":
                    _missed += JsonElement.Parse(item.Data).GetProperty("messages").GetInt64();
                    break;
                case "message":
                    var json = JsonSerializer.Deserialize<JsonElement>(item.Data, Protocol.Options);
                    await _messages.Writer.WriteAsync(new(json, Uri.UnescapeDataString(_position.Split('/')[^1]), _position, _missed), stop);
                    _missed = 0;
                    break;
                case "error":
                    throw _gateway.StreamFailed(response, item.Data);
            }
        }
    }
}
