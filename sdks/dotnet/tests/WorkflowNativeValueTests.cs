using System.Diagnostics;
using System.Text.Json;

namespace Callboard.Tests;

internal static class WorkflowNativeValueTests
{
    public static async Task AClockInAHelperAndARandomValueInAQueryWarn()
    {
        var warnings = await WarningsAsync<Unstable, string>("");
        Contains("Unstable.IsLate uses DateTime.UtcNow outside a step", warnings);
        Contains("Unstable.RunAsync uses Guid.NewGuid outside a step", warnings);
    }

    public static async Task ASharedGeneratorAndAClockInABranchWarn()
    {
        var warnings = await WarningsAsync<Branching, string>("");
        Contains("uses Dice outside a step", warnings);
        Contains("uses TimeProvider.GetUtcNow outside a step", warnings);
    }

    public static async Task StepsASeededGeneratorAndAStopwatchDoNotWarn() => Equal("", await WarningsAsync<Stable, string>(""));

    public static async Task AFieldOfTheInputInAnotherCaseWarns()
    {
        Contains("has the field OrderId", await WarningsAsync<Billing, JsonElement>(JsonElement.Parse("""{"OrderId": 7}""")));
        Contains("has the field order_id", await WarningsAsync<Billing, JsonElement>(JsonElement.Parse("""{"order_id": 7}""")));
        Equal("", await WarningsAsync<Billing, JsonElement>(JsonElement.Parse("""{"trace": 7}""")));
    }

    public static async Task AStepBehindManyOthersWarnsIfItChangesAVariable()
    {
        static Task HoldAsync(WorkflowContext wf, int number, Task until)
        {
            var items = Enumerable.Range(0, 200).ToList();
            return wf.StepAsync($"hold-{number}", async _ =>
            {
                await until;
                return items.Count;
            });
        }
        TaskCompletionSource hasEnded = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var node = await InlineWorkflow.StartAsync(async (wf, _) =>
        {
            List<string> files = [];
            var others = Enumerable.Range(0, 60).Select(it => HoldAsync(wf, it, hasEnded.Task)).ToList();
            await wf.StepAsync("download", _ => Task.Run(() => files.Add("f1")));
            hasEnded.TrySetResult();
            await Task.WhenAll(others);
            return "";
        });
        await InlineWorkflow.Run(node).ResultAsync();
        Contains("The variable files has changed during the step download", await InlineWorkflow.WarningsAsync(node));
    }

    private static async Task<string> WarningsAsync<T, TInput>(TInput input) where T : Actor, new()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add<T>());
        var run = node.Client.Workflow(new WorkflowRef<TInput, int>(typeof(T).Name), "run");
        await run.RunAsync(input);
        return string.Concat((await run.StatusAsync()).Warnings);
    }

    private sealed class Unstable : Workflow<string, int>
    {
        public override async Task<int> RunAsync(WorkflowContext wf, string input)
        {
            var ids = Enumerable.Range(0, 2).Select(_ => Guid.NewGuid()).ToList();
            await wf.NowAsync(IsLate() ? "late" : "early");
            return ids.Count;
        }

        private static bool IsLate() => DateTime.UtcNow.Year < 2000;
    }

    private sealed class Branching : Workflow<string, int>
    {
        private static readonly Random Dice = new(1);

        public override async Task<int> RunAsync(WorkflowContext wf, string input)
        {
            var branch = async () => await wf.NowAsync("now") > TimeProvider.System.GetUtcNow();
            await branch();
            return Dice.Next();
        }
    }

    private sealed class Stable : Workflow<string, int>
    {
        public override async Task<int> RunAsync(WorkflowContext wf, string input)
        {
            var watch = Stopwatch.StartNew();
            var seed = await wf.StepAsync("seed", _ => Task.FromResult(Random.Shared.Next()));
            await WrapAsync(wf, () => $"{wf.Id} {DateTime.UtcNow}");
            return new Random(seed).Next() + watch.Elapsed.Days;
        }

        private static Task<string> WrapAsync(WorkflowContext wf, Func<string> work) => wf.StepAsync("work", _ => Task.Run(work));
    }

    private sealed record Invoice(int OrderId = 0);

    private sealed class Billing : Workflow<Invoice, int>
    {
        public override Task<int> RunAsync(WorkflowContext wf, Invoice input) => Task.FromResult(input.OrderId);
    }
}
