using System.Runtime.InteropServices;

namespace Callboard;

/// <summary>A set of actor classes, which <c>callboard proxy</c> reaches over HTTP.</summary>
public sealed class ActorHost
{
    /// <summary>Provides the arguments of the actors' constructors. If it supports scopes, each turn has its own.</summary>
    public IServiceProvider? Services { get; init; }

    /// <summary>The secrets that sign requests, separated by commas. The default is CALLBOARD_ENDPOINT_SECRET.</summary>
    public string? Secret { get; init; } = Settings.FromEnvironment("CALLBOARD_ENDPOINT_SECRET");

    /// <summary>The address to listen on. The default is CALLBOARD_ENDPOINT_ADDRESS, or else 127.0.0.1:8080.</summary>
    public string Address { get; init; } = Settings.FromEnvironment("CALLBOARD_ENDPOINT_ADDRESS") ?? "127.0.0.1:8080";

    /// <summary>The version of the code, for rollouts. The default is CALLBOARD_HOST_VERSION.</summary>
    public string? Version { get; init; } = Settings.FromEnvironment("CALLBOARD_HOST_VERSION");

    /// <summary>How long a stopping server waits for running turns before it cancels them.</summary>
    public TimeSpan ShutdownTimeout
    {
        get;
        init => field = value == TimeSpan.Zero ? value : Times.Timeout(value);
    } = TimeSpan.FromSeconds(30);

    /// <summary>Receives one line per warning. The default writes to standard error.</summary>
    public Action<string> Log { get; init; } = Console.Error.WriteLine;

    /// <summary>Receives the problems of turns instead of <see cref="Log"/>, for a structured logger.</summary>
    internal Action<Turn, string, Exception?>? LogTurn { get; init; }

    internal Dictionary<string, ActorType> Types { get; } = [];

    internal Dictionary<string, StreamDefinition> Streams { get; } = [];

    /// <summary>Adds an actor or workflow class. Without a factory, its constructor's arguments come from <see cref="Services"/>.</summary>
    public ActorHost Add<T>(Func<T>? factory = null) where T : Actor =>
        Add(new ActorType(typeof(T), factory is null ? ActorType.Injector(typeof(T)) : _ => factory()));

    /// <summary>Adds a type of resumable streams.</summary>
    public ActorHost AddStream<T>(StreamType<T> type) => Add(type.Describe());

    internal ActorHost Add(ActorType type) => Add(Types, type.Name, type);

    internal ActorHost Add(StreamDefinition type) => Add(Streams, type.Name, type);

    private ActorHost Add<T>(Dictionary<string, T> types, string name, T type) =>
        !Types.ContainsKey(name) && !Streams.ContainsKey(name) && types.TryAdd(name, type)
            ? this
            : throw new ArgumentException($"The host already has a type named {name}.");

    /// <summary>Returns a handler for a web framework or a function runtime. It requires a <see cref="Secret"/>.</summary>
    public ActorEndpoint CreateEndpoint() => new ActorEndpoint(this, Secret) is { IsSigned: true } endpoint
        ? endpoint
        : throw new InvalidOperationException("An endpoint in another web server needs a secret. Set CALLBOARD_ENDPOINT_SECRET.");

    /// <summary>Starts the built-in server. Dispose of the server to stop it gracefully.</summary>
    public EndpointServer Start() => new(new ActorEndpoint(this, Secret), Address, this);

    /// <summary>Serves until SIGTERM, SIGINT or cancellation, and then finishes the running turns. A second signal ends the process.</summary>
    public async Task RunAsync(CancellationToken cancellationToken = default)
    {
        var stop = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using var terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal => signal.Cancel = stop.TrySetResult());
        using var interrupt = PosixSignalRegistration.Create(PosixSignal.SIGINT, signal => signal.Cancel = stop.TrySetResult());
        await using var server = Start().ConfigureAwait(false);
        await stop.Task.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }
}
