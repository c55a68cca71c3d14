using System.Globalization;
using System.Net;
using System.Text;

namespace Callboard;

/// <summary>Serves the requests of one connection in order. A request with a body must have a Content-Length.</summary>
internal sealed class HttpConnection(Stream stream, ActorEndpoint endpoint)
{
    private const int HeadBytesMax = 16 << 10;

    /// <summary>Limits an idle period together with the next request, and the writing of a response.</summary>
    private static readonly TimeSpan TransferTimeout = TimeSpan.FromMinutes(2);

    private readonly byte[] _buffer = new byte[HeadBytesMax];
    private int _buffered;
    private Task? _readAhead;

    public async Task ServeAsync(CancellationToken stopping, CancellationToken aborted)
    {
        for (var keepAlive = true; keepAlive;)
        {
            using var reading = CancellationTokenSource.CreateLinkedTokenSource(stopping);
            reading.CancelAfter(TransferTimeout);
            var head = await ReadHeadAsync(reading.Token);
            if (head.Refusal is not null)
            {
                await WriteAsync(head.Refusal, keepAlive: false, aborted);
                return;
            }
            var response = await RespondAsync(head, await ReadBodyAsync(head.Length, reading.Token), aborted);
            keepAlive = head.KeepAlive && response.StatusCode == 200 && !stopping.IsCancellationRequested;
            await WriteAsync(response, keepAlive, aborted);
        }
    }

    private async Task<EndpointResponse> RespondAsync(Head head, ReadOnlyMemory<byte> body, CancellationToken aborted)
    {
        using var disconnected = CancellationTokenSource.CreateLinkedTokenSource(aborted);
        // The action gets a task of its own, so that it can be cancelled even while it blocks its thread.
        var response = Task.Run(() => endpoint.RespondAsync(head.Method, head.Fields.GetValueOrDefault, body, null, disconnected.Token), aborted);
        _readAhead = _buffered == 0 ? FillAsync(aborted) : null;
        if (_readAhead is not null && await Task.WhenAny(response, _readAhead) is { Exception: not null })
        {
            await disconnected.CancelAsync();
        }
        return await response;
    }

    private async Task<Head> ReadHeadAsync(CancellationToken cancellationToken)
    {
        await (_readAhead ?? Task.CompletedTask).WaitAsync(cancellationToken);
        int end;
        while ((end = _buffer.AsSpan(0, _buffered).IndexOf("\r\n\r\n"u8)) < 0)
        {
            if (_buffered == HeadBytesMax)
            {
                return Head.Refuse(431, $"The headers exceed {HeadBytesMax} bytes.");
            }
            await FillAsync(cancellationToken);
        }
        var head = Head.Parse(Encoding.Latin1.GetString(_buffer, 0, end).Split("\r\n"));
        Consume(end + 4);
        return head;
    }

    private async Task<ReadOnlyMemory<byte>> ReadBodyAsync(int length, CancellationToken cancellationToken)
    {
        // The buffer grows as bytes arrive, so that a Content-Length alone reserves no memory.
        using var body = new MemoryStream();
        while (body.Length < length)
        {
            if (_buffered == 0)
            {
                await FillAsync(cancellationToken);
            }
            var count = Math.Min(_buffered, length - (int)body.Length);
            body.Write(_buffer, 0, count);
            Consume(count);
        }
        return body.GetBuffer().AsMemory(0, length);
    }

    private async Task FillAsync(CancellationToken cancellationToken) =>
        _buffered += await stream.ReadAtLeastAsync(_buffer.AsMemory(_buffered), 1, throwOnEndOfStream: true, cancellationToken);

    private void Consume(int count)
    {
        _buffered -= count;
        _buffer.AsSpan(count, _buffered).CopyTo(_buffer);
    }

    private Task WriteAsync(EndpointResponse response, bool keepAlive, CancellationToken aborted)
    {
        var head = $"HTTP/1.1 {response.StatusCode} {(HttpStatusCode)response.StatusCode}\r\nContent-Type: application/json\r\n"
            + (response.Build is null ? "" : $"Callboard-Build: {response.Build}\r\n")
            + $"Content-Length: {response.Body.Length}\r\n{(keepAlive ? "" : "Connection: close\r\n")}\r\n";
        byte[] bytes = [.. Encoding.ASCII.GetBytes(head), .. response.Body.Span];
        return stream.WriteAsync(bytes, aborted).AsTask().WaitAsync(TransferTimeout, aborted);
    }

    private sealed record Head(string Method, Dictionary<string, string> Fields, int Length, bool KeepAlive, EndpointResponse? Refusal = null)
    {
        public static Head Refuse(int status, string message) => new("", [], 0, false, EndpointResponse.Refusal(status, message));

        public static Head Parse(string[] lines)
        {
            if (lines[0].Split(' ') is not [var method, _, ("HTTP/1.1" or "HTTP/1.0") and var version])
            {
                return Refuse(400, "Expected an HTTP/1.1 request.");
            }
            var fields = new Dictionary<string, string>(StringComparer.OrdinalIgnoreCase);
            foreach (var line in lines.Skip(1))
            {
                if (line.Split(':', 2) is not [var name, var value] || name.ContainsAny(' ', '\t') || line.ContainsAny('\r', '\n'))
                {
                    return Refuse(400, "A header is malformed.");
                }
                fields[name] = fields.TryGetValue(name, out var earlier) ? $"{earlier}, {value.Trim()}" : value.Trim();
            }
            if (fields.ContainsKey("transfer-encoding")
                || !long.TryParse(fields.GetValueOrDefault("content-length", "0"), NumberStyles.None, null, out var length))
            {
                return Refuse(411, "The request needs one valid Content-Length, and no Transfer-Encoding.");
            }
            var close = version == "HTTP/1.0" || fields.GetValueOrDefault("connection", "").Contains("close", StringComparison.OrdinalIgnoreCase);
            return new(method, fields, (int)length, !close, length > Protocol.BodyBytesMax ? EndpointResponse.TooLarge : null);
        }
    }
}
