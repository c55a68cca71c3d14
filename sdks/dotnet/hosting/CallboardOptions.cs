namespace Callboard;

/// <summary>The settings of the actors and the client in a generic host. A setting that is null comes from the environment.</summary>
public sealed class CallboardOptions
{
    /// <summary>The address of the built-in server. See <see cref="ActorHost.Address"/>.</summary>
    public string? Address { get; set; }

    /// <summary>The secrets that sign requests. See <see cref="ActorHost.Secret"/>.</summary>
    public string? Secret { get; set; }

    /// <summary>The version of the code. See <see cref="ActorHost.Version"/>.</summary>
    public string? Version { get; set; }

    /// <summary>The settings of the injected <see cref="CallboardClient"/>.</summary>
    public ClientOptions Client { get; set; } = new();
}
