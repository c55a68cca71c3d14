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

    public static async Task AStoppedStepThatEndsAfterItsRunIsReportedToItsPermit()
    {
        TaskCompletionSource mayEnd = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource isStopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
        using SemaphoreSlim started = new(0);
        async Task<string> BookAsync(StepAttempt attempt)
        {
            started.Release();
            attempt.CancellationToken.Register(isStopped.SetResult);
            await mayEnd.Task;
            return "room 7";
        }
        async Task<string> TripAsync(WorkflowContext wf, string input)
        {
            using var source = new CancellationTokenSource();
            await wf.LimitAsync("slot", new("hotel", Concurrency: 1));
            await Task.WhenAny(wf.WithCancellation(source.Token).StepAsync("book", BookAsync), wf.SignalAsync<object?>("stop"));
            source.Cancel();
            await wf.StepAsync("wait", _ => isStopped.Task);
            return "";
        }
        await using var node = await TestNode.StartAsync(new ActorHost().Add(() => new InlineWorkflow(TripAsync)));
        await Run(node).StartAsync("");
        await started.WaitAsync();
        await Run(node).SignalAsync("stop");
        await Run(node).ResultAsync();
        mayEnd.SetResult();

        var journal = node.Client.Actor(nameof(InlineWorkflow), "run").FollowLogAsync<object>().Select(entry => $"{entry.Value}");
        Contains("endedLate", await journal.FirstAsync(entry => entry.Contains("room 7")));
    }

    private static EndpointServer ServerOf(TestNode node) =>
        (EndpointServer)typeof(TestNode).GetField("_server", BindingFlags.Instance | BindingFlags.NonPublic)!.GetValue(node)!;
}
