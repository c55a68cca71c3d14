using System.Net;
using System.Net.Sockets;

namespace Callboard;

/// <summary>The built-in HTTP/1.1 server. Unlike HttpListener, it detects a closed connection, which cancels a turn.</summary>
public sealed class EndpointServer : IAsyncDisposable
{
    /// <summary>Further connections wait in the listen queue.</summary>
    private const int ConnectionsMax = 8192;
    private const int AcceptRetryMs = 100;

    private readonly ActorEndpoint _endpoint;
    private readonly ActorHost _host;
    private readonly TcpListener _listener;
    private readonly SemaphoreSlim _permits = new(ConnectionsMax);
    private readonly CancellationTokenSource _stopping = new();
    private readonly CancellationTokenSource _aborted = new();
    private readonly Task _serving;

    internal EndpointServer(ActorEndpoint endpoint, string address, ActorHost host)
    {
        if (!address.Contains(':') || !IPEndPoint.TryParse(address.Replace("localhost:", "127.0.0.1:"), out var local))
        {
            throw new ArgumentException($"CALLBOARD_ENDPOINT_ADDRESS must be an IP address and a port, such as 127.0.0.1:8080, not \"{address}\".");
        }
        if (!endpoint.IsSigned && !IPAddress.IsLoopback(local.Address))
        {
            throw new InvalidOperationException($"Cannot listen on {local} without a secret. Set CALLBOARD_ENDPOINT_SECRET, or listen on loopback.");
        }
        (_endpoint, _host, _listener) = (endpoint, host, new(local));
        try
        {
            _listener.Start();
        }
        catch (SocketException error)
        {
            throw new IOException($"Cannot listen on {local}: {error.Message}. Set CALLBOARD_ENDPOINT_ADDRESS to a free address.", error);
        }
        Url = new($"http://{_listener.LocalEndpoint}");
        _serving = Task.Run(ServeAsync);
    }

    /// <summary>The URL to pass to the proxy.</summary>
    public Uri Url { get; }

    /// <summary>Stops accepting requests, and waits up to <see cref="ActorHost.ShutdownTimeout"/> for running turns.</summary>
    public ValueTask DisposeAsync() => new(StopAsync(CancellationToken.None));

    /// <summary>Like <see cref="DisposeAsync"/>, but the token also ends the wait.</summary>
    internal async Task StopAsync(CancellationToken cancellationToken)
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _serving.WaitAsync(_host.ShutdownTimeout, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _aborted.CancelAsync().ConfigureAwait(false);
    }

    private async Task ServeAsync()
    {
        await AcceptAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _listener.Dispose();
        // All connections have ended when all permits are back.
        for (var taken = 0; taken < ConnectionsMax; taken++)
        {
            await _permits.WaitAsync();
        }
    }

    private async Task AcceptAsync()
    {
        while (true)
        {
            try
            {
                var socket = await _listener.AcceptSocketAsync(_stopping.Token);
                await _permits.WaitAsync();
                _ = Task.Run(() => ServeConnectionAsync(socket));
            }
            catch (SocketException error)
            {
                _host.Log($"Cannot accept a connection on {Url}: {error.Message}");
                await Task.Delay(AcceptRetryMs, _stopping.Token);
            }
        }
    }

    private async Task ServeConnectionAsync(Socket socket)
    {
        try
        {
            using var stream = new NetworkStream(socket, ownsSocket: true);
            socket.NoDelay = true;
            await new HttpConnection(stream, _endpoint).ServeAsync(_stopping.Token, _aborted.Token);
        }
        catch (Exception error) when (error is IOException or SocketException or OperationCanceledException)
        {
            // The peer disconnected or was too slow, or the server is stopping.
        }
        catch (Exception error)
        {
            _host.Log($"A connection to {Url} failed: {JsonSerializer.Serialize(error.ToString(), Protocol.Options)}");
        }
        finally
        {
            _permits.Release();
        }
    }
}
