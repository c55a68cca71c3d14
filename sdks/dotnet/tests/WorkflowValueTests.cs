using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Text.Json.Serialization;
using static Callboard.Tests.Assertions;
using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowValueTests
{
    public static async Task OnlyAnUnreadFieldOfAResultWarns()
    {
        ConcurrentDictionary<string, bool> stored = new();
        // The step has the type Quote until it has run, as in the code before a deploy.
        Task ReadAsAsync<T>(WorkflowContext wf, string name) => stored.ContainsKey(name)
            ? wf.StepAsync(name, _ => Task.FromResult<List<T>>([]))
            : wf.StepAsync(name, _ => Task.FromResult<List<Quote>>([new(4200, stored[name] = true)]));
        await using var node = await StartAsync(async (wf, _) =>
        {
            await ReadAsAsync<Quote>(wf, "same");
            await ReadAsAsync<Added>(wf, "added");
            await ReadAsAsync<Dictionary<string, object>>(wf, "map");
            await ReadAsAsync<Removed>(wf, "removed");
            return "";
        });
        await Run(node).ResultAsync();
        Contains("The stored result of the operation removed has the field amount", await WarningsAsync(node));
    }

    public static async Task ARenamedFieldOfACheckpointWarnsEvenIfTheEncoderCanOmitIt()
    {
        await using var node = await StartAsync((wf, _) => wf.StepAsync("copy", attempt =>
        {
            attempt.Heartbeat(new Quote(4200, true));
            return attempt.Checkpoint<Omitting>() is null ? throw new IOException() : Task.FromResult("");
        }));
        await Run(node).ResultAsync();
        Contains("The checkpoint of the step copy has the field amount", await WarningsAsync(node));
    }

    public static async Task AReplayThatCapturesAnotherValueWarns()
    {
        static Task PayAsync(WorkflowContext wf, string name, params Quote[] quotes) => wf.StepAsync(name, _ => (Task)Task.FromResult(quotes));
        var executions = 0;
        await using var node = await StartAsync(async (wf, _) =>
        {
            await PayAsync(wf, "same", new Quote(4200, true));
            await PayAsync(wf, "other", new Quote(executions++, true));
            return "";
        });
        await Run(node).ResultAsync();
        Contains("the step \"other\" has captured other values", await WarningsAsync(node));
    }

    public static async Task AStepThatChangesAVariableWarns()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            List<string> files = [];
            await wf.StepAsync("download", _ => Task.Run(() => files.Add("f1")));
            return "";
        });
        await Run(node).ResultAsync();
        Contains("The variable files has changed during the step download", await WarningsAsync(node));
    }

    public static async Task AStepThatChangesDataWarnsHoweverItReachesIt()
    {
        static Task Wrap(WorkflowContext wf, Action work) => wf.StepAsync("work", _ => Task.Run(work));
        static Task ChangeAsync(WorkflowContext wf, string variable)
        {
            var (total, amounts, prices, basket) = (0, new int[1], new Dictionary<string, int> { ["tea"] = 1 }, new Basket());
            return variable switch
            {
                "total" => Wrap(wf, () => total += 5),
                "amounts" => Wrap(wf, () => amounts[0] = 7),
                "prices" => Wrap(wf, () => prices["tea"] = 2),
                _ => Throws<ActorException>("", () => wf.StepAsync("work", async _ =>
                {
                    await Task.Yield();
                    basket.Status = "paid";
                    throw new ActorException("DECLINED", "");
                })),
            };
        }
        foreach (var variable in new[] { "total", "amounts", "prices", "basket" })
        {
            await using var node = await StartAsync(async (wf, _) =>
            {
                await ChangeAsync(wf, variable);
                return "";
            });
            await Run(node).ResultAsync();
            Contains($"The variable {variable} has changed during the step work", await WarningsAsync(node));
        }
    }

    public static async Task AStepThatChangesAFieldWarnsUnlessItWasInjected()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add(() => new Charger([])));
        var run = node.Client.Workflow(new WorkflowRef<string, string>(nameof(Charger)), "run");
        await run.RunAsync("");
        Contains("The variable _isCharged has changed during the step charge", string.Concat((await run.StatusAsync()).Warnings));
    }

    public static async Task AVariableThatChangesBeforeTheAttemptWarnsOnlyIfTheStepUsesIt()
    {
        await using var node = await StartAsync(async (wf, _) =>
        {
            var (item, other) = ("a", 0);
            var next = () => other++;
            var first = wf.StepAsync("first", _ => Task.FromResult(item));
            next();
            await first;
            var second = wf.StepAsync("second", _ => Task.FromResult(item));
            item = "b";
            return await second;
        });
        await Run(node).ResultAsync();
        Contains("The step second reads the variable item", await WarningsAsync(node));
    }

    private sealed class Basket
    {
        public string Status { get; set; } = "new";
    }

    private sealed class Charger(List<string> effects) : Workflow<string, string>
    {
        private bool _isCharged;

        public override async Task<string> RunAsync(WorkflowContext wf, string input)
        {
            await wf.StepAsync("log", _ => Task.Run(() => effects.Add("logged")));
            await wf.StepAsync("charge", _ => ChargeAsync());
            return $"{_isCharged}";
        }

        private async Task ChargeAsync()
        {
            await Task.Yield();
            _isCharged = true;
        }
    }

    public static async Task ARenamedFieldOfAChildsResultWarns()
    {
        var child = new WorkflowRef<string, Renamed>(nameof(Quoter));
        await using var node = await TestNode.StartAsync(
            new ActorHost().Add<Quoter>().Add(() => new InlineWorkflow(async (wf, _) => $"{await wf.ChildAsync("quote", child, "")}")));
        await Run(node).RunAsync("");
        Contains("The stored result of the operation quote has the field amount", await WarningsAsync(node));
    }

    public static async Task OnlyARemovedFieldOfAChildsResultWarns()
    {
        static async Task<string> WarningsOfAsync<TOld, TNew>()
        {
            var isDeployed = false;
            await using var node = await TestNode.StartAsync(new ActorHost().Add<Quoter>().Add(() => new InlineWorkflow(async (wf, _) =>
            {
                await (isDeployed
                    ? (Task)wf.ChildAsync("quote", new WorkflowRef<string, TNew>(nameof(Quoter)), "")
                    : wf.ChildAsync("quote", new WorkflowRef<string, TOld>(nameof(Quoter)), ""));
                await wf.SleepAsync("deploy", Day);
                return "";
            })), alwaysReplay: true);
            await Run(node).StartAsync("");
            await node.SettleAsync();
            isDeployed = true;
            await node.AdvanceAsync(Day);
            await Run(node).ResultAsync();
            return await WarningsAsync(node);
        }
        Contains("The result of a call or a child has the field amount", await WarningsOfAsync<Quote, Removed>());
        Equal("", await WarningsOfAsync<Removed, Removed>());
    }

    public static async Task AnIgnoredFieldOfAnInputOrASignalWarnsOnlyAfterADeploy()
    {
        static async Task<string> WarningsOfAsync<TOld, TNew>() where TOld : class, new() where TNew : class, new()
        {
            var isDeployed = false;
            await using var node = await TestNode.StartAsync(new ActorHost().Add(() => new Reader(wf => isDeployed
                ? wf.SignalAsync<TNew>("quote")
                : wf.SignalAsync<TOld>("quote"))), alwaysReplay: true);
            var run = node.Client.Workflow(new WorkflowRef<Quote, string>(nameof(Reader)), "run");
            await run.SignalWithStartAsync("quote", new Quote(4200, true), new(4200, true));
            await node.SettleAsync();
            isDeployed = true;
            await node.AdvanceAsync(Day);
            await run.ResultAsync();
            return string.Concat((await run.StatusAsync()).Warnings);
        }
        Equal("", await WarningsOfAsync<Cents, Cents>());
        Contains("FIELD_NOT_RESTORED, Message = The signal quote has the field amount", await WarningsOfAsync<Amounts, Cents>());
    }

    public static async Task OnlyARemovedFieldOfASignalWarns()
    {
        static async Task<string> WarningsOfAsync<TOld, TNew>()
        {
            var isDeployed = false;
            await using var node = await StartAsync(async (wf, _) =>
            {
                await (isDeployed ? (Task)wf.SignalAsync<TNew>("quote") : wf.SignalAsync<TOld>("quote"));
                await wf.SleepAsync("deploy", Day);
                return "";
            });
            var sent = Enumerable.Range(0, 40).ToDictionary(it => $"extra{it}", object (it) => it);
            (sent["amount"], sent["firm"]) = (4200, true);
            await Run(node).SignalAsync("quote", sent);
            await node.SettleAsync();
            isDeployed = true;
            await node.AdvanceAsync(Day);
            await Run(node).ResultAsync();
            return await WarningsAsync(node);
        }
        Contains("The signal quote has the field amount", await WarningsOfAsync<Quote, Removed>());
        Equal("", await WarningsOfAsync<Removed, Removed>());
        Equal("", await WarningsOfAsync<Removed, Added>());
    }

    public static async Task ACaughtErrorOfAStoredResultBlocksTheRun()
    {
        var (isChanged, hasFallenBack) = (false, false);
        ConcurrentQueue<string> log = [];
        await using var node = await TestNode.StartAsync(new ActorHost { Log = log.Enqueue }.Add(() => new InlineWorkflow(async (wf, _) =>
        {
            // This warning has the same reason, and must not suppress the blocking notice.
            await Throws<JsonException>("", () => wf.SignalAsync<int>("note"));
            try
            {
                await (isChanged ? wf.StepAsync("charge", _ => Task.FromResult(0)) : (Task)wf.StepAsync("charge", _ => Task.FromResult("secret")));
            }
            catch (JsonException)
            {
                await wf.StepAsync("fallback", _ => Task.FromResult(hasFallenBack = true));
            }
            await wf.SleepAsync("deploy", Day);
            return "";
        })), alwaysReplay: true);
        await Run(node).SignalWithStartAsync("note", "text", "");
        await node.SettleAsync();
        Contains("The signal note does not fit its type", await WarningsAsync(node));

        isChanged = true;
        await node.AdvanceAsync(Day);
        var blocked = await Throws<CallboardException>("RUN_BLOCKED", () => Run(node).ResultAsync());
        Contains("The stored result of the step charge does not fit its type", blocked.Message);
        Equal(false, blocked.Message.Contains("secret"));
        Contains("Cannot read result", string.Concat(log));

        isChanged = false;
        await node.AdvanceAsync(TimeSpan.FromMinutes(10));
        await Run(node).ResultAsync();
        Equal(false, hasFallenBack);
    }

    public static async Task AResultThatLosesAComparerOrATypeWarns()
    {
        static async Task<string> WarningsOfAsync<T>(T result)
        {
            await using var node = await StartAsync(async (wf, _) => $"{await wf.StepAsync("read", _ => Task.FromResult(result))}");
            await Run(node).ResultAsync();
            return await WarningsAsync(node);
        }
        Equal("", await WarningsOfAsync(new Dictionary<string, SortedSet<int>> { ["a"] = [1] }));
        Contains("a HashSet that has a comparer", await WarningsOfAsync(new HashSet<string>(StringComparer.OrdinalIgnoreCase)));
        Contains("another order in each process", await WarningsOfAsync(ImmutableHashSet.Create("ann", "bob")));
        Equal("", await WarningsOfAsync(ImmutableHashSet.Create(1, 2)));
        Contains("a Boolean that is declared as object", await WarningsOfAsync(new Dictionary<string, object> { ["ok"] = true }));
    }

    public static async Task AChildOrARestartThatLosesAComparerWarns()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add<Tags>());
        async Task<string> WarningsOfAsync(string path)
        {
            var run = node.Client.Workflow(Tags.Ref, path);
            await run.StartAsync([path]);
            await run.ResultAsync();
            return string.Concat((await run.StatusAsync()).Warnings);
        }
        Contains("The input of the child Tags contains a HashSet", await WarningsOfAsync("input"));
        Contains("The input of the restart contains a HashSet", await WarningsOfAsync("restart"));
        Contains("The result of the child Tags contains a HashSet", await WarningsOfAsync("result"));
        Equal("", await WarningsOfAsync("return"));
    }

    internal sealed class Tags : Workflow<HashSet<string>, HashSet<string>>
    {
        public static readonly WorkflowRef<HashSet<string>, HashSet<string>> Ref = RefOf<Tags>();

        private static HashSet<string> Caseless => new(StringComparer.OrdinalIgnoreCase);

        public override async Task<HashSet<string>> RunAsync(WorkflowContext wf, HashSet<string> input) => input.FirstOrDefault() switch
        {
            "input" => await wf.ChildAsync("child", Ref, Caseless),
            "restart" => await wf.RestartAsync(Ref, Caseless),
            "result" => await wf.ChildAsync("child", Ref, ["return"]),
            "return" => Caseless,
            _ => input,
        };
    }

    public static async Task AGeneratedDefaultOfAnInputOrASignalWarns()
    {
        await using var node = await TestNode.StartAsync(new ActorHost().Add<Desk>());
        async Task<string> WarningsOfAsync(string id, object input, object signal)
        {
            var run = node.Client.Workflow(new WorkflowRef<object, string>(nameof(Desk)), id);
            await run.StartAsync(input);
            await run.SignalAsync("odd", new Dictionary<string, string>());
            await run.SignalAsync("next", signal);
            await run.ResultAsync();
            return string.Concat((await run.StatusAsync()).Warnings);
        }
        Dictionary<string, string> complete = new() { ["id"] = $"{Guid.NewGuid()}" }, empty = [];
        Equal("", await WarningsOfAsync("complete", complete, complete));
        Contains("The input lacks the field id", await WarningsOfAsync("input", empty, complete));
        Contains("The signal next lacks the field id", await WarningsOfAsync("signal", complete, empty));
    }

    internal sealed class Desk : Workflow<Ticket, string>
    {
        public override async Task<string> RunAsync(WorkflowContext wf, Ticket input)
        {
            await wf.SignalAsync<Unwritable>("odd");
            return $"{(await wf.SignalAsync<Ticket>("next")).Id}";
        }
    }

    /// <summary>Its input always has an ignored field.</summary>
    internal sealed class Reader(Func<WorkflowContext, Task> receive) : Workflow<Renamed, string>
    {
        public override async Task<string> RunAsync(WorkflowContext wf, Renamed input)
        {
            await receive(wf);
            await wf.SleepAsync("deploy", Day);
            return "";
        }
    }

    internal sealed class Amounts
    {
        public int Amount { get; init; }
    }

    internal sealed class Cents
    {
        public int Total { get; init; }
    }

    internal sealed class Quoter : Workflow<string, Quote>
    {
        public override Task<Quote> RunAsync(WorkflowContext wf, string input) => Task.FromResult(new Quote(4200, true));
    }

    internal sealed class Ticket
    {
        public long Age => DateTime.UtcNow.Ticks - Opened;

        public long Opened { get; init; }

        public Guid Id { get; init; } = Guid.NewGuid();
    }

    internal sealed record Unwritable(int Count = 0)
    {
        public int Share => 1 / Count;
    }

    internal sealed record Quote(int Amount, bool Firm);

    internal sealed record Added(int Amount, bool Firm, int Tax = 0);

    internal sealed record Removed(bool Firm);

    internal sealed record Omitting(bool Firm, [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? Note = null);

    internal sealed record Renamed(bool Firm, int Cents = 0);
}
