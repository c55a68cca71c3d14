using System.Diagnostics;
using System.Net.ServerSentEvents;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>Reads the messages of a live query, a log or a resumable stream, and reconnects to the current path after each retryable error.</summary>
internal sealed class LiveStream(Gateway gateway, Func<string> path, byte[]? body, TimeSpan timeout, CancellationToken disposed)
{
    private const int PauseMsMin = 100;
    private const int PauseMsMax = 2000;

    private static readonly Dictionary<string, string> Headers = new() { ["accept"] = "text/event-stream" };

    /// <summary>The timeout applies only until the first message, which resets this clock.</summary>
    private readonly Stopwatch _waiting = Stopwatch.StartNew();
    private int _pauseMs = PauseMsMin;

    public async IAsyncEnumerable<JsonElement> ReadAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        using var stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, disposed);
        while (true)
        {
            var messages = ConnectAsync(stop.Token).GetAsyncEnumerator(stop.Token);
            await using var connection = messages.ConfigureAwait(false);
            while (await NextAsync(messages, stop.Token).ConfigureAwait(false))
            {
                _waiting.Reset();
                _pauseMs = PauseMsMin;
                yield return messages.Current;
            }
        }
    }

    /// <summary>Returns false when it is time to reconnect.</summary>
    private async Task<bool> NextAsync(IAsyncEnumerator<JsonElement> messages, CancellationToken stop)
    {
        try
        {
            return await messages.MoveNextAsync().ConfigureAwait(false) ? true : throw new IOException("The node closed the stream.");
        }
        catch (Exception cause) when (cause is IOException or CallboardException { Retryable: true })
        {
            var error = cause as CallboardException ?? new("CONNECTION_LOST", cause.Message, ErrorCode.Unavailable, cause) { Retryable = true };
            var pause = error.RetryAfter + TimeSpan.FromMilliseconds(Random.Shared.Next(_pauseMs / 2, _pauseMs));
            if (_waiting.IsRunning && _waiting.Elapsed + pause >= timeout)
            {
                throw error;
            }
            _pauseMs = Math.Min(2 * _pauseMs, PauseMsMax);
            await Task.Delay(pause, stop).ConfigureAwait(false);
            return false;
        }
    }

    private async IAsyncEnumerable<JsonElement> ConnectAsync([EnumeratorCancellation] CancellationToken stop)
    {
        var remaining = TimeSpan.FromMilliseconds(Math.Max(1, Times.Milliseconds(timeout - _waiting.Elapsed)));
        using var response = await gateway.SendAsync(path(), body, Headers, remaining, streams: true, stop).ConfigureAwait(false);
        var events = SseParser.Create(await response.Content.ReadAsStreamAsync(stop).ConfigureAwait(false));
        await foreach (var item in events.EnumerateAsync(stop).ConfigureAwait(false))
        {
            if (item.EventType == "error")
            {
                throw gateway.StreamFailed(response, item.Data);
            }
            if (item.EventType == "message")
            {
                yield return JsonSerializer.Deserialize<JsonElement>(item.Data, Protocol.Options);
            }
        }
    }
}
