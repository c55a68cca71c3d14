using System.Collections.Concurrent;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace Callboard.Tests;

internal static class HostingTests
{
    private const string Secret = "a secret for the tests";

    private static readonly HttpClient Http = new(new SocketsHttpHandler { UseProxy = false });

    public static async Task EachTurnHasAScopeThatIsDisposedOfAfterTheActor()
    {
        var journal = new Journal();
        await using var services = AddServices(new ServiceCollection(), journal).BuildServiceProvider(validateScopes: true);
        await using var node = await TestNode.StartAsync(new ActorHost { Services = services, Log = _ => { } }.Add<Worker>());
        var worker = node.Client.Actor<Worker>("w");
        Equal(1, await worker.CallAsync(w => w.Session()));
        await Throws<ActorException>("boom", () => worker.CallAsync(w => w.Crash()));
        Equal(3, await worker.CallAsync(w => w.Session()));
        Equal("actor, session 1, actor, session 2, actor, session 3", string.Join(", ", journal.Disposed));
    }

    public static async Task AnApplicationRunsOnATestNodeWithItsClientAndLogger()
    {
        var journal = new Journal();
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
        AddServices(builder.Services, journal).AddRouting().AddKeyedSingleton("greeting", "hello").AddCallboard().AddActor<Worker>().AddActor<Greeter>();
        builder.Services.AddCallboardTestNode();
        await using var app = builder.Build();
        app.MapCallboard("/actors");
        app.MapGet("/greet", (CallboardClient client) => client.Actor<Greeter>("g").CallAsync(g => g.Greet()));
        await app.StartAsync();
        Equal("hello", await Http.GetStringAsync($"{app.Urls.Single()}/greet"));
        var worker = app.Services.GetRequiredService<TestNode>().Client.Actor<Worker>("a\nb");
        await Throws<ActorException>("boom", () => worker.CallAsync(w => w.Crash()));
        Contains(@"Error Worker/a\nb crash (attempt 1): The action threw an exception. boom", string.Join('\n', journal.Lines));
        await app.StopAsync();
    }

    public static async Task StoppingFinishesARunningTurn()
    {
        var journal = new Journal();
        using var host = await StartHostAsync(journal, TimeSpan.FromMinutes(1));
        var turn = PostAsync(journal.Url, "wait");
        await journal.Waiting.Task;
        var stopped = host.StopAsync();
        Equal(false, stopped.IsCompleted);
        journal.Release.SetResult();
        Contains("finished", await (await turn).Content.ReadAsStringAsync());
        await stopped;
        await Throws<HttpRequestException>("", () => PostAsync(journal.Url, "session"));
    }

    public static async Task TheShutdownTimeoutCancelsARunningTurn()
    {
        var journal = new Journal();
        using var host = await StartHostAsync(journal, TimeSpan.FromMilliseconds(10));
        _ = PostAsync(journal.Url, "wait");
        var token = await journal.Waiting.Task;
        await host.StopAsync();
        Equal(true, token.IsCancellationRequested);
    }

    public static async Task AMappedRouteReplacesTheBuiltInServer()
    {
        var journal = new Journal();
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
        AddServices(builder.Services, journal).AddRouting().AddCallboard(options => options.Secret = Secret).AddActor<Worker>();
        await using var app = builder.Build();
        app.MapCallboard("/actors");
        await app.StartAsync();
        var url = $"{app.Urls.Single()}/actors";
        Contains("\"reply\":1", await (await PostAsync(url, "session")).Content.ReadAsStringAsync());
        Equal(HttpStatusCode.Unauthorized, (await Http.GetAsync(url)).StatusCode);
        await app.StopAsync();
        Equal(("", "actor, session 1"), (journal.Url, string.Join(", ", journal.Disposed)));
    }

    private static async Task<IHost> StartHostAsync(Journal journal, TimeSpan shutdownTimeout)
    {
        var builder = Host.CreateEmptyApplicationBuilder(new());
        AddServices(builder.Services, journal).Configure<HostOptions>(options => options.ShutdownTimeout = shutdownTimeout)
            .AddCallboard(options => (options.Address, options.Secret) = ("127.0.0.1:0", Secret))
            .AddActor(services => new Worker(services.GetRequiredService<Session>(), journal));
        var host = builder.Build();
        await host.StartAsync();
        return host;
    }

    private static IServiceCollection AddServices(IServiceCollection services, Journal journal) =>
        services.AddSingleton(journal).AddScoped<Session>().AddLogging(logging => logging.AddProvider(journal));

    private static Task<HttpResponseMessage> PostAsync(string url, string action)
    {
        var body = $$"""{"actor":{"type":"Worker"},"action":"{{action}}","tags":{},"timeout_ms":600000}""";
        var time = $"{DateTimeOffset.UtcNow.ToUnixTimeSeconds()}";
        var signature = Convert.ToBase64String(HMACSHA256.HashData(Encoding.UTF8.GetBytes(Secret), Encoding.UTF8.GetBytes($"1.{time}.{body}")));
        return Http.SendAsync(new(HttpMethod.Post, url)
        {
            Content = new StringContent(body),
            Headers = { { "webhook-id", "1" }, { "webhook-timestamp", time }, { "webhook-signature", $"v1,{signature}" } },
        });
    }

    /// <summary>Records what the actors and the SDK do.</summary>
    private sealed class Journal : ILoggerProvider, ILogger
    {
        public int Sessions { get; set; }
        public ConcurrentQueue<string> Disposed { get; } = [];
        public ConcurrentQueue<string> Lines { get; } = [];
        public TaskCompletionSource<CancellationToken> Waiting { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
        public TaskCompletionSource Release { get; } = new();
        public string Url => Lines.FirstOrDefault(it => it.Contains("Serving actors on"))?.Trim().Split(' ')[^1] ?? "";

        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state) where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            Lines.Enqueue($"{logLevel} {formatter(state, exception)} {exception?.Message}");

        public void Dispose() { }
    }

    private sealed class Session(Journal journal) : IAsyncDisposable
    {
        public int Number { get; } = ++journal.Sessions;

        public async ValueTask DisposeAsync()
        {
            await Task.Yield();
            journal.Disposed.Enqueue($"session {Number}");
        }
    }

    private sealed class Worker(Session session, Journal journal) : Actor, IDisposable
    {
        [Action]
        public int Session() => session.Number;

        [Action]
        public void Crash() => throw new IOException("boom");

        [Action]
        public async Task<string> WaitAsync(CancellationToken cancellationToken)
        {
            journal.Waiting.SetResult(cancellationToken);
            await journal.Release.Task.WaitAsync(cancellationToken);
            return "finished";
        }

        public void Dispose() => journal.Disposed.Enqueue("actor");
    }

    private sealed class Greeter([FromKeyedServices("greeting")] string greeting) : Actor
    {
        [Action]
        public string Greet() => greeting;
    }
}
