using Callboard;
using Callboard.Testing;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Routing;
using Microsoft.Extensions.DependencyInjection;

namespace Microsoft.AspNetCore.Builder;

/// <summary>Serves actors from ASP.NET Core.</summary>
public static class CallboardEndpointRouteBuilderExtensions
{
    /// <summary>Serves the actors at a route instead of the built-in server. It requires a secret, and each turn uses its request's scope.</summary>
    public static IEndpointConventionBuilder MapCallboard(this IEndpointRouteBuilder routes, string pattern)
    {
        var services = routes.ServiceProvider;
        var service = services.GetService<ActorService>() ?? throw new InvalidOperationException("Call services.AddCallboard() before MapCallboard.");
        if (services.GetService<TestNode>() is not null)
        {
            // A test node has its own server and secret.
            return routes.MapGroup(pattern);
        }
        var endpoint = services.GetRequiredService<ActorHost>().CreateEndpoint();
        service.DisableServer();
        // The signature authenticates the proxy, which has no user that a fallback policy could accept.
        return routes.Map(pattern, http => RespondAsync(endpoint, http)).AllowAnonymous();
    }

    private static async Task RespondAsync(ActorEndpoint endpoint, HttpContext http)
    {
        var request = http.Request;
        var response = await endpoint.HandleAsync(request.Method, name => request.Headers[name], request.Body, http.RequestServices, http.RequestAborted);
        http.Response.StatusCode = response.StatusCode;
        http.Response.ContentType = "application/json";
        http.Response.Headers["callboard-build"] = response.Build;
        http.Response.ContentLength = response.Body.Length;
        await http.Response.Body.WriteAsync(response.Body, http.RequestAborted);
    }
}
