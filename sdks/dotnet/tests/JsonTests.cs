using System.Collections.Immutable;
using System.Numerics;
using System.Text;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using static Callboard.Tests.Editing;

namespace Callboard.Tests;

/// <summary>The JSON in these tests has single quotes, to avoid escapes.</summary>
internal static class JsonTests
{
    public static Task FieldsAndPropertiesWithoutAPublicSetterAreRestored() =>
        Edit<Members>("{'list':[1],'guarded':2,'plain':3,'_kept':4}", it => it.Increment(), "{'list':[1,0],'guarded':3,'twice':6,'plain':4,'_kept':5}");

    public static async Task CommonTypesAreStored()
    {
        await Store<Shape>(new Circle(1), "'state':{'$type':'circle','radius':1}");
        await Store<IReadOnlyList<int>>([1, 2], "'state':[1,2]");
        await Store(ImmutableDictionary<string, ImmutableArray<int>>.Empty.Add("K", [1]), "'state':{'K':[1]}");
        await Store(new SortedSet<int> { 2, 1 }, "'state':[1,2]");
        await Store(new HashSet<DayOfWeek> { DayOfWeek.Monday }, "'state':['Monday']");
        await Store(new Queue<Point?>([new(1), null]), "'state':[{'x':1},null]");
        await Store(new Dictionary<decimal, (int, bool)> { [1.50m] = (1, true) }, "'state':{'1.50':{'item1':1,'item2':true}}");
        await Store(new Box(new JsonObject { ["a"] = 1 }), "'state':{'value':{'a':1}}");
        await Store<JsonNode>(new JsonArray(1, "a"), "'state':[1,'a']");
        await Store<BigInteger?>(BigInteger.Pow(2, 70), "'state':1180591620717411303424");
        await Store<DateTimeOffset?>(new(2026, 1, 2, 3, 4, 5, TimeSpan.FromHours(2)), "'state':'2026-01-02T03:04:05+02:00'");
        await Edit<Shape>("{'radius':1,'new':1,'$type':'circle'}", it => (Circle)it with { Radius = 2 }, "{'$type':'circle','radius':2,'new':1}");
    }

    public static async Task AMemberThatThrowsIsNamed()
    {
        await Store(new Dictionary<string, Tagged[]> { ["a"] = [new([]), new()] }, "Cannot write state.a[1].tags: ");
        await Edit<Tagged>("{}", it => it, "Cannot write state.tags: ");
        await Reply(new Average(0, 0), "Cannot write reply.mean: ");
    }

    public static Task AMemoryNeedsNoDeclaredType() => Reply<object>(new ReadOnlyMemory<float>([0.5f, 2]), "'reply':[0.5,2]");

    public static async Task LossyValuesAreRejectedWithTheirPath()
    {
        await Store(new Members().Hide(), "state._hidden would not");
        await Store<Line[]>([new Gift("a", "note")], "state[0] is a Gift");
        await Store(new Box(DateTime.UnixEpoch), "state.value is a DateTime");
        await Store(new Box(new Line("a")), "state.value is a Line");
        await Store(new Box(float.PositiveInfinity), "state.value is not a finite");
        await Store(new Line("😀"[..1]), "state.name would not");
        await Store<double[]>([0, double.NaN], "state[1]: Expected a finite");
        await Store(new Line(null!), "Cannot write state.Name");
        await Store(new Stack<int>([1, 2]), "is a stack");
        await Store(new HashSet<string>(StringComparer.OrdinalIgnoreCase), "has a comparer");
        await Store<IDictionary<int, int>>(new SortedDictionary<int, int>(), "has a comparer");
        await Store(new StringBuilder("text"), "would not be read back");
        List<object> cycle = [];
        cycle.Add(cycle);
        await Store(cycle, "cycle");
    }

    public static async Task StoredValuesAreNotRoundedOrGuessed()
    {
        await Edit<decimal[]>("[0.12345678901234567890123456789012]", it => it, "Cannot read state[0]");
        await Edit<decimal>("1e-40", it => it, "without rounding");
        await Edit<decimal>("'1.5e2'", it => it + 1, "'state':151");
        await Edit<double>("1e999", it => it, "finite");
        await Edit<TimeSpan>("'P1M'", it => it, "months");
        await Edit<DateTimeOffset>("'2026-12-18T09:30:00'", it => it, "offset");
        await Edit<Line>("{}", it => it, "missing required");
    }

    public static async Task TheTimesOfOtherSdksAreRead()
    {
        foreach (var (text, ms) in new[]
        {
            ("P2W", 1_209_600_000L), ("P1W1DT1H", 694_800_000), ("PT36H", 129_600_000), ("-PT1M0.5S", -60_500), ("PT-1M-0.5S", -60_500),
            ("PT1M-1S", 59_000), ("PT0,250000000S", 250),
        })
        {
            await Edit<TimeSpan[]>($"['{text}']", it => it[0] == TimeSpan.FromMilliseconds(ms) ? [] : it, "'state':[]");
        }
        foreach (var text in new[] { "P", "PT", "PTS", "P1Y", "PT0.000000001S", "P99999999999D", "01:00:00" })
        {
            await Edit<TimeSpan[]>($"['{text}']", it => it, "state[0]: Expected a duration");
        }
        foreach (var text in new[] { "9999-12-31T23:59:59.999999999Z", "9999-12-31t22:59:59.99999999-01:00[Atlantic/Azores]" })
        {
            await Edit<DateTimeOffset[]>($"['{text}']", it => it[0] == DateTimeOffset.MaxValue ? [] : it, "'state':[]");
        }
        await Edit<TimeOnly[]>("['09:30','09:30:00.123456789']", it => it, "Cannot read state[1]");
    }

    public static Task ATurnThatOnlyReordersAMapIsStored() =>
        Edit<OrderedDictionary<string, int>>("{'a':1,'b':2}", it => new(it.Reverse()), "'state':{'b':2,'a':1}");

    [JsonDerivedType(typeof(Circle), "circle")]
    private abstract record Shape;
    private sealed record Circle(int Radius) : Shape;
    private record Line(string Name, int Count = 0);
    private sealed record Gift(string Name, string Note) : Line(Name);
    private sealed record Box(object Value);
    private record struct Point(int X);

    private sealed class Members
    {
        public int Plain;
        [JsonInclude] private int _kept;
        [JsonIgnore] private int _cache;
        private int _hidden;

        public List<int> List { get; } = [9];
        public int Guarded { get; private set; }
        public int Twice => 2 * Guarded;

        public Members Increment()
        {
            List.Add(_cache++);
            (Guarded, Plain, _kept) = (Guarded + 1, Plain + 1, _kept + 1);
            return this;
        }

        public Members Hide()
        {
            _hidden++;
            return this;
        }
    }

    private sealed record Tagged(ImmutableArray<string> Tags = default);

    private sealed record Average(int Sum, int Count)
    {
        public int Mean => Sum / Count;
    }
}
