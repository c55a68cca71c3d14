using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace Callboard.Tests;

internal sealed class Feed : Actor<List<string>>
{
    [Action]
    public string Page(DayOfWeek? day = DayOfWeek.Friday)
    {
        State.Add($"{day?.ToString() ?? "null"}{Context.Metadata.GetValueOrDefault("note")}");
        return State[^1];
    }

    [Action(ReadOnly = true)]
    public string Seen() => string.Join(' ', State);

    [Action]
    public async ValueTask<string> NestedAsync()
    {
        var other = Context.Actor<Feed>(Context.Key + "-other");
        var forever = new CallOptions { Timeout = Timeout.InfiniteTimeSpan };
        return $"{await other.CallAsync<string>("page", null, forever)} {await other.CallAsync(f => f.Page(null), new() { Timeout = TimeSpan.MaxValue })}";
    }

    [Action]
    public ValueTask<string> Piped() => new(Context.Actor<Feed>(Context.Key + "-next").Pipe(f => f.NestedAsync()));

    [Action]
    public string Forwarded() => Context.Actor<Feed>(Context.Key + "-next").Forward<string>("page");

    [Action]
    public async ValueTask LaterAsync()
    {
        await Task.Yield();
        Context.Actor<Feed>(Context.Key).Tell("page");
        Context.SetTimer<Feed>("null", TimeSpan.FromMinutes(1), f => f.Page(null));
        State.Add("later");
    }

    [Action]
    public void Delay(TimeSpan delay) => Context.SetTimer<Feed>("end", delay, f => f.LaterAsync());

    [Action]
    public async Task<int> CountAsync()
    {
        await Task.Yield();
        Context.SetTimer<Feed>("count", TimeSpan.FromDays(1), f => f.CountAsync());
        return State.Count;
    }

    [Action]
    public void At(DateTimeOffset at) => Context.Actor<Feed>(Context.Key).Tell(f => f.Page(DayOfWeek.Monday), new() { At = at });

    [Action(TurnTimeoutMs = 200)]
    public Task HangAsync() => Task.Delay(Timeout.Infinite, Context.CancellationToken);

    [Action]
    public void Refuse() => throw new ActorException("SOLD_OUT", "None is left.", (ErrorCode)99)
    {
        Metadata = new Dictionary<string, string> { ["left"] = "0", ["next"] = null! },
        RetryAfter = TimeSpan.MaxValue,
    };

    [Action]
    public void Tag(bool isNull) => Context.Tags["name"] = isNull ? null! : "😀"[..1];

    [Action]
    public void Ship() => Context.Actor("sink.shipments").Tell("emit", new { Order = Context.Key, Total = 19.90m });
}

internal static class CallTests
{
    public static async Task AnOmittedArgumentHasItsDefaultAndANullStaysNull()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add<Feed>());
        var feed = node.Client.Actor<Feed>("optional");
        Equal("Friday", await feed.CallAsync<string>("page"));
        Equal("null", await feed.CallAsync(f => f.Page(null)));
        Equal("Friday null", await feed.CallAsync(f => f.NestedAsync()));
        Equal("Friday", await feed.CallAsync<string>("forwarded"));
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        using var response = await http.PostAsync($"http://{node.Address}/v1/default/Feed/curl/page", new StringContent("null"));
        Equal("null", JsonElement.Parse(await response.Content.ReadAsStringAsync()).GetString());
        await feed.CallAsync(f => f.LaterAsync());
        await node.AdvanceAsync(TimeSpan.FromMinutes(2));
        Equal("Friday null later Friday null", await feed.CallAsync(f => f.Seen()));
    }

    public static async Task AnActionCanReturnAValueTask(TestNode node)
    {
        var feed = node.Client.Actor<Feed>("value-task");
        Equal("Friday null", await feed.CallAsync(f => f.Piped()));
        await feed.SendAsync(f => f.LaterAsync());
        await node.SettleAsync();
        Equal(("later Friday", 2), (await feed.CallAsync(f => f.Seen()), await feed.CallAsync(f => f.CountAsync())));
    }

    public static async Task AClientDelaysACall()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add<Feed>());
        var feed = node.Client.Actor<Feed>("a/ü");
        var once = new CallOptions { Delay = TimeSpan.FromHours(1), IdempotencyKey = "once", Metadata = new Dictionary<string, string> { ["note"] = "!" } };
        Equal(await feed.ScheduleAsync(f => f.Page(DayOfWeek.Monday), once), await feed.ScheduleAsync("page", DayOfWeek.Monday, once));
        await feed.SendAsync("page", null, new() { At = DateTimeOffset.UtcNow.AddHours(3) });
        foreach (var (hours, seen) in new[] { (0, ""), (2, "Monday!"), (2, "Monday! Friday") })
        {
            await node.AdvanceAsync(TimeSpan.FromHours(hours));
            Equal(seen, await feed.CallAsync(f => f.Seen()));
        }
        await Throws<CallboardException>("UNKNOWN_TYPE NotFound", () => node.Client.Actor("Missing", "a").SendAsync("page", null, once));
        await Throws<ArgumentException>("one-way", () => feed.CallAsync(f => f.Seen(), once));
        await Throws<ArgumentException>("not both", () => feed.SendAsync("page", null, once with { At = DateTimeOffset.UtcNow }));
        await Throws<ArgumentException>("finite", () => feed.SendAsync("page", null, new() { Delay = Timeout.InfiniteTimeSpan }));
    }

    public static async Task ExtremeTimesNeverRunEarly(TestNode node)
    {
        var feed = node.Client.Actor<Feed>("extreme");
        await Throws<ActorException>("finite", () => feed.CallAsync(f => f.Delay(Timeout.InfiniteTimeSpan)));
        await Throws<ActorException>("100 years", () => feed.CallAsync(f => f.Delay(TimeSpan.MaxValue)));
        await feed.CallAsync(f => f.At(DateTimeOffset.MaxValue), new() { Timeout = Timeout.InfiniteTimeSpan });
        await feed.CallAsync(f => f.At(DateTimeOffset.MinValue), new() { Timeout = TimeSpan.MaxValue });
        await node.SettleAsync();
        Equal("Monday", await feed.CallAsync(f => f.Seen()));
        await Throws<ArgumentException>("positive", () => feed.CallAsync(f => f.Seen(), new() { Timeout = TimeSpan.FromSeconds(-1) }));
        await Throws<ArgumentException>("IdleTimeoutMs in Sleepless", () => new ActorHost { Secret = EndpointTests.Secret }.Add<Sleepless>().CreateEndpoint());
    }

    public static async Task ATurnsTimeoutIsNotAnErrorOfTheAction(TestNode node)
    {
        for (var attempt = 0; attempt < 3; attempt++)
        {
            var options = new CallOptions { Timeout = TimeSpan.FromSeconds(1) };
            var error = await Throws<CallboardException>("", () => node.Client.Actor<Feed>("hang").CallAsync(f => f.HangAsync(), options));
            Equal((error.Reason, false), (error.Reason, error is ActorException));
        }
    }

    public static async Task InvalidMetadataNeitherHidesAnErrorNorChangesSilently(TestNode node)
    {
        var feed = node.Client.Actor<Feed>("metadata");
        Equal("[left, 0]", string.Concat((await Throws<ActorException>("SOLD_OUT", () => feed.CallAsync(f => f.Refuse()))).Metadata));
        await Throws<ActorException>("tags.name is null", () => feed.CallAsync(f => f.Tag(true)));
        await Throws<ActorException>("tags.name contains an unpaired", () => feed.CallAsync(f => f.Tag(false)));
    }

    public static async Task AnEventReachesAConnectorsSink()
    {
        // The event may still be pending when the connector is killed, which would block the clock of a shared node.
        await using var node = await TestNode.StartAsync(new ActorHost().Add<Feed>());
        using var receiver = new TcpListener(IPAddress.Loopback, 0);
        receiver.Start();
        var (callboard, file) = (Environment.GetEnvironmentVariable("CALLBOARD") ?? "callboard", Path.Combine(Path.GetTempPath(), $"{Guid.NewGuid()}.yaml"));
        File.WriteAllText(file, $"sinks:\n  shipments:\n    http:\n      url: http://{receiver.LocalEndpoint}/\n");
        using var connect = Process.Start($"{callboard}-connect",
            $"--server {node.Address} --allow-host {receiver.LocalEndpoint} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --log error");
        try
        {
            await ApplyAsync(callboard, $"--server {node.Address} connectors apply {file}");
            await node.Client.Actor<Feed>("o-17").CallAsync(f => f.Ship());
            Equal("""{"order":"o-17","total":19.90}""", await ReceiveBodyAsync(receiver));
        }
        finally
        {
            connect.Kill();
            File.Delete(file);
        }
    }

    /// <summary>The command fails until the connector process has registered.</summary>
    private static async Task ApplyAsync(string program, string arguments)
    {
        for (var clock = Stopwatch.StartNew(); ;)
        {
            using var apply = Process.Start(new ProcessStartInfo(program, arguments) { RedirectStandardOutput = true, RedirectStandardError = true })!;
            var errors = await apply.StandardError.ReadToEndAsync();
            await apply.WaitForExitAsync();
            if (apply.ExitCode == 0 || clock.Elapsed > TimeSpan.FromMinutes(1))
            {
                Equal((0, errors), (apply.ExitCode, errors));
                return;
            }
        }
    }

    /// <summary>Skips the connections with which the sink only checks the address.</summary>
    private static async Task<string> ReceiveBodyAsync(TcpListener receiver)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(1));
        for (var body = Array.Empty<char>(); ;)
        {
            using var connection = await receiver.AcceptTcpClientAsync(timeout.Token);
            var reader = new StreamReader(connection.GetStream());
            while (await reader.ReadLineAsync(timeout.Token) is [_, ..] line)
            {
                body = line.ToLowerInvariant().Split(": ") is ["content-length", var length] ? new char[int.Parse(length, null)] : body;
            }
            if (body.Length > 0)
            {
                await reader.ReadBlockAsync(body, timeout.Token);
                await connection.GetStream().WriteAsync("HTTP/1.1 204 No Content\r\n\r\n"u8.ToArray(), timeout.Token);
                return new(body);
            }
        }
    }

    [Actor(IdleTimeoutMs = Timeout.Infinite)]
    private sealed class Sleepless : Actor
    {
        [Action]
        public void Run() { }
    }
}
