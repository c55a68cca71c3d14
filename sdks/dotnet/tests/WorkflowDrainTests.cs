using System.Reflection;
using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowDrainTests
{
    /// <summary>The step's work after its abort. One long delay could end during a pause of the whole process.</summary>
    private const int SlowParts = 30;
    private static readonly TimeSpan PartDuration = TimeSpan.FromMilliseconds(100);

    public static async Task AStepThatOutlivesTheDrainTimeoutReportsItsResultButNotItsError()
    {
        using SemaphoreSlim started = new(0);
        Func<StepAttempt, Task<string>> Outlive(int parts, Func<string> end) => async attempt =>
        {
            started.Release();
            await Task.Delay(Timeout.Infinite, attempt.CancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            for (var part = 0; part < parts; part++)
            {
                await Task.Delay(PartDuration);
            }
            return end();
        };
        async Task<string> TripAsync(WorkflowContext wf, string input) => string.Concat(await Task.WhenAll(
            wf.StepAsync("pay", Outlive(SlowParts / 3, () => throw new ActorException("GAVE_UP", "The payment was aborted."))),
            wf.StepAsync("book", Outlive(SlowParts, () => "room 7"))));
        var host = new ActorHost { ShutdownTimeout = TimeSpan.Zero }.Add(() => new InlineWorkflow(TripAsync));
        await using var node = await TestNode.StartAsync(host);
        await Run(node).StartAsync("");
        await Task.WhenAll(started.WaitAsync(), started.WaitAsync());
        await ServerOf(node).DisposeAsync();

        // No endpoint is left for another attempt, so only a late report can store an outcome.
        var journal = node.Client.Actor(nameof(InlineWorkflow), "run").FollowLogAsync<object>().Select(entry => $"{entry.Value}");
        Contains("room 7", await journal.FirstAsync(entry => entry.Contains("room 7") || entry.Contains("GAVE_UP")));
    }

    private static EndpointServer ServerOf(TestNode node) =>
        (EndpointServer)typeof(TestNode).GetField("_server", BindingFlags.Instance | BindingFlags.NonPublic)!.GetValue(node)!;
}
