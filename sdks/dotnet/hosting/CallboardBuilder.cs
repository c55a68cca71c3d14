using Microsoft.Extensions.DependencyInjection;

namespace Callboard;

/// <summary>Adds actor classes to an application's services.</summary>
public sealed class CallboardBuilder
{
    internal CallboardBuilder(IServiceCollection services) => Services = services;

    /// <summary>The application's services.</summary>
    public IServiceCollection Services { get; }

    /// <summary>Adds an actor class. Its constructor's arguments, or the factory's services, come from the turn's scope.</summary>
    public CallboardBuilder AddActor<T>(Func<IServiceProvider, T>? factory = null) where T : Actor
    {
        Services.AddSingleton(new ActorType(typeof(T), services => factory is null ? ActivatorUtilities.CreateInstance<T>(services!) : factory(services!)));
        return this;
    }

    /// <summary>Adds a type of resumable streams.</summary>
    public CallboardBuilder AddStream<T>(StreamType<T> type)
    {
        Services.AddSingleton(type.Describe());
        return this;
    }
}
