using Callboard;
using Callboard.Testing;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Options;

namespace Microsoft.Extensions.DependencyInjection;

/// <summary>Adds Callboard to an application's services.</summary>
public static class CallboardServiceCollectionExtensions
{
    /// <summary>Adds a singleton <see cref="CallboardClient"/>, and a hosted service for the actors that you add to the result.</summary>
    public static CallboardBuilder AddCallboard(this IServiceCollection services, Action<CallboardOptions>? configure = null)
    {
        services.AddLogging().AddOptions<CallboardOptions>().Configure(options => configure?.Invoke(options));
        services.TryAddSingleton(ActorHostFactory.Create);
        services.TryAddSingleton(provider => provider.GetService<TestNode>()?.Client
            ?? new CallboardClient(provider.GetRequiredService<IOptions<CallboardOptions>>().Value.Client));
        services.TryAddSingleton<ActorService>();
        services.AddHostedService(provider => provider.GetRequiredService<ActorService>());
        return new(services);
    }

    /// <summary>Runs the application's actors on a <see cref="TestNode"/>, which becomes a service. The injected client calls that node.</summary>
    public static IServiceCollection AddCallboardTestNode(this IServiceCollection services)
    {
        // Hosted services may ask for the client before any of them has started, and a factory cannot be asynchronous.
        services.TryAddSingleton(provider => TestNode.StartAsync(provider.GetRequiredService<ActorHost>()).GetAwaiter().GetResult());
        return services.AddCallboard().Services;
    }
}
