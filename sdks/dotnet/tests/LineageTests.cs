using System.Collections.Immutable;
using static Callboard.Tests.Editing;

namespace Callboard.Tests;

/// <summary>Checks that the unknown fields of one value do not pass to another.</summary>
internal static class LineageTests
{
    private const string Seats = "[{'guest':'a','row':'1','new':1},{'guest':'b','row':'2','new':2}]";
    private const string Orders = "[{'orderId':1,'buyer':'a','new':1},{'orderId':2,'buyer':'b','new':2}]";

    public static Task ASimilarElementIsNotACopy() => Edit<Ticket[]>(
        "[{'title':'a','state':'open','new':1}]", _ => [new("b")], "'state':[{'title':'b','state':'open'}]");

    public static Task ASharedDefaultDoesNotMarkACopy() => Edit<Ticket[]>(
        "[{'title':'a','new':1},{'title':'b','state':'done'}]", it => [it[1], new("c")], "{'title':'c','state':'open'}]");

    public static Task ASharedEmptyListDoesNotMarkACopy() => Edit<Post[]>(
        "[{'title':'a','tags':[],'new':1},{'title':'b','tags':['t']}]", it => [it[1], new("c", [])], "{'title':'c','tags':[]}]");

    public static Task AnElementWithPartsOfTwoElementsInheritsFromNeither() => Edit<Seat[]>(
        Seats, it => [it[0] with { Guest = it[1].Guest }, it[1] with { Guest = it[0].Guest }], "[{'guest':'b','row':'1'},{'guest':'a','row':'2'}]");

    public static async Task AnIdTakesPrecedenceOverASharedString()
    {
        await Edit<Order[]>(Orders, it => [it[1], new(3, it[0].Buyer)], "{'orderId':3,'buyer':'a'}]");
        await Edit<Order[]>(Orders, it => [it[0] with { Buyer = it[1].Buyer }, it[1] with { Buyer = it[0].Buyer }],
            "[{'orderId':1,'buyer':'b','new':1},{'orderId':2,'buyer':'a','new':2}]");
    }

    public static async Task AKeyDoesNotPassItsFieldsToAnotherObject()
    {
        await Edit<Dictionary<int, Order>>("{'1':{'orderId':1,'buyer':'a','new':1}}", _ => new() { [1] = new(2, "b") }, "{'orderId':2,'buyer':'b'}");
        await Edit<Desk>($"{{'current':{{'guest':'c','row':'3','new':3}},'waiting':{Seats}}}",
            it => new(it.Waiting[0] with { Row = "9" }, it.Waiting[1..]), "'current':{'guest':'a','row':'9'},'waiting':[{'guest':'b','row':'2','new':2}]");
    }

    public static async Task EqualStructsDoNotExchangeTheirFields()
    {
        const string Readings = "[{'n':5,'new':1},{'n':7,'new':2},{'n':5,'new':3}]";
        await Edit<Reading[]>(Readings, it => [.. it[1..], new(5)], "[{'n':7,'new':2},{'n':5},{'n':5}]");
        await Edit<Reading[]>(Readings, it => it[1..], "[{'n':7,'new':2},{'n':5}]");
        await Edit<Reading[]>(Readings, it => [.. it, new(5)], "[{'n':5,'new':1},{'n':7,'new':2},{'n':5,'new':3},{'n':5}]");
    }

    public static async Task DroppedFieldsAreLogged()
    {
        List<string> log = [];
        await Run(() => new Editor<Seat[]>(it => [it[1], new("c", "3")]), Seats, "{'guest':'c','row':'3'}]", log: log.Add);
        Equal(0, log.Count);
        await Run(() => new Editor<Reading[]>(it => [it[0] with { N = 2 }]), "[{'n':1,'new':1}]", "[{'n':2}]", log: log.Add);
        Contains("The unknown fields Reading.new were dropped", string.Concat(log));
    }

    private sealed record Ticket(string Title)
    {
        public string State { get; init; } = "open";
    }

    private sealed record Post(string Title, ImmutableList<string> Tags);
    private sealed record Seat(string Guest, string Row);
    private sealed record Desk(Seat Current, Seat[] Waiting);
    private sealed record Order(int OrderId, string Buyer);
    private record struct Reading(int N);
}
