using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;

namespace Callboard.Tests;

internal static class EndpointTests
{
    internal const string Secret = "a secret for the tests";

    public static async Task OnlyFreshRequestsWithAValidSignatureRun()
    {
        var secrets = $"the previous long secret, whsec_{Convert.ToBase64String(Encoding.UTF8.GetBytes(Secret))}";
        var endpoint = new ActorHost { Secret = secrets }.Add<Slow>().CreateEndpoint();
        Equal(200, (await PostAsync(endpoint, Turn("$check"))).StatusCode);
        Equal(401, (await PostAsync(endpoint, Turn("$check"), secret: "another secret")).StatusCode);
        Equal(401, (await PostAsync(endpoint, Turn("$check"), age: 600)).StatusCode);
        Equal(401, (await PostAsync(endpoint, Turn("$check"), age: -600)).StatusCode);
        Equal(401, (await endpoint.HandleAsync("GET", _ => null, Stream.Null)).StatusCode);
        Equal(413, (await PostAsync(endpoint, new string(' ', 17 << 20))).StatusCode);
    }

    public static async Task UnsafeSettingsAreRejected()
    {
        await Throws<InvalidOperationException>("without a secret", () => new ActorHost { Secret = " ", Address = "0.0.0.0:0" }.Start());
        await Throws<InvalidOperationException>("needs a secret", () => new ActorHost { Secret = null }.CreateEndpoint());
        await Throws<ArgumentException>("16 bytes", () => new ActorHost { Secret = "short" }.CreateEndpoint());
        await Throws<ArgumentException>("IP address and a port", () => new ActorHost { Address = "8080" }.Start());
    }

    public static async Task BadRequestsAreRejectedOnAReusedConnection()
    {
        await using var server = Serve(new());
        foreach (var (status, request) in new[]
        {
            (400, "hello\r\n\r\n"), (400, Post("{}")), (400, Post("<html>")), (405, "PUT / HTTP/1.1\r\n\r\n"),
            (403, "GET / HTTP/1.1\r\nOrigin: null\r\n\r\n"), (411, "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"),
            (413, "POST / HTTP/1.1\r\nContent-Length: 4294967297\r\n\r\n"), (431, new string('x', 16 << 10)),
        })
        {
            using var response = await SendAsync(server, "GET / HTTP/1.1\r\n\r\n" + request);
            Equal("HTTP/1.1 200 OK", await response.ReadLineAsync());
            Contains($"HTTP/1.1 {status}", await response.ReadToEndAsync());
        }
    }

    public static async Task AClosedConnectionCancelsTheTurn()
    {
        var actor = new Slow();
        await using var server = Serve(actor);
        var response = await SendAsync(server, Post(Turn("run")));
        var token = await actor.Started.Task;
        response.Dispose();
        await Throws<OperationCanceledException>("", () => Task.Delay(Timeout.Infinite, token));
    }

    public static async Task TheTimeoutCancelsTheTurn()
    {
        var response = await PostAsync(new ActorHost { Secret = Secret }.Add<Slow>().CreateEndpoint(), Turn("run", timeoutMs: 1));
        Contains("DEADLINE_EXCEEDED", Encoding.UTF8.GetString(response.Body.Span));
    }

    public static async Task StoppingClosesIdleConnectionsAndFinishesTurns()
    {
        var actor = new Slow();
        var server = Serve(actor);
        using var idle = await SendAsync(server, "");
        using var busy = await SendAsync(server, Post(Turn("run")));
        await actor.Started.Task;
        var stopped = server.DisposeAsync().AsTask();
        Equal(("", false), (await idle.ReadToEndAsync(), stopped.IsCompleted));
        actor.Reply.SetResult("finished");
        Contains("finished", await busy.ReadToEndAsync());
        await stopped;
    }

    public static async Task AnActionCannotCommitAfterANestedCallGotNoResult()
    {
        const string Error = """{"error":{"kind":"declared","reason":"NO","message":"Refused."}}""";
        foreach (var (status, body, expected) in new[]
        {
            (0, "", 503), (200, "<html>", 503), (400, "{}", 503), (202, "{}", 503), (410, Error, 503), (400, Error, 200), (200, Error, 200),
        })
        {
            var response = await AnswerNestedCallAsync(status, body);
            Equal((status, body, expected), (status, body, response.StatusCode));
            Contains(expected == 200 ? "Handled: Refused." : "got no result", Encoding.UTF8.GetString(response.Body.Span));
        }
    }

    public static async Task AnUnreadableReplyIsReportedWithItsPath()
    {
        var response = await AnswerNestedCallAsync(200, """{"reply":{"back":"-PT1H","period":"P1M"}}""");
        Contains("The call completed, but its reply is unreadable. Cannot read reply.period: ", Encoding.UTF8.GetString(response.Body.Span));
    }

    internal static string Turn(string action, string state = "null", int timeoutMs = 600_000) =>
        $$"""{"actor":{"type":"T"},"action":"{{action}}","tags":{},"timeout_ms":{{timeoutMs}},"state":{{state}}}""";

    internal static Task<EndpointResponse> PostAsync(ActorEndpoint endpoint, string body, string secret = Secret, int age = 0)
    {
        var time = DateTimeOffset.UtcNow.ToUnixTimeSeconds() - age;
        var signature = Convert.ToBase64String(HMACSHA256.HashData(Encoding.UTF8.GetBytes(secret), Encoding.UTF8.GetBytes($"1.{time}.{body}")));
        var headers = new Dictionary<string, string> { ["webhook-id"] = "1", ["webhook-timestamp"] = $"{time}", ["webhook-signature"] = $"v1,x v1,{signature}" };
        return endpoint.HandleAsync("POST", headers.GetValueOrDefault, new MemoryStream(Encoding.UTF8.GetBytes(body)));
    }

    /// <summary>Runs a turn whose nested call receives this response. The status 0 breaks off the response.</summary>
    private static async Task<EndpointResponse> AnswerNestedCallAsync(int status, string body)
    {
        using var proxy = new TcpListener(IPAddress.Loopback, 0);
        proxy.Start();
        var endpoint = new ActorHost { Secret = Secret, Log = _ => { } }.Add<Tolerant>().CreateEndpoint();
        var turn = PostAsync(endpoint, Turn("run").Insert(1, $"\"callback_url\":\"http://{proxy.LocalEndpoint}\","));
        using var socket = await proxy.AcceptSocketAsync();
        _ = await socket.ReceiveAsync(new byte[4096]);
        var response = status == 0 ? "HTTP/1.1" : $"HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {body.Length}\r\n\r\n{body}";
        await socket.SendAsync(Encoding.UTF8.GetBytes(response));
        socket.Shutdown(SocketShutdown.Send);
        return await turn;
    }

    private static EndpointServer Serve(Slow actor) => new ActorHost { Secret = null, Address = "127.0.0.1:0" }.Add(() => actor).Start();

    private static string Post(string body) => $"POST / HTTP/1.1\r\nContent-Length: {body.Length}\r\n\r\n{body}";

    private static async Task<StreamReader> SendAsync(EndpointServer server, string request)
    {
        var stream = new TcpClient(server.Url.Host, server.Url.Port).GetStream();
        await stream.WriteAsync(Encoding.UTF8.GetBytes(request));
        return new(stream);
    }

    [Actor(Name = "T")]
    private sealed class Tolerant : Actor
    {
        [Action]
        public async Task<string> RunAsync()
        {
            try
            {
                await Context.Actor<Account>("a").CallAsync<Dictionary<string, TimeSpan>>("periods");
                return "Replied";
            }
            catch (Exception error)
            {
                return $"Handled: {error.Message}";
            }
        }
    }

    [Actor(Name = "T")]
    private sealed class Slow : Actor
    {
        public TaskCompletionSource<CancellationToken> Started { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
        public TaskCompletionSource<string> Reply { get; } = new();

        [Action]
        public Task<string> RunAsync(CancellationToken cancellationToken)
        {
            Started.SetResult(cancellationToken);
            return Reply.Task.WaitAsync(cancellationToken);
        }
    }
}
