using System.Diagnostics;
using System.Net;
using System.Security.Authentication;

namespace Callboard;

/// <summary>Sends requests to the nodes, with retries and failover.</summary>
internal sealed class Gateway(ClientOptions options) : IDisposable
{
    private const int PauseMsMin = 20;
    private const int PauseMsMax = 1000;

    /// <summary>How long to wait after the deadline for the node's error, which names the cause.</summary>
    private static readonly TimeSpan DeadlineGrace = TimeSpan.FromMilliseconds(500);

    /// <summary>A node remembers an idempotency key for 10 minutes. A later retry could apply the call twice.</summary>
    private static readonly TimeSpan RetryWindow = TimeSpan.FromMinutes(9);

    private readonly string[] _origins = Connections.Origins(options);
    private readonly HttpClient _http = new(Connections.Handler(options))
    {
        Timeout = Timeout.InfiniteTimeSpan,
        MaxResponseContentBufferSize = Protocol.BodyBytesMax,
    };
    private int _current;

    /// <summary>Sends a POST with the body, or a GET if there is none. The timeout of a stream ends with its headers.</summary>
    public async Task<HttpResponseMessage> SendAsync(
        string path, byte[]? body, Metadata headers, TimeSpan? timeout, bool streams, CancellationToken cancellationToken)
    {
        var (limit, clock) = (Times.Timeout(timeout ?? options.Timeout), Stopwatch.StartNew());
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        deadline.CancelAfter(limit + DeadlineGrace);
        var mayHaveRun = false;
        for (var pauseMs = PauseMsMin; ; pauseMs = Math.Min(2 * pauseMs, PauseMsMax))
        {
            var node = Volatile.Read(ref _current);
            try
            {
                using var request = Request(_origins[node] + path, body, headers, limit - clock.Elapsed);
                return await AttemptAsync(request, streams, deadline.Token).ConfigureAwait(false);
            }
            catch (CallboardException error)
            {
                cancellationToken.ThrowIfCancellationRequested();
                error.IdempotencyKey = headers.GetValueOrDefault("idempotency-key");
                FailOver(_origins[node], error);
                var pause = error.RetryAfter + TimeSpan.FromMilliseconds(Random.Shared.Next(pauseMs / 2, pauseMs));
                if (!error.Retryable || clock.Elapsed + pause >= limit || clock.Elapsed + pause >= RetryWindow)
                {
                    error.EarlierAttemptMayHaveRun = mayHaveRun && !error.IsFromHost;
                    throw;
                }
                mayHaveRun |= error.IdempotencyKey is not null && HasUnknownOutcome(error);
                await Task.Delay(pause, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Converts the error event that ends a stream, and fails over if necessary.</summary>
    public CallboardException StreamFailed(HttpResponseMessage response, string status)
    {
        var node = response.RequestMessage!.RequestUri!;
        var error = RpcStatus.Read(status, (int)response.StatusCode, node.Authority);
        FailOver($"{node.Scheme}://{node.Authority}", error);
        // The token may have expired. If no new token is available, the next request fails permanently.
        error.Retryable |= error.Code == ErrorCode.Unauthenticated;
        return error;
    }

    /// <summary>Moves to the next node if the error is the current node's fault. Concurrent failures move only once.</summary>
    private void FailOver(string origin, CallboardException error)
    {
        var node = Volatile.Read(ref _current);
        if (_origins[node] == origin && error is not ({ IsFromHost: true } or { Reason: "INDEX_NOT_READY" })
            && (error.Code == ErrorCode.Unavailable || error.InnerException is not null))
        {
            Interlocked.CompareExchange(ref _current, (node + 1) % _origins.Length, node);
        }
    }

    public void Dispose() => _http.Dispose();

    private static bool HasUnknownOutcome(CallboardException error) => !error.IsFromHost
        && error.Reason is "CONNECTION_LOST" or "BAD_RESPONSE" or "CANCELLED" or "DEADLINE_EXCEEDED" or "INTERNAL"
            or "LEASE_LOST" or "OUTCOME_UNKNOWN" or "STORE_UNAVAILABLE";

    private static HttpRequestMessage Request(string url, byte[]? body, Metadata headers, TimeSpan remaining)
    {
        // The segments are already escaped. Canonicalization would treat the key ".." as a parent directory.
        var uri = new Uri(url, new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true });
        var contentType = uri.AbsolutePath == GrpcWeb.InvokePath ? GrpcWeb.ContentType : "application/json";
        var request = new HttpRequestMessage(body is null ? HttpMethod.Get : HttpMethod.Post, uri)
        {
            Version = HttpVersion.Version20,
            VersionPolicy = uri.Scheme == "https" ? HttpVersionPolicy.RequestVersionOrLower : HttpVersionPolicy.RequestVersionExact,
            Content = body is null ? null : new ByteArrayContent(body) { Headers = { ContentType = new(contentType) } },
            Headers = { { "callboard-timeout", $"{Times.Milliseconds(remaining)}ms" } },
        };
        foreach (var (name, value) in headers)
        {
            if (value.Any(char.IsControl) || value != value.Trim() || !request.Headers.TryAddWithoutValidation(name, JsonCodec.ValidText(value, name)))
            {
                throw new ArgumentException($"\"{name}\" needs a valid HTTP header name, and a value without control characters or outer spaces.");
            }
        }
        return request;
    }

    private async Task<HttpResponseMessage> AttemptAsync(HttpRequestMessage request, bool streams, CancellationToken deadline)
    {
        var node = request.RequestUri!.Authority;
        try
        {
            var token = options.TokenProvider is null ? options.Token : await options.TokenProvider(deadline).ConfigureAwait(false);
            if (Settings.Clean(token)?.Replace("Bearer ", "", StringComparison.OrdinalIgnoreCase) is { } bearer)
            {
                request.Headers.Authorization = bearer.Any(char.IsControl)
                    ? throw new ArgumentException("The token contains a line break or another control character.")
                    : new("Bearer", bearer);
            }
            var completion = streams ? HttpCompletionOption.ResponseHeadersRead : HttpCompletionOption.ResponseContentRead;
            var response = await _http.SendAsync(request, completion, deadline).ConfigureAwait(false);
            if (response.IsSuccessStatusCode)
            {
                if (request.RequestUri.AbsolutePath == GrpcWeb.InvokePath)
                {
                    GrpcWeb.ThrowIfFailed(response.Headers, await response.Content.ReadAsByteArrayAsync(deadline).ConfigureAwait(false), node);
                }
                return response;
            }
            using (response)
            {
                await response.Content.LoadIntoBufferAsync(Protocol.BodyBytesMax, deadline).ConfigureAwait(false);
                throw RpcStatus.Read(await response.Content.ReadAsStringAsync(deadline).ConfigureAwait(false), (int)response.StatusCode, node);
            }
        }
        catch (Exception error) when (error is HttpRequestException or IOException or OperationCanceledException)
        {
            var message = $"The connection to {node} failed: {error.GetBaseException().Message}";
            throw deadline.IsCancellationRequested
                ? new CallboardException("DEADLINE_EXCEEDED", $"{node} did not respond in time.", ErrorCode.DeadlineExceeded, error) { Retryable = true }
                : new("CONNECTION_LOST", message, ErrorCode.Unavailable, error)
                {
                    Retryable = error.InnerException is not AuthenticationException || _origins.Length > 1,
                };
        }
    }
}
