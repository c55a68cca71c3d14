using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowReplayTests
{
    public static async Task ACancelledWaitLeavesTheSignal()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            using var source = new CancellationTokenSource();
            var early = wf.WithCancellation(source.Token).Scope("early").SignalAsync<string>("paid");
            await Task.WhenAny(early, wf.SleepAsync("due", Day));
            source.Cancel();
            await Throws<CallboardException>("OPERATION_STOPPED", () => early);
            return await wf.SignalAsync<string>("paid");
        });
        await node.AdvanceAsync(2 * Day);
        await Run(node).SignalAsync("paid", "card");
        Equal("card", await Run(node).ResultAsync());
        Equal("", await WarningsAsync(node));
    }

    public static async Task AReplacedLoserOfWhenAnyLeavesTheSignal()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            await Task.WhenAny(wf.Scope("first").SignalAsync<string>("paid"), wf.StepAsync("work", _ => Task.CompletedTask));
            await Task.WhenAny(wf.Scope("second").SignalAsync<string>("paid"), wf.StepAsync("more", _ => Task.CompletedTask));
            await wf.SleepAsync("pause", Day);
            return await wf.SignalAsync<string>("paid");
        });
        await node.SettleAsync();
        await Run(node).SignalAsync("paid", "card");
        await node.AdvanceAsync(2 * Day);
        Equal("card", await Run(node).ResultAsync());
        Contains("OVERLAPPING_WAITS", await WarningsAsync(node));
    }

    public static async Task APolledLoserOfWhenAnyReceivesItsSignal()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            var early = wf.Scope("early").SignalAsync<string>("paid");
            await Task.WhenAny(early, wf.StepAsync("work", _ => Task.CompletedTask));
            await wf.SleepAsync("pause", Day);
            var polled = early.IsCompleted ? await early : "nothing";
            await wf.SignalAsync<string>("paid", Day);
            return polled;
        });
        await node.SettleAsync();
        await Run(node).SignalAsync("paid", "card");
        await node.AdvanceAsync(3 * Day);
        Equal("card", await Run(node).ResultAsync());
        Equal("", await WarningsAsync(node));
    }

    public static async Task ANativeSleepInAParallelBranchOnlyWarns()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            async Task PayLate()
            {
                await Task.Delay(300);
                await wf.TellAsync("pay", wf.Actor(Ref.Name, wf.Id).Call<object?>("signal.paid", "card"));
            }
            var payment = wf.SignalAsync<string>("paid");
            await Task.WhenAll(payment, PayLate());
            return await payment;
        });
        Equal("card", await Run(node).ResultAsync());
        Contains("FOREIGN_WAIT", await WarningsAsync(node));
    }

    public static async Task NativeTasksReplayInOrderAndWarn()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            var order = "";
            await Task.WhenAll("3142".Select(days => Task.Run(async () =>
            {
                await wf.SleepAsync($"nap-{days}", (days - '0') * Day);
                order += days;
            })));
            await wf.SleepAsync("last", Day);
            return order;
        });
        // A native task may start late, and its sleep must begin before the clock moves.
        while ((await Run(node).StatusAsync()).Waiting is not { Count: 4 })
        {
            await node.SettleAsync();
        }
        await node.AdvanceAsync(7 * Day);
        Equal("1234", await Run(node).ResultAsync());
        Contains("NATIVE_CONCURRENCY", await WarningsAsync(node));
    }

    public static async Task ANativeTimerWarnsAndBlocksOnlyWhenItWinsARace()
    {
        await using var node = await StartAsync(async (wf, input) =>
        {
            var payment = wf.SignalAsync<string>("paid");
            await (input == "race" ? Task.WhenAny(payment, Task.Delay(3000)) : Task.Delay(10));
            return await wf.StepAsync("next", async _ => "done");
        });
        Equal("done", await Run(node).ResultAsync());
        Contains("Task.Delay at WorkflowReplayTests.cs:", await WarningsAsync(node));
        await Throws<CallboardException>("Task.Delay", () => node.Client.Workflow(Ref, "race").RunAsync("race"));
    }

    public static async Task ATokenThatExpiresBlocksTheRun()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            using var source = new CancellationTokenSource();
            var payment = wf.WithCancellation(source.Token).SignalAsync<string>("paid");
            source.CancelAfter(TimeSpan.FromSeconds(2));
            return await payment;
        });
        await Throws<CallboardException>("CancellationTokenSource", () => Run(node).ResultAsync());
    }

    public static async Task OnlyAChangedArgumentBlocksTheRun()
    {
        var executions = 0;
        await using var node = await StartAsync(async (wf, _) =>
        {
            HashSet<int> reordered = ++executions % 2 == 0 ? [1, 2] : [2, 1];
            await wf.StepWithAsync("equal", new { reordered }, async (it, _) => it.reordered.Count);
            await wf.StepWithAsync("changing", executions, (_, _) => Task.CompletedTask);
            return await wf.SignalAsync<string>("paid");
        });
        await Throws<CallboardException>("changing", () => Run(node).ResultAsync());
    }

    public static async Task ErrorsOfStepsAndChildrenKeepTheirClasses()
    {
        await using var node = await StartAsync(async (wf, role) =>
        {
            var payment = wf.StepAsync<string>("pay", _ => throw (role == "child" ? new DeclinedException(7) : new IOException("offline")),
                options: new(new() { AttemptsMax = 1 }));
            if (role == "child")
            {
                return await payment;
            }
            var crash = await Throws<ActorException>("offline", () => payment);
            var declined = await Throws<DeclinedException>("DECLINED", () => wf.ChildAsync("child", Ref, "child"));
            return $"{crash.InnerException is IOException} {declined.Amount} {declined.Metadata["operation"]}";
        });
        Equal("True 7 child", await Run(node).ResultAsync());
    }

    public static async Task AClientStartsARunWithASignalAndWatchesItsStatus()
    {
        await using var node = await StartAsync(async (wf, input) =>
        {
            wf.SetStatus(await wf.SignalAsync<int>("paid"));
            return input;
        });
        Equal(0, await Run(node).CustomStatusAsync<int>());
        var run = node.Client.Workflow(Ref, "other");
        Equal(true, await run.SignalWithStartAsync("paid", 12, "ada"));
        Equal(new("completed", 12), await run.WatchAsync<int>().LastAsync());
        Equal(12, await run.CustomStatusAsync<int>());
        Equal("ada", await run.ResultAsync());
    }

    private sealed class DeclinedException(int amount) : ActorException("DECLINED", "The bank declined.")
    {
        public int Amount => amount;
    }
}
