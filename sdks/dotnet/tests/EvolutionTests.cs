using System.Collections.Immutable;
using System.Text.Json.Serialization;
using static Callboard.Tests.Editing;

namespace Callboard.Tests;

/// <summary>Runs turns on states that another version, or another SDK, has stored.</summary>
internal static class EvolutionTests
{
    private const string Lines = "[{'name':'a','new':1},{'name':'b','new':2}]";
    private const string Pairs = "[{'id':1,'count':5,'new':1},{'id':2,'count':6,'new':2}]";
    private const string Early = "'2026-12-18T09:30:00.754421911Z'";
    private const string Late = "'2026-12-18T09:30:00.754421999Z'";

    public static async Task UnknownFieldsFollowCopies()
    {
        await Edit<Line[]>(Lines, it => [it[1] with { Count = 5 }], "[{'name':'b','count':5,'new':2}]");
        await Edit<Pair[]>(Pairs, it => [it[1] with { Count = 9 }], "[{'id':2,'count':9,'new':2}]");
        await Edit<Pair[]>(Pairs, it => [it[1] with { }, it[0] with { }], "[{'id':2,'count':6,'new':2},{'id':1,'count':5,'new':1}]");
        await Edit<ImmutableDictionary<int, Line>>("{'1':{'name':'a','new':1}}", it => it.SetItem(1, it[1] with { Name = "c" }), "'c','count':0,'new':1");
        await Edit<Line[]>(Lines, it => it, "stored fields Line.new", "$check");
    }

    public static async Task AnAddedElementDoesNotInheritTheFieldsOfTheOneThatItDisplaces()
    {
        await Edit<Line[]>(Lines, it => [it[1], new("a")], "[{'name':'b','count':0,'new':2},{'name':'a','count':0}]");
        await Edit<Line[]>(Lines, it => [new("c"), it[0]], "[{'name':'c','count':0},{'name':'a','count':0,'new':1}]");
        await Edit<Line[]>(Lines, it => [new("c", 1)], "'state':[{'name':'c','count':1}]");
        await Edit<Point[]>(Pairs, it => [it[1], new(3, 5)], "[{'id':2,'count':6,'new':2},{'id':3,'count':5}]");
    }

    public static async Task StructsKeepTheirUnknownFields()
    {
        await Edit<Point>("{'id':1,'new':[1.10]}", it => it with { Id = 2 }, "'state':{'id':2,'count':0,'new':[1.10]}");
        await Edit<Point[]>(Pairs, it => [it[1], it[0] with { Count = 5 }], "[{'id':2,'count':6,'new':2},{'id':1,'count':5,'new':1}]");
        await Edit<Point[]>("[{'id':1,'new':1},{'id':1,'new':2}]", it => [new(2, 0), .. it],
            "[{'id':2,'count':0},{'id':1,'count':0,'new':1},{'id':1,'count':0,'new':2}]");
        await Edit<Dictionary<int, Point?>>("{'1':{'id':1,'new':1}}", it => new(it) { [2] = null }, "{'1':{'id':1,'count':0,'new':1},'2':null}");
        await Edit<Point[]>(Pairs, it => it, "stored fields Point.new", "$check");
        await Edit<HashSet<Point>>("[{'id':1,'new':1},{'id':1,'new':2}]", it => it, "Cannot keep the unknown fields Point.new");
    }

    public static async Task ASharedObjectDoesNotLeakUnknownFieldsToOtherActors()
    {
        var shared = new Line("empty");
        await Edit<Line>("{'name':'a','first':1}", _ => shared, "'count':0,'first':1}");
        await Edit<Line>("{'name':'b'}", _ => shared, "'count':0}");
    }

    public static async Task AnUntouchedValueKeepsItsDigits()
    {
        await Edit<Visit>($"{{'at':{Early},'n':1}}", it => it with { N = 2 }, $"{{'at':{Early},'n':2}}");
        await Edit<Visit>($"{{'at':{Early},'n':1}}", it => it with { At = it.At.AddTicks(1) }, "00.754422Z'");
        await Edit<Visit[]>($"[{{'at':{Early},'n':1}},{{'at':{Late},'n':2}}]", it => [it[1], it[0]], $"[{{'at':{Late},'n':2}},{{'at':{Early},'n':1}}]");
        await Edit<DateTime?[]>($"[{Early},null,{Late}]", it => [null, .. it], $"[null,{Early},null,{Late}]");
        await Edit<SortedSet<DateTimeOffset>>($"[{Early},'2020-01-01T00:00:00Z']", it => [it.Max], $"'state':[{Early}]");
        await Edit<Dictionary<DateTimeOffset, int>>($"{{{Early}:1}}", it => it.ToDictionary(e => e.Key, _ => 2), $"{{{Early}:2}}");
        await Edit<Dictionary<string, DateTimeOffset>>($"{{'a':{Early}}}", it => new() { ["b"] = it["a"] }, $"{{'b':{Early}}}");
        await Edit<double[]>("[0.12345678901234567890123]", it => [.. it, 1], "[0.12345678901234567890123,1]");
    }

    public static async Task AStoredActorReceivesAddedFieldsFromTheInitialState()
    {
        var result = await Run(() => new Second(), "{'title':'t','home':{'name':'h'}}",
            "'state':{'title':'t!','limit':2,'counts':{},'home':{'name':'h','zip':7},'tags':[],'trial':null,'isNew':false}");
        Equal(false, result.Contains("timers", StringComparison.Ordinal));
        await Run(() => new Second(), "{'title':'t','limit':0,'counts':{'a':1},'tags':null}", "'limit':0,'counts':{'a':1},'home':{'name':'','zip':7},'tags':null");
    }

    public static async Task AnAddedFieldIsStoredAtOnceOnlyIfItsDefaultVaries()
    {
        await Edit<Identified>("{}", it => it, "'state':{'id':");
        Equal(false, (await Run(() => new Editor<Line>(it => it), "{'name':'a'}", "tags")).Contains("'state'", StringComparison.Ordinal));
    }

    private sealed record Line(string Name, int Count = 0);
    private sealed record Pair(int Id, int Count);
    private record struct Point(int Id, int Count);
    private sealed record Visit(DateTimeOffset At, int N);
    private sealed record Home(string Name, int Zip);

    private sealed record Identified
    {
        public Guid Id { get; init; } = Guid.NewGuid();
    }

    private sealed record Account(
        string Title, int Limit, Dictionary<string, int> Counts, Home Home, List<string>? Tags, int? Trial,
        [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)] int Credit, bool IsNew = false);

    private sealed class Second() : Editor<Account>(it => it with { Title = it.Title + "!" })
    {
        protected override Account InitialState()
        {
            Context.SetTimer<Second>("welcome", TimeSpan.Zero, it => it.Run());
            return new("", 2, [], new("", 7), [], Trial: 14, Credit: 100, IsNew: true);
        }
    }
}
