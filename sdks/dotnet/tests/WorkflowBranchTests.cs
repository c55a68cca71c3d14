using System.Threading.Channels;
using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowBranchTests
{
    public static async Task ASignalThatALosingMethodTookWarnsUnlessItsResultIsRead()
    {
        static Task<string> Race(bool reads) => WarningsOfAsync(async wf =>
        {
            var early = ItemAsync(wf, "early");
            await Task.WhenAny(early, wf.NowAsync("due"));
            await wf.SleepAsync("pause", Day);
            _ = reads ? await early : "";
            await ItemAsync(wf, "late");
        });
        Contains("may have missed a signal, which early/item received", await Race(reads: false));
        Equal("", await Race(reads: true));
    }

    public static async Task ASignalThatALoserTookWarnsAtARestartUnlessItIsRead()
    {
        static async Task<string> WarningsOfRoundAsync(bool reads)
        {
            await using var node = await StartAsync(async (wf, input) =>
            {
                if (input == "again")
                {
                    return "";
                }
                var item = wf.SignalAsync<string>("item");
                await Task.WhenAny(item, wf.NowAsync("due"));
                await wf.SleepAsync("flush", Day);
                _ = reads ? await item : "";
                return await wf.RestartAsync(Ref, "again");
            });
            await node.SettleAsync();
            await Run(node).SignalAsync("item", "tea");
            await node.AdvanceAsync(Day);
            await Run(node).ResultAsync();
            return await WarningsAsync(node);
        }
        Contains("The wait item has received a signal after it had lost", await WarningsOfRoundAsync(reads: false));
        Equal("", await WarningsOfRoundAsync(reads: true));
    }

    public static async Task AnOutcomeDoesNotOvertakeABranchThatComputes()
    {
        var gate = new TaskCompletionSource();
        List<bool> hasPatchWon = [];
        await using var node = await StartAsync(async (wf, _) =>
        {
            var slow = wf.StepAsync("slow", _ => gate.Task);
            // This stands for a computation, which outlasts the proxy's own idle checks.
            Thread.Sleep(400);
            var patch = wf.PatchedAsync("new");
            hasPatchWon.Add(await Task.WhenAny(slow, patch) == patch);
            gate.TrySetResult();
            await slow;
            await wf.SleepAsync("pause", Day);
            return "";
        });
        await node.SettleAsync();
        await node.AdvanceAsync(Day);
        await Run(node).ResultAsync();
        Equal(true, hasPatchWon.Count > 1 && hasPatchWon.TrueForAll(it => it));
    }

    public static async Task AListenerThatHasLostDoesNotWarn() => Equal("", await WarningsOfAsync(async wf =>
    {
        List<string> items = [];
        async Task ListenAsync() => items.AddRange(await ItemAsync(wf, "first"), await ItemAsync(wf, "second"));
        await Task.WhenAny(ListenAsync(), wf.NowAsync("due"));
        await wf.SleepAsync("pause", Day);
    }));

    public static async Task ALoserThatUsesTheOuterHandleWarns() =>
        Contains("OUTER_HANDLE", await WarningsOfAsync(wf => LoseAsync(wf, _ => ItemAsync(wf, "outer"))));

    public static async Task ALoserThatIsStoppedOrSharesATaskDoesNotWarn() => Equal("", await WarningsOfAsync(async wf =>
    {
        var shared = ItemAsync(wf, "shared");
        await LoseAsync(wf.Scope("first"), _ => shared);
        await LoseAsync(wf.Scope("second"), branch => branch.SignalAsync<string>("other"));
    }));

    public static async Task ALoserThatTakesAnItemOfAChannelWarns() => Contains("still waits on a channel", await WarningsOfAsync(async wf =>
    {
        var items = Channel.CreateUnbounded<string>();
        await LoseAsync(wf, async _ => await items.Reader.ReadAsync());
        await items.Writer.WriteAsync("tea");
    }));

    public static async Task ABugInABranchWarnsWithoutItsMessage()
    {
        var warnings = await WarningsOfAsync(wf => Task.WhenAny(Task.WhenAll(FailAsync(wf), wf.NowAsync("other")), wf.SleepAsync("due", Day)));
        Contains("UNREAD_EXCEPTION, Message = A branch threw FormatException at WorkflowBranchTests.cs:", warnings);
        Equal(false, warnings.Contains("private"));
    }

    public static async Task ABugInABranchWarnsWhileTheRunWaits()
    {
        await using var node = await StartAsync((wf, input) =>
        {
            _ = FailAsync(wf);
            return ItemAsync(wf, "never");
        });
        await AwaitWarningAsync(node, "UNREAD_EXCEPTION");
    }

    public static async Task ABlockingWaitForAnOperationWarns()
    {
        TaskCompletionSource released = new();
        await using var node = await StartAsync(async (wf, _) => $"{Task.WaitAny(wf.NowAsync("now"), released.Task)}");
        await AwaitWarningAsync(node, "blocks its thread");
        released.SetResult();
    }

    public static async Task ACaughtBugDoesNotWarn() =>
        Equal("", await WarningsOfAsync(wf => Throws<FormatException>("private", () => FailAsync(wf))));

    private static async Task<string> ItemAsync(WorkflowContext wf, string scope) => await wf.Scope(scope).SignalAsync<string>("item");

    private static async Task FailAsync(WorkflowContext wf)
    {
        await wf.NowAsync("before");
        throw new FormatException("private");
    }

    private static async Task LoseAsync(WorkflowContext wf, Func<WorkflowContext, Task<string>> loser)
    {
        await wf.RaceAsync("race", ("loser", loser), ("winner", _ => Task.FromResult("")));
        await wf.SleepAsync("pause", Day);
    }

    /// <summary>Sends two signals during the function's first sleep, and returns the warnings of the completed run.</summary>
    private static async Task<string> WarningsOfAsync(Func<WorkflowContext, Task> function)
    {
        await using var node = await StartAsync(async (wf, input) =>
        {
            await function(wf);
            await wf.SleepAsync("last", Day);
            return input;
        });
        await node.SettleAsync();
        await Run(node).SignalAsync("item", "tea");
        await Run(node).SignalAsync("item", "milk");
        await node.AdvanceAsync(5 * Day);
        await Run(node).ResultAsync();
        var status = await Run(node).StatusAsync();
        Equal(status.UnreadSignals.Count > 0, status.Warnings.Any(it => it.Reason == "SIGNAL_UNREAD"));
        return string.Concat(status.Warnings.Where(it => it.Reason != "SIGNAL_UNREAD"));
    }
}
