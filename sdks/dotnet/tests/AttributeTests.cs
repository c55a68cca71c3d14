using System.Numerics;
using System.Text.Json.Serialization;
using static System.Text.Json.Serialization.JsonIgnoreCondition;
using static System.Text.Json.Serialization.JsonNumberHandling;
using static Callboard.Tests.Editing;

namespace Callboard.Tests;

internal static class AttributeTests
{
    public static async Task NumberHandlingAppliesToEveryKindOfNumber()
    {
        const string Quoted = "{'id':'7','amount':'1.50','rate':'0.1','big':'9','list':['2.0',null],'map':{'a':'3'},'plain':4}";
        await Reply(new Balance(7, 1.50m, 0.1, 9, [2.0m, null], new() { ["a"] = 3 }, 4), Quoted);
        await Edit<Balance>(Quoted, it => it with { Amount = it.Amount + 1 }, Quoted.Replace("1.50", "2.50"));
        await Edit<Balance>(Quoted.Replace("'2.0'", "'x'"), it => it, "Cannot read state.list");
        await Store(new Reading(1.5m, double.NaN, 0), "{'cost':'1.5','named':'NaN','plain':0}");
        await Store(new Reading(0, 0, double.NaN), "state.plain: Expected a finite");
        await Reply(new Prices { 1.5m }, "'reply':['1.5']");
    }

    public static async Task AnOmittedValueNeverReturnsAsItsDefault()
    {
        await Store(new Sparse { Must = "m" }, "'state':{'limit':10,'note':'n','must':'m'}");
        await Store(new Sparse { Limit = 0, Note = null, Must = null }, "'state':{'limit':0,'note':null,'must':null}");
        await Store(new Positional(1, 0), "'state':{'id':1,'limit':0}");
        await Edit<SparseStruct>("{'id':1}", it => it with { Id = it.Limit + 5 }, "'state':{'id':5}");
    }

    public static Task OneWayPropertiesAreHonored() =>
        Edit<OneWay>("{'legacy':3,'stamp':9}", it => new() { Legacy = 1, Sum = it.Legacy + it.Stamp, Stamp = 2 }, "'state':{'stamp':2,'sum':3}");

    public static async Task AnEnumsOwnConverterIsUsedAndItsNamesStayReadable()
    {
        await Store<Level[]>([Level.High], "'state':[1]");
        await Edit<Level[]>("['High',0]", it => [it[1], it[0]], "'state':[0,1]");
        await Edit<Dictionary<Level, int>>("{'High':1}", it => new() { [Level.High] = it[Level.High] + 1 }, "'state':{'High':2}");
    }

    public static async Task AStructHasItsDeclaredDefaults()
    {
        await Run(() => new Editor<Shelf>(it => it), null, "'state':{'available':10,'day':'Friday','size':3}");
        await Edit<Shelf[]>("[{'size':1},{'available':0}]", it => [it[1], it[0]],
            "[{'available':0,'day':'Friday','size':3},{'available':10,'day':'Friday','size':1}]");
    }

    public static async Task RequiredMembersAreChecked()
    {
        await Edit<Sparse>("{}", it => it, "'must'");
        await Edit<Sparse>("{'must':'a'}", it => new() { Must = it.Must + it.Limit }, "'must':'a10'");
    }

    public static async Task AMessageKeepsTheMembersOfACollectionClassOrIsRejected()
    {
        await Reply(new Page { Total = 5 }, "reply.total would not");
        await Reply<object>(new Page { Total = 5 }, "reply.total would not");
        await Reply<IDictionary<string, int>>(new SortedDictionary<string, int> { ["b"] = 1, ["a"] = 2 }, "'reply':{'a':2,'b':1}");
    }

    [JsonNumberHandling(WriteAsString)]
    private sealed record Balance(
        long Id, decimal Amount, double? Rate, BigInteger Big, List<decimal?> List, Dictionary<string, decimal> Map,
        [property: JsonNumberHandling(Strict)] decimal Plain);

    private sealed record Reading(
        [property: JsonNumberHandling(WriteAsString)] decimal Cost,
        [property: JsonNumberHandling(AllowNamedFloatingPointLiterals)] double Named, double Plain);

    [JsonNumberHandling(WriteAsString)]
    private sealed class Prices : List<decimal>;

    private sealed class Page : List<int>
    {
        public int Total { get; init; }
    }

    private sealed class Sparse
    {
        [JsonIgnore(Condition = WhenWritingDefault)] public int Count { get; init; }
        [JsonIgnore(Condition = WhenWritingDefault)] public int Limit { get; init; } = 10;
        [JsonIgnore(Condition = WhenWritingNull)] public string? Note { get; init; } = "n";
        [JsonIgnore(Condition = WhenWritingNull)] public required string? Must { get; init; }
    }

    private sealed class OneWay
    {
        [JsonIgnore(Condition = WhenWriting)] public int Legacy { get; init; }
        [JsonIgnore(Condition = WhenReading)] public int Stamp { get; init; }
        public int Sum { get; init; }
    }

    private sealed record Positional(int Id, [property: JsonIgnore(Condition = WhenWritingDefault)] int Limit = 10);
    private record struct SparseStruct(int Id, [property: JsonIgnore(Condition = WhenWritingDefault)] int Limit = 10);

    private readonly record struct Shelf(int Available = 10, DayOfWeek? Day = DayOfWeek.Friday)
    {
        public int Size { get; init; } = 3;
    }

    [JsonConverter(typeof(JsonNumberEnumConverter<Level>))]
    private enum Level { Low, High }
}
