using System.Text.Json.Nodes;
using Callboard;

internal sealed record Entry(string Name);
internal sealed record Journal(string Title, int Limit, Dictionary<string, int> Counts, List<Entry> Events, int Reminders = 0);

[Actor(StateVersion = 1)]
internal sealed class ConformanceSecond : Actor<Journal>
{
    [Action]
    public int Record(Entry entry)
    {
        State.Counts[entry.Name] = State.Counts.GetValueOrDefault(entry.Name) + 1;
        State = State with { Events = [.. State.Events.Append(entry).TakeLast(State.Limit)] };
        Context.SetTimer<ConformanceSecond>("reminder", TimeSpan.FromHours(1), journal => journal.Remind());
        return State.Events.Count;
    }

    [Action]
    public object Remind()
    {
        State = State with { Reminders = State.Reminders + 1 };
        return new { State.Title, State.Limit, State.Counts, State.Reminders, Names = State.Events.ConvertAll(it => it.Name) };
    }

    protected override Journal InitialState() => new("", 2, [], []);

    protected override JsonNode Migrate(JsonNode state, int fromVersion)
    {
        state["title"] = state["name"]?.DeepClone();
        state.AsObject().Remove("name");
        return state;
    }
}
