using System.ComponentModel.Design;

namespace Callboard.Tests;

[Actor(Name = "Account")]
internal interface IAccount
{
    [Action]
    Task<int> AddAsync(int amount);
}

internal sealed class Account(Version dependency) : Actor<int>
{
    public static ActorHost Host()
    {
        var services = new ServiceContainer();
        services.AddService(typeof(Version), new Version(1, 2));
        return new ActorHost { Services = services, Log = _ => { } }.Add<Account>();
    }

    [Action, Subscribe("bonus", EveryActor = true)]
    public int Add(int amount = 0) => State += amount;

    [Action]
    public string Describe() => $"{dependency} {Context.Key} {Context.Metadata.GetValueOrDefault("note")}";

    [Action]
    public DateTimeOffset Now() => Context.Now;

    [Action]
    public void Fail(bool declared)
    {
        State++;
        Context.Actor<Account>(Context.Key).Tell(a => a.Add(1));
        throw declared ? new ActorException("NO", "Refused.") { Metadata = new Dictionary<string, string> { ["a"] = "b" } } : new IOException("boom");
    }

    [Action]
    public void Busy() => throw new ActorException("BUSY", "Later.", ErrorCode.Unavailable) { Retryable = true, RetryAfter = TimeSpan.FromSeconds(50) };

    [Action]
    public Task<int[]> FanOutAsync() => Task.WhenAll(Enumerable.Range(1, 3).Select(n => Context.Actor<IAccount>("leaf").CallAsync(a => a.AddAsync(n))));

    [Action]
    public Task PropagateAsync() => Context.Actor<Account>("failing").CallAsync(a => a.Fail(true));

    [Action]
    public int Pipe(int amount) => Context.Actor<Account>("middle").Pipe(a => a.Forward(amount * 2));

    [Action]
    public int Forward(int amount) => Context.Actor<Account>("end").Forward<int>("add");

    [Action]
    public void Plan()
    {
        Context.SetTimer<Account>("moved", TimeSpan.FromHours(1), a => a.Add(1));
        Context.SetTimer<Account>("cancelled", TimeSpan.FromHours(1), a => a.Add(10));
        Context.Actor<Account>(Context.Key).Tell(a => a.Add(100), new() { Delay = TimeSpan.FromHours(1) });
    }

    [Action]
    public void Postpone()
    {
        Context.SetTimer<Account>("moved", Context.Now.AddHours(3), a => a.Add(2));
        Context.CancelTimer("cancelled");
    }

    [Action]
    public void Announce(int amount) => Context.Broadcast("bonus", amount);
}

internal static class ActorTests
{
    public static async Task FailedTurnsChangeNothing(TestNode node)
    {
        var account = node.Client.Actor<Account>("failing");
        var crash = await Throws<ActorException>("ACTION_ERROR", () => account.CallAsync(a => a.Fail(false)));
        Equal(false, crash.Metadata.ContainsKey("crashed"));
        var error = await Throws<ActorException>("NO ", () => node.Client.Actor<Account>("outer").CallAsync(a => a.PropagateAsync()));
        Equal("b", error.Metadata["a"]);
        await Throws<CallboardException>("INVALID_ARGUMENT_PAYLOAD", () => account.CallAsync<int>("add", 1.5));
        await node.SettleAsync();
        Equal(0, await account.CallAsync<int>("add"));
    }

    public static async Task ConcurrentNestedCallsKeepTheirOrder(TestNode node) =>
        Equal("1 3 6", string.Join(' ', await node.Client.Actor<Account>("root").CallAsync(a => a.FanOutAsync())));

    public static async Task TheLastActorOfAPipeReplies(TestNode node) => Equal(42, await node.Client.Actor<Account>("start").CallAsync(a => a.Pipe(21)));

    public static async Task TimersFollowTheTestClock()
    {
        await using var node = await TestNode.StartAsync(Account.Host());
        var account = node.Client.Actor<Account>("timers");
        await account.CallAsync(a => a.Plan());
        await account.CallAsync(a => a.Postpone());
        foreach (var (hours, total) in new[] { (0, 0), (2, 100), (2, 102) })
        {
            await node.AdvanceAsync(TimeSpan.FromHours(hours));
            Equal(total, await account.CallAsync(a => a.Add(0)));
        }
        Equal(4, Math.Round((await account.CallAsync(a => a.Now()) - DateTimeOffset.UtcNow).TotalHours));
    }

    public static async Task BroadcastsReachActorsAndClients()
    {
        await using var node = await TestNode.StartAsync(Account.Host());
        await using var messages = await node.Client.SubscribeAsync<int>("bonus");
        var account = node.Client.Actor<Account>("member");
        await account.CallAsync(a => a.Announce(7));
        Equal(7, (await messages.FirstAsync()).Value);
        await node.SettleAsync();
        Equal(7, await account.CallAsync(a => a.Add(0)));
    }

    public static async Task InvalidDefinitionsAreRejected()
    {
        await Throws<ArgumentException>("must return Task", () => new ActorHost().Add<AsyncVoid>());
        await Throws<ArgumentException>("already has", () => Account.Host().Add<Account>());
        await Throws<InvalidOperationException>("no spaces", () => TestNode.StartAsync(new ActorHost().Add<BadName>()));
    }

    private sealed class AsyncVoid : Actor
    {
        [Action]
        public async void Run() => await Task.Yield();
    }

    [Actor(Name = "no spaces")]
    private sealed class BadName : Actor
    {
        [Action]
        public void Run() { }
    }
}
