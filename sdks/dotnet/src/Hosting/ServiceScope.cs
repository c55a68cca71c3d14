using System.Reflection;

namespace Callboard;

/// <summary>A scope of Microsoft.Extensions.DependencyInjection. It is found by reflection, so that the SDK does not depend on that package.</summary>
/// <param name="Handle">The scope to dispose of.</param>
/// <param name="Services">The scope's services.</param>
internal sealed record ServiceScope(object Handle, IServiceProvider Services)
{
    private const string Package = "Microsoft.Extensions.DependencyInjection";

    private static readonly Lazy<MethodInfo?> CreateScope =
        new(() => Type.GetType($"{Package}.IServiceScopeFactory, {Package}.Abstractions")?.GetMethod("CreateScope"));

    /// <summary>Returns null if the provider has no scopes.</summary>
    public static ServiceScope? Create(IServiceProvider? root)
    {
        if (root is null || CreateScope.Value is not { } create || root.GetService(create.DeclaringType!) is not { } factory)
        {
            return null;
        }
        var scope = create.Invoke(factory, BindingFlags.DoNotWrapExceptions, null, null, null)!;
        return new(scope, (IServiceProvider)create.ReturnType.GetProperty("ServiceProvider")!.GetValue(scope)!);
    }
}
