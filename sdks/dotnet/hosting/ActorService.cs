using Callboard.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Callboard;

/// <summary>Starts and stops the built-in server, or the test node, together with the application.</summary>
internal sealed partial class ActorService(ActorHost host, IServiceProvider services, ILogger<ActorHost> logger) : IHostedService, IDisposable
{
    private EndpointServer? _server;
    private TestNode? _testNode;
    private bool _isDisabled;

    /// <summary>Leaves the turns to the application's web server. A Startup class maps its routes after this service has started.</summary>
    public void DisableServer()
    {
        _isDisabled = true;
        Dispose();
    }

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _testNode = services.GetService<TestNode>();
        if (_testNode is null && !_isDisabled && host.Types.Count + host.Streams.Count > 0)
        {
            _server = host.Start();
            LogListening(logger, _server.Url);
        }
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) =>
        _server?.StopAsync(cancellationToken) ?? _testNode?.DisposeAsync().AsTask() ?? Task.CompletedTask;

    /// <summary>Releases the port if the application fails to start, and so is never stopped.</summary>
    public void Dispose() => _ = _server?.StopAsync(new CancellationToken(canceled: true));

    [LoggerMessage(EventId = 3, Level = LogLevel.Information, Message = "Serving actors on {Url}")]
    private static partial void LogListening(ILogger logger, Uri url);
}
