using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowUnreadErrorTests
{
    public static Task AnUnreadErrorOfAStepWarns() => WarnsAsync("The operation pay", wf =>
    {
        _ = DeclineAsync(wf, "pay");
        return wf.SleepAsync("pause", Day);
    });

    public static Task AnUnreadActorExceptionWarnsAtARestart() => WarnsAsync("A branch", async wf =>
    {
        async Task RefuseAsync()
        {
            await wf.NowAsync("before");
            throw Declined();
        }
        _ = RefuseAsync();
        await wf.SleepAsync("pause", Day);
        await wf.RestartAsync(Ref, "restarted");
    });

    public static Task AFailedCleanUpOfALoserWarns() =>
        WarnsAsync("The operation race/loser/unlock", wf => LoseAsync(wf, branch => DeclineAsync(branch.Shielded(), "unlock")));

    public static async Task ErrorsThatTheFunctionHasSeenOrCollectedDoNotWarn() => Equal("", await WarningsOfAsync(async wf =>
    {
        static async Task FollowAsync(Task task) => await task;
        var (late, shared) = (DeclineAsync(wf, "late"), DeclineAsync(wf, "shared"));
        _ = FollowAsync(shared);
        await Throws<ActorException>("private", () => shared);
        await Throws<ActorException>("private", () => Task.WhenAll(DeclineAsync(wf, "first"), DeclineAsync(wf, "second")));
        await Throws<ActorException>("private", () => wf.RaceAsync("race", ("winner", it => DeclineAsync(it.Shielded(), "pay"))));
        await wf.SleepAsync("pause", Day);
        await Throws<ActorException>("private", () => late);
    }));

    public static async Task StopsAndCancellationsDoNotWarn() => Equal("", await WarningsOfAsync(async wf =>
    {
        using var source = new CancellationTokenSource();
        _ = wf.WithCancellation(source.Token).SignalAsync<string>("never");
        source.Cancel();
        await LoseAsync(wf.Scope("clean"), branch => branch.Shielded().StepAsync("unlock", _ => Task.CompletedTask));
        await LoseAsync(wf.Scope("translated"), _ => throw Declined());
    }));

    private static ActorException Declined() => new("DECLINED", "private");

    private static Task<string> DeclineAsync(WorkflowContext wf, string name) => wf.StepAsync<string>(name, _ => throw Declined());

    private static async Task LoseAsync(WorkflowContext wf, Func<WorkflowContext, Task> cleanUp)
    {
        async Task<string> WaitAsync(WorkflowContext branch)
        {
            try
            {
                return await branch.SignalAsync<string>("never");
            }
            finally
            {
                await cleanUp(branch);
            }
        }
        await wf.RaceAsync<string>("race", ("loser", WaitAsync), ("winner", _ => Task.FromResult("")));
    }

    private static async Task WarnsAsync(string subject, Func<WorkflowContext, Task> function)
    {
        var warnings = await WarningsOfAsync(function);
        Contains($"UNREAD_EXCEPTION, Message = {subject} failed with DECLINED", warnings);
        Equal(false, warnings.Contains("private"));
    }

    private static async Task<string> WarningsOfAsync(Func<WorkflowContext, Task> function)
    {
        await using var node = await StartAsync(async (wf, input) =>
        {
            await (input == "restarted" ? Task.CompletedTask : function(wf));
            return input;
        });
        await node.SettleAsync();
        await node.AdvanceAsync(2 * Day);
        await Run(node).ResultAsync();
        return await WarningsAsync(node);
    }
}
