using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using Callboard;

internal enum Colour { RED, BLUE }
internal sealed record Home(string City);
internal sealed record Line(string Name);
internal sealed record Document(long Count, Home Home, List<Line> Lines, Values? Usual = null, object? Any = null);
internal sealed record Change(string? City, object? Any, long Add = 0, [property: JsonPropertyName("drop_line")] bool DropLine = false);
internal sealed record Damage(string Where, string Value);
internal sealed record Values(
    long Whole, double Real, decimal Price, DateTimeOffset At, DateOnly Day, TimeOnly Clock, TimeSpan Span, Guid Id, byte[] Bytes,
    Colour Colour, HashSet<string> Marks, Dictionary<int, string> Names, Dictionary<DateOnly, int> Days, int? Some, int? None);

[Actor(StateVersion = 2, OutcomesMs = 86_400_000)]
internal sealed class ConformanceTyped : Actor<Document>
{
    private static readonly Values Sample = new(
        9007199254740993, 0.1, 12345678901234567890.125m, new(2026, 12, 18, 9, 30, 0, 123, TimeSpan.Zero), new(2026, 12, 18), new(9, 30),
        TimeSpan.FromMinutes(90), new("0193a0c4-0000-7000-8000-000000000001"), [0, 255, 254, 62], Colour.RED, ["a", "b", "c", "d", "e"],
        new() { [7] = "seven" }, new() { [new(2026, 12, 18)] = 3 }, 7, null);

    [Action]
    public object Edit(Change change)
    {
        State = State with
        {
            Count = State.Count + change.Add,
            Home = State.Home with { City = change.City ?? State.Home.City },
            Lines = change.DropLine ? State.Lines[1..] : State.Lines,
            Any = change.Any ?? State.Any,
        };
        return Look();
    }

    [Action(ReadOnly = true)]
    public object Look() => new { State.Count, State.Any };

    [Action(ReadOnly = true)]
    public int Meddle()
    {
        // A JsonElement is immutable, so the list is replaced.
        object[] list = [.. ((JsonElement)State.Any!).EnumerateArray(), 0];
        State = State with { Any = list };
        return list.Length;
    }

    [Action, Retry(AttemptsMax = 5, PauseMs = 2000, PauseMaxMs = 30_000, Reasons = ["BUSY"])]
    public void Again(Rejection rejection)
    {
        State = State with { Count = State.Count + 1000 };
        var pause = TimeSpan.FromMilliseconds(rejection.PauseMs);
        throw new ActorException(rejection.Reason, "Try again.", ErrorCode.Unavailable) { Retryable = true, RetryAfter = pause };
    }

    [Action]
    public Values? Usual() => (State = State with { Usual = Sample }).Usual;

    [Action(ReadOnly = true)]
    public object Differ(Values values) => new { Argument = Differences(values), State = Differences(State.Usual) };

    [Action]
    public object? Spoil(Damage damage)
    {
        var item = new Dictionary<string, object> { ["price"] = damage.Value == "nan" ? double.NaN : DateTime.UtcNow };
        var value = new Dictionary<string, object> { ["list"] = new object[] { 0, 1, item } };
        State = damage.Where == "state" ? State with { Any = value } : State;
        return damage.Where == "reply" ? value : null;
    }

    [Action(TurnTimeoutMs = 300_000)]
    public async Task<JsonObject> BeatAsync(Pause pause)
    {
        for (var end = Task.Delay(pause.Ms); !end.IsCompleted; await Task.Delay(50))
        {
            await Context.HeartbeatAsync();
        }
        return [];
    }

    [Action]
    public object Leave()
    {
        State = State with { Count = State.Count + 1 };
        Context.Delete();
        return new { State.Count };
    }

    protected override Document InitialState() => new(0, new(""), []);

    protected override JsonNode Migrate(JsonNode state, int fromVersion)
    {
        var name = fromVersion == 0 ? "total" : "sum";
        state["count"] = state[name]?.DeepClone() ?? throw new JsonException($"The state has no {name}.");
        state.AsObject().Remove(name);
        state["home"] ??= new JsonObject { ["city"] = "" };
        state["lines"] ??= new JsonArray();
        return state;
    }

    private static IEnumerable<string> Differences(Values? values) => typeof(Values).GetProperties()
        .Where(property => values is null || !(property.GetValue(values) switch
        {
            byte[] bytes => bytes.SequenceEqual(Sample.Bytes),
            HashSet<string> marks => marks.SetEquals(Sample.Marks),
            Dictionary<int, string> names => names.SequenceEqual(Sample.Names),
            Dictionary<DateOnly, int> days => days.SequenceEqual(Sample.Days),
            var value => Equals(value, property.GetValue(Sample)),
        }))
        .Select(property => property.Name.ToLowerInvariant());
}
