using System.Text.Encodings.Web;
using System.Text.Json;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace Callboard;

/// <summary>Builds the <see cref="ActorHost"/> from an application's services, options and logger.</summary>
internal static partial class ActorHostFactory
{
    public static ActorHost Create(IServiceProvider services)
    {
        var options = services.GetRequiredService<IOptions<CallboardOptions>>().Value;
        var logger = services.GetRequiredService<ILogger<ActorHost>>();
        var defaults = new ActorHost();
        var host = new ActorHost
        {
            Services = services,
            Address = options.Address ?? defaults.Address,
            Secret = options.Secret ?? defaults.Secret,
            Version = options.Version ?? defaults.Version,
            ShutdownTimeout = services.GetRequiredService<IOptions<HostOptions>>().Value.ShutdownTimeout,
            Log = message => LogServer(logger, message),
            LogTurn = (turn, problem, error) => Report(logger, turn, problem, error),
        };
        host = services.GetServices<StreamDefinition>().Aggregate(host, (all, type) => all.Add(type));
        return services.GetServices<ActorType>().Aggregate(host, (all, type) => all.Add(type));
    }

    private static void Report(ILogger logger, Turn turn, string problem, Exception? error)
    {
        var (level, key, text) = (error is null ? LogLevel.Warning : LogLevel.Error, Escape(turn.Actor.Key), Escape(problem));
        LogTurn(logger, level, error, turn.Actor.Type, key, turn.Action, turn.Attempt, text);
    }

    /// <summary>Keeps a caller's text from forging log lines.</summary>
    private static string Escape(string? text) => JsonEncodedText.Encode(text ?? "", JavaScriptEncoder.UnsafeRelaxedJsonEscaping).Value;

    [LoggerMessage(EventId = 1, Level = LogLevel.Warning, Message = "{Problem}")]
    private static partial void LogServer(ILogger logger, string problem);

    [LoggerMessage(EventId = 2, Message = "{ActorType}/{ActorKey} {Action} (attempt {Attempt}): {Problem}")]
    private static partial void LogTurn(
        ILogger logger, LogLevel level, Exception? error, string actorType, string actorKey, string action, int attempt, string problem);
}
