using System.Diagnostics;

namespace Callboard.Tests;

internal static class WorkflowTests
{
    private static readonly TimeSpan Day = TimeSpan.FromDays(1);

    public static async Task AnApprovedOnboardingCompletesAndAnotherIsCompensated()
    {
        List<string?> deleted = [];
        List<string> warnings = [];
        await using var node = await TestNode.StartAsync(new ActorHost { Log = warnings.Add }.Add<Wallet>().Add(() => new Onboard(deleted)));
        var clock = Stopwatch.StartNew();
        await node.Client.Actor<Wallet>("inviter").CallAsync(wallet => wallet.Invite("ada"));
        var ignored = node.Client.Workflow(Onboard.Ref, "bob");
        Equal(true, await ignored.StartAsync("bob"));
        await node.AdvanceAsync(31 * Day);
        Equal("account-ada", await node.Client.Workflow(Onboard.Ref, "ada").ResultAsync());
        await Throws<ActorException>("NOT_APPROVED", () => ignored.ResultAsync());
        Equal("account-bob", deleted.Single());
        Equal(10, await node.Client.Actor<Wallet>("account-ada").CallAsync(wallet => wallet.Add(0)));
        Equal("", string.Concat(warnings));
        Console.WriteLine($"Two onboardings took {clock.ElapsedMilliseconds} ms.");
    }

    public static async Task AClientSignalsAndCancelsARunWhileItWaitsForTheResult()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add<Wallet>().Add(() => new Onboard([])));
        var run = node.Client.Workflow(Onboard.Ref, "ada");
        await run.StartAsync("ada");
        var result = run.ResultAsync();
        await run.SignalAsync("approved");
        await node.SettleAsync();
        Equal("trial", (await run.StatusAsync()).Waiting!.Single().Name);
        await run.CancelAsync("Not needed.");
        await Throws<CallboardException>("RUN_CANCELLED", () => result);
    }

    public static async Task BranchesReplayInOrderAndASuspensionRunsNoFinallyBlock()
    {
        List<string> exits = [];
        await using var node = await TestNode.StartAsync(new ActorHost().Add(() => new Naps(exits)));
        var run = node.Client.Workflow(new WorkflowRef<int[], int[]>(nameof(Naps)), "r");
        await run.StartAsync([4, 2, 5, 1, 3]);
        await node.AdvanceAsync(7 * Day);
        Equal("12345", string.Concat(await run.ResultAsync()));
        Equal("r", exits.Single());
    }

    public static async Task AnAggregateExceptionFailsARunUnlessItContainsABug()
    {
        await using var node = await TestNode.StartAsync(new ActorHost { Log = _ => { } }.Add<Payroll>());
        await Throws<ActorException>("DECLINED", () => node.Client.Workflow(Payroll.Ref, "a").RunAsync(["ada", "bob"]));
        await Throws<CallboardException>("RUN_BLOCKED", () => node.Client.Workflow(Payroll.Ref, "b").RunAsync(["ada", ""]));
    }

    public static async Task OnlyAnUnexpectedExceptionOfAStepIsLogged()
    {
        List<string> warnings = [];
        await using var node = await TestNode.StartAsync(new ActorHost { Log = warnings.Add }.Add<Payroll>());
        await Throws<CallboardException>("", () => node.Client.Workflow(Payroll.Ref, "a").RunAsync(["ada"]));
        Contains("The bank is offline.", warnings.Single());
    }

    private sealed class Payroll : Workflow<string[], int>
    {
        public static readonly WorkflowRef<string[], int> Ref = RefOf<Payroll>();

        public override async Task<int> RunAsync(WorkflowContext wf, string[] input)
        {
            var payments = Task.WhenAll(input.Select(async name => await wf.StepAsync($"pay-{name[0]}", PayAsync)));
            await Task.WhenAny(payments);
            throw payments.Exception!;
        }

        private static Task PayAsync(StepAttempt attempt) =>
            throw (attempt.Number == 1 ? new IOException("The bank is offline.") : new ActorException("DECLINED", "The bank declined."));
    }

    private sealed class Wallet : Actor<int>
    {
        [Action]
        public int Add(int amount) => State += amount;

        [Action]
        public void Invite(string user)
        {
            Context.StartRun(Onboard.Ref, user, user);
            Context.SignalRun(Onboard.Ref, user, "approved");
        }
    }

    [Workflow(Name = "Onboarding", Signals = ["approved"])]
    private sealed class Onboard(List<string?> deleted) : Workflow<string, string>
    {
        public static readonly WorkflowRef<string, string> Ref = RefOf<Onboard>();

        public override async Task<string> RunAsync(WorkflowContext wf, string user)
        {
            var account = await wf.StepAsync("create", async _ => $"account-{user}", undo: async (created, _) => deleted.Add(created.Value));
            await wf.CallAsync("credit", wf.Actor<Wallet>(account).Call(wallet => wallet.Add(10)));
            if (await wf.SignalAsync<object?>("approved", 7 * Day) is { HasValue: false })
            {
                throw new ActorException("NOT_APPROVED", "Nobody approved the account.");
            }
            await wf.SleepAsync("trial", 30 * Day);
            return account;
        }
    }

    private sealed class Naps(List<string> exits) : Workflow<int[], List<int>>
    {
        public override async Task<List<int>> RunAsync(WorkflowContext wf, int[] input)
        {
            List<int> order = [];
            try
            {
                await Task.WhenAll(input.Select(async days =>
                {
                    await wf.SleepAsync($"nap-{days}", days * Day);
                    order.Add(days);
                }));
                await wf.SleepAsync("last", Day);
                return order;
            }
            finally
            {
                exits.Add(wf.Id);
            }
        }
    }
}
