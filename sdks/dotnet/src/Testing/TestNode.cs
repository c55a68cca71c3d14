using System.ComponentModel;
using System.Diagnostics;
using System.Net.Http.Json;
using System.Security.Cryptography;

namespace Callboard.Testing;

/// <summary>A real node with temporary data and an adjustable clock. The actors run in the test's own process.</summary>
public sealed class TestNode : IAsyncDisposable
{
    private const int LogLinesMax = 50;

    private static readonly TimeSpan ProcessTimeout = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(20);

    private readonly HttpClient _http = new(new SocketsHttpHandler { UseProxy = false }) { Timeout = TimeSpan.FromMinutes(5) };
    private readonly string _secret = RandomNumberGenerator.GetHexString(64);
    private readonly Queue<string> _log = new();
    private readonly EndpointServer _server;
    private Process? _process;
    private string? _adminAddress;

    private TestNode(ActorHost host) => _server = new(new ActorEndpoint(host, _secret), "127.0.0.1:0", host);

    /// <summary>The node's address, as host:port.</summary>
    public string Address { get; private set; } = "";

    /// <summary>A client of the node.</summary>
    public CallboardClient Client { get; private set; } = null!;

    /// <summary>Starts the program in CALLBOARD, or <c>callboard</c> on the PATH, and waits until the host's types are registered.</summary>
    public static Task<TestNode> StartAsync(ActorHost host) => StartAsync(host, alwaysReplay: false);

    /// <summary>Starts a node that can replay each workflow after every operation, which reveals code that a replay does not repeat.</summary>
    public static async Task<TestNode> StartAsync(ActorHost host, bool alwaysReplay)
    {
        var node = new TestNode(host);
        try
        {
            using var timeout = new CancellationTokenSource(ProcessTimeout);
            await Task.Run(() => node.ConnectAsync(host, alwaysReplay, timeout.Token)).ConfigureAwait(false);
            return node;
        }
        catch (Exception error)
        {
            await node.DisposeAsync().ConfigureAwait(false);
            var advice = error is Win32Exception ? "Put callboard on the PATH, or set CALLBOARD to its path." : string.Join('\n', node._log);
            throw new InvalidOperationException($"The test node did not start: {error.Message}\n{advice}", error);
        }
    }

    /// <summary>Advances the node's clock, and waits for all work that becomes due.</summary>
    public async Task AdvanceAsync(TimeSpan time, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(time, TimeSpan.Zero);
        var request = new { ms = Times.Milliseconds(time) };
        using var response = await _http.PostAsJsonAsync($"http://{_adminAddress}/clock/advance", request, cancellationToken).ConfigureAwait(false);
        if (!response.IsSuccessStatusCode)
        {
            var cause = await response.Content.ReadAsStringAsync(cancellationToken).ConfigureAwait(false);
            throw new InvalidOperationException($"The clock did not advance: {cause}");
        }
    }

    /// <summary>Waits until the pending side effects and one-way calls have run.</summary>
    public Task SettleAsync(CancellationToken cancellationToken = default) => AdvanceAsync(TimeSpan.Zero, cancellationToken);

    /// <summary>Stops the node, which deletes its data.</summary>
    public async ValueTask DisposeAsync()
    {
        Client?.Dispose();
        _http.Dispose();
        using var process = Interlocked.Exchange(ref _process, null);
        if (process is not null)
        {
            process.StandardInput.Close();
            await process.WaitForExitAsync().WaitAsync(ProcessTimeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            process.Kill();
        }
        await _server.DisposeAsync().ConfigureAwait(false);
    }

    private async Task ConnectAsync(ActorHost host, bool alwaysReplay, CancellationToken timeout)
    {
        _process = Launch(alwaysReplay);
        var started = await JsonSerializer.DeserializeAsyncEnumerable<Started>(
            _process.StandardOutput.BaseStream, topLevelValues: true, JsonSerializerOptions.Web, timeout).FirstOrDefaultAsync(timeout);
        (Address, _adminAddress) = started ?? throw new IOException("The process exited.");
        Client = new(new() { Server = Address, Token = null, CaFile = null, CertFile = null, CertKeyFile = null });
        // A host's types are registered together, so one route is enough. Internal actions have no routes.
        var type = host.Types.Values.FirstOrDefault(it => it.Workflow is not null || it.Actions.Values.Any(action =>
            !action.Settings.Internal && !Attribute.IsDefined(action.Method, typeof(ProjectionSourceAttribute))))?.Name
            ?? host.Streams.Keys.FirstOrDefault();
        while (type is not null && !(await _http.GetStringAsync($"http://{Address}/openapi.json", timeout)).Contains($"/v1/default/{type}/"))
        {
            await Task.Delay(PollInterval, timeout);
        }
    }

    private Process Launch(bool alwaysReplay)
    {
        // `cat` ends when this process closes its input or dies, and the node ends with `cat`.
        var arguments = $"dev --ephemeral --port 0 --admin-port 0 --output json -q --proxy {_server.Url} -- cat";
        var start = new ProcessStartInfo(Settings.FromEnvironment("CALLBOARD") ?? "callboard", arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (var name in start.Environment.Keys.Where(it => it.StartsWith("CALLBOARD_", StringComparison.Ordinal)).ToList())
        {
            start.Environment.Remove(name);
        }
        start.Environment["CALLBOARD_ENDPOINT_SECRET"] = _secret;
        if (alwaysReplay)
        {
            start.Environment["CALLBOARD__WORKFLOWS__ALWAYS_REPLAY"] = "true";
        }
        var process = Process.Start(start)!;
        process.ErrorDataReceived += (_, line) =>
        {
            _log.Enqueue(line.Data ?? "");
            if (_log.Count > LogLinesMax)
            {
                _log.Dequeue();
            }
        };
        process.BeginErrorReadLine();
        return process;
    }

    private sealed record Started(string Address, string AdminAddress);
}
