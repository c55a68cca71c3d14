namespace Callboard;

/// <summary>The settings of a client. It is not a record, because a record's text would contain the token.</summary>
public sealed class ClientOptions
{
    /// <summary>The nodes, separated by commas. The default is CALLBOARD_SERVER, or else 127.0.0.1:7070.</summary>
    public string? Server { get; init; } = Settings.FromEnvironment("CALLBOARD_SERVER");

    /// <summary>The system of the actors and channels.</summary>
    public string System { get; init; } = "default";

    /// <summary>An API key or a JSON Web Token. The default is CALLBOARD_TOKEN.</summary>
    public string? Token { get; init; } = Settings.FromEnvironment("CALLBOARD_TOKEN");

    /// <summary>Returns the token for each request, instead of <see cref="Token"/>. Use it for tokens that expire.</summary>
    public Func<CancellationToken, ValueTask<string>>? TokenProvider { get; init; }

    /// <summary>Allows a token to be sent beyond loopback without TLS, for example inside a service mesh.</summary>
    public bool AllowPlaintextToken { get; init; }

    /// <summary>A PEM file of CA certificates that replace the system's. It enables TLS. The default is CALLBOARD_CA.</summary>
    public string? CaFile { get; init; } = Settings.FromEnvironment("CALLBOARD_CA");

    /// <summary>The PEM file of a client certificate. It enables TLS. The default is CALLBOARD_CERT.</summary>
    public string? CertFile { get; init; } = Settings.FromEnvironment("CALLBOARD_CERT");

    /// <summary>The PEM file of the certificate's key, if it is separate. The default is CALLBOARD_CERT_KEY.</summary>
    public string? CertKeyFile { get; init; } = Settings.FromEnvironment("CALLBOARD_CERT_KEY");

    /// <summary>The default time limit of a call, including retries.</summary>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(30);
}
