namespace Callboard.Tests;

/// <summary>A workflow whose function is a lambda of the test. Its node replays after every operation.</summary>
internal sealed class InlineWorkflow(Func<WorkflowContext, string, Task<string>> function) : Workflow<string, string>
{
    public static readonly TimeSpan Day = TimeSpan.FromDays(1);
    public static readonly WorkflowRef<string, string> Ref = RefOf<InlineWorkflow>();

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan WarningTimeout = TimeSpan.FromSeconds(90);

    /// <summary>Starts a node and its <see cref="Run"/>.</summary>
    public static async Task<TestNode> StartAsync(Func<WorkflowContext, string, Task<string>> function)
    {
        var node = await TestNode.StartAsync(new ActorHost { Log = _ => { } }.Add(() => new InlineWorkflow(function)), alwaysReplay: true);
        await Run(node).StartAsync("");
        return node;
    }

    public static WorkflowRun<string, string> Run(TestNode node) => node.Client.Workflow(Ref, "run");

    public static async Task<string> WarningsAsync(TestNode node) => string.Concat((await Run(node).StatusAsync()).Warnings);

    public static async Task AwaitWarningAsync(TestNode node, string text)
    {
        using var timeout = new CancellationTokenSource(WarningTimeout);
        while (!(await WarningsAsync(node)).Contains(text))
        {
            await Task.Delay(PollInterval, timeout.Token);
        }
    }

    public override Task<string> RunAsync(WorkflowContext wf, string input) => function(wf, input);
}
