using System.Buffers;
using System.Security.Cryptography;

namespace Callboard;

/// <summary>An HTTP status and a body of the type application/json.</summary>
public sealed record EndpointResponse(int StatusCode, ReadOnlyMemory<byte> Body)
{
    /// <summary>The value of the header <c>callboard-build</c>, or null. It reveals a deploy of workflows that have no version.</summary>
    public string? Build { get; init; }

    internal static EndpointResponse TooLarge => Refusal(413, $"The body exceeds {Protocol.BodyBytesMax} bytes.");

    internal static EndpointResponse Refusal(int status, string message) => new(status, Protocol.Encode(new { message }));
}

/// <summary>Handles the proxy's requests, independently of the web server.</summary>
public sealed class ActorEndpoint
{
    private readonly ActorHost _host;
    private readonly Dictionary<string, ActorType> _types;
    private readonly Signatures? _signatures;
    private readonly byte[] _manifest;
    private readonly string? _build;

    internal ActorEndpoint(ActorHost host, string? secret)
    {
        (_host, _types) = (host, new(host.Types));
        _signatures = Settings.Split(secret) is [_, ..] secrets ? new(secrets) : null;
        _manifest = Protocol.Encode(new { host.Version, Types = _types.Values.Select(type => type.Describe()).Concat<object>(host.Streams.Values) });
        byte[] builds = [.. _types.Values.Where(type => type.Workflow is not null).SelectMany(type => type.Build.ToByteArray())];
        _build = builds is [] ? null : Convert.ToHexStringLower(SHA256.HashData(builds).AsSpan(..sizeof(long)));
    }

    internal bool IsSigned => _signatures is not null;

    /// <summary>Verifies a request's signature, and returns the manifest or runs a turn.</summary>
    /// <param name="method">The HTTP method.</param>
    /// <param name="header">Returns the value of the header with a given lower-case name, or null.</param>
    /// <param name="body">The unmodified body.</param>
    /// <param name="services">The request's scoped services. The default is a new scope of <see cref="ActorHost.Services"/>.</param>
    /// <param name="cancellationToken">Signals that the proxy has closed the connection.</param>
    public async Task<EndpointResponse> HandleAsync(
        string method, Func<string, string?> header, Stream body, IServiceProvider? services = null, CancellationToken cancellationToken = default)
    {
        var bytes = new ArrayBufferWriter<byte>();
        while (await body.ReadAsync(bytes.GetMemory(), cancellationToken).ConfigureAwait(false) is > 0 and var count)
        {
            bytes.Advance(count);
            if (bytes.WrittenCount > Protocol.BodyBytesMax)
            {
                return EndpointResponse.TooLarge;
            }
        }
        return await RespondAsync(method, header, bytes.WrittenMemory, services, cancellationToken).ConfigureAwait(false);
    }

    internal async Task<EndpointResponse> RespondAsync(
        string method, Func<string, string?> header, ReadOnlyMemory<byte> body, IServiceProvider? services, CancellationToken cancellationToken)
    {
        if (_signatures?.FindProblem(header, body.Span) is { } problem)
        {
            return EndpointResponse.Refusal(401, problem);
        }
        if (!IsSigned && header("origin") is not null)
        {
            return EndpointResponse.Refusal(403, "Web pages may not call this endpoint.");
        }
        if (method != "POST")
        {
            return method == "GET" ? new(200, _manifest) { Build = _build } : EndpointResponse.Refusal(405, "Expected GET or POST.");
        }
        Turn turn;
        try
        {
            turn = JsonSerializer.Deserialize<Turn>(body.Span, Protocol.Options) is { Actor.Type: not null } valid
                ? valid
                : throw new JsonException("It names no actor type.");
        }
        catch (JsonException error)
        {
            return EndpointResponse.Refusal(400, $"The body is not a turn: {error.Message}");
        }
        var runner = new TurnRunner(turn, _host, services);
        return await runner.RunAsync(_types.GetValueOrDefault(turn.Actor.Type), cancellationToken).ConfigureAwait(false);
    }
}
