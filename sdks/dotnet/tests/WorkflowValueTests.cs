using System.Collections.Concurrent;
using System.Text.Json.Serialization;
using static Callboard.Tests.Assertions;
using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowValueTests
{
    public static async Task OnlyARenamedFieldOfAResultWarns()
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
            await ReadAsAsync<Removed>(wf, "removed");
            await ReadAsAsync<Dictionary<string, object>>(wf, "map");
            await ReadAsAsync<Renamed>(wf, "renamed");
            return "";
        });
        await Run(node).ResultAsync();
        Contains("The stored result of the step renamed has the field amount", await WarningsAsync(node));
    }

    internal sealed record Quote(int Amount, bool Firm);

    internal sealed record Added(int Amount, bool Firm, int Tax = 0);

    internal sealed record Removed(bool Firm, [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] string? Note = null);

    internal sealed record Renamed(bool Firm, int Cents = 0);
}
