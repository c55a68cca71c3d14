using System.Net;
using System.Net.Sockets;

namespace Callboard.Tests;

/// <summary>Forwards one connection to a node, so that a test can lose responses or break the connection.</summary>
internal sealed class Link : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _broken = new();

    public Link(TestNode node, bool loseResponses)
    {
        _listener.Start();
        Client = new(new() { Server = $"\uFEFF\"{_listener.LocalEndpoint}, http://{node.Address}/,\"\r" });
        _ = ForwardAsync(IPEndPoint.Parse(node.Address), loseResponses);
    }

    /// <summary>A client that tries the link first, and then the node's own address.</summary>
    public CallboardClient Client { get; }

    public void Break() => _broken.Cancel();

    public void Dispose()
    {
        Break();
        Client.Dispose();
    }

    private async Task ForwardAsync(IPEndPoint address, bool loseResponses)
    {
        using var client = await _listener.AcceptTcpClientAsync(_broken.Token);
        _listener.Dispose();
        using var node = new TcpClient();
        await node.ConnectAsync(address);
        await Task.WhenAny(
            client.GetStream().CopyToAsync(node.GetStream(), _broken.Token),
            node.GetStream().CopyToAsync(loseResponses ? Stream.Null : client.GetStream(), _broken.Token));
    }
}
