using Examples;

namespace Callboard.Tests;

internal static class ExampleTests
{
    public static async Task TheIncrementorCountsUntilItIsStopped(TestNode node)
    {
        var counter = node.Client.Actor<Incrementor>("u1");
        Equal(2, (await counter.CallAsync(c => c.Add(new(2)))).Total);
        await counter.SendAsync(c => c.Cast(new(3)));
        await node.SettleAsync();
        await Throws<ActorException>("COUNTER_OVERFLOW", () => counter.CallAsync(c => c.Add(new(long.MaxValue))));
        await counter.CallAsync(c => c.Stop());
        await Throws<ActorException>("COUNTER_STOPPED", () => counter.CallAsync(c => c.Add(new(1))));
        Equal(new(5, 2, true, 1), await counter.CallAsync(c => c.Total()));
    }
}
