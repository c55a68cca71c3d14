using System.Text.Json.Serialization;

namespace Callboard.Tests;

internal sealed record Offer(string? Seller = null, long Price = 0, decimal? Fee = null, DateTimeOffset? EndsAt = null);

[JsonDerivedType(typeof(BidPlaced), "bid")]
internal abstract record LotEvent;

internal sealed record BidPlaced(long Price) : LotEvent;

[ActorIndex("byPrice", "seller, price"), ActorIndex("byFee", "fee decimal"), ActorIndex("byEnd", "endsAt timestamp")]
[ActorQuery("below", "SELECT * WHERE seller = :seller AND price < :max ORDER BY price")]
[ActorQuery("feeBelow", "SELECT * WHERE fee < :max"), ActorQuery("endsBefore", "SELECT * WHERE endsAt < :max")]
[ActorLog(MaxEntries = 3)]
internal sealed class Lot : Actor<Offer>
{
    [Action]
    public void Put(Offer offer) => State = offer;

    [Action(ReadOnly = true)]
    public Task<QueryPage<ActorRow<Offer>>> Cheaper() =>
        Context.QueryAsync<ActorRow<Offer>>("Lot", "below", new { State.Seller, Max = State.Price }, new() { PageSize = 2 });

    [Action]
    public async Task<LotEvent?> Bid(long price)
    {
        Context.AppendLog(new BidPlaced(price));
        var newest = await Context.ReadLogAsync<LotEvent>(new() { NewestFirst = true, Limit = 1 });
        return price > 0 ? newest.Entries.SingleOrDefault()?.Value : throw new ActorException("TOO_LOW", "Bid more.");
    }

    [Action]
    public async Task Pay()
    {
        if (!Context.Metadata.ContainsKey("again"))
        {
            await Context.Actor<Lot>("bank").CallAsync(lot => lot.Bid(5));
            throw new ActorException("BUSY", "Try later.") { Retryable = true, RetryAfter = TimeSpan.FromSeconds(50) };
        }
        await Task.WhenAll(Context.ReadLogAsync<LotEvent>(), Context.QueryAsync<Offer>("Lot", "feeBelow", new { max = 0 }));
        await Context.Actor<Lot>("bank").CallAsync(lot => lot.Bid(5));
    }

    [Action(ReadOnly = true)]
    public void Peek() => Context.AppendLog(null);
}

internal sealed class Seller : Actor<decimal>
{
    [Action, ProjectionSource("Lot", Key = "seller", Fields = ["price"])]
    public void OnLot(Change<Offer> change) => State += (change.After?.Price ?? 0) - (change.Before?.Price ?? 0);

    [Action(ReadOnly = true)]
    public decimal Total() => State;
}

internal static class QueryTests
{
    public static async Task ClientsAndTurnsPageThroughADeclaredQuery(TestNode node)
    {
        await Put(node, "o'neil", 4, 3, 2, 1);
        var query = Below(node.Client, "o'neil", 4);
        var first = await query.PageAsync(new() { PageSize = 2 });
        var last = await query.PageAsync(new() { Cursor = first.NextCursor });
        Equal(("1 2", "3", true), (Prices(first.Rows), Prices(last.Rows), last.NextCursor is null));
        Equal("1 2 3", Prices(await query.RowsAsync(new() { PageSize = 1 }).ToListAsync()));
        Equal("1 2", Prices((await node.Client.Actor<Lot>("o'neil0").CallAsync(lot => lot.Cheaper())).Rows));
        await Throws<CallboardException>("INVALID_CURSOR", () => query.PageAsync(new() { Cursor = "x" }));
        await Throws<ArgumentException>("must be an object", () => node.Client.Query<Offer>("Lot", "below", 4));
    }

    public static async Task ParametersKeepTheirExactValues(TestNode node)
    {
        var time = new DateTimeOffset(2030, 1, 1, 12, 0, 0, TimeSpan.FromHours(2));
        var low = new Offer("exact", long.MaxValue - 1, 9.00000000000000000001m, time);
        var high = new Offer("exact", long.MaxValue, 9.00000000000000000002m, time.ToUniversalTime().AddTicks(1));
        await node.Client.Actor<Lot>("low").CallAsync(lot => lot.Put(low));
        await node.Client.Actor<Lot>("high").CallAsync(lot => lot.Put(high));
        (string, object)[] queries =
            [("below", new { high.Seller, max = high.Price }), ("feeBelow", new { max = high.Fee }), ("endsBefore", new { max = high.EndsAt })];
        foreach (var (name, parameters) in queries)
        {
            Equal(low, (await node.Client.Query<ActorRow<Offer>>("Lot", name, parameters).RowsAsync().SingleAsync()).State);
        }
    }

    public static async Task AnAdHocQueryScansOnlyIfItIsAllowedTo(TestNode node)
    {
        await Put(node, "adhoc", -7, -8);
        var query = node.Client.Sql<Offer>("SELECT SUM(price) AS price FROM Lot WHERE price < :max", new { max = 0 });
        await Throws<CallboardException>("INDEX_REQUIRED", () => query.PageAsync());
        var page = await query.PageAsync(new() { AllowScan = true });
        Equal((-15L, "price"), (page.Rows.Single().Price, page.Columns!.Single()));
        Equal("2", (await Throws<CallboardException>("INVALID_QUERY", () => node.Client.Sql<Offer>("SELECT *\n?").PageAsync())).Metadata["line"]);
    }

    public static async Task ALiveQueryYieldsWholePagesAndReconnects(TestNode node)
    {
        using var link = new Link(node, loseResponses: false);
        await Put(node, "live", 10, 20, 30, 40);
        await using var pages = Below(link.Client, "live", 99).WatchAsync().GetAsyncEnumerator();
        Equal("10 20 30 40", Prices((await Next(pages)).Rows));
        await Put(node, "live", 35);
        Equal("20 30 35 40", Prices((await Next(pages)).Rows));
        link.Break();
        await Put(node, "live", 100);
        Equal("20 30 40", Prices((await Next(pages)).Rows));
        var pending = Next(pages);
        link.Client.Dispose();
        await Throws<OperationCanceledException>("", () => pending);
        await Throws<CallboardException>("InvalidArgument", () => node.Client.Query<Offer>("Lot", "below").WatchAsync().FirstAsync().AsTask());
    }

    public static async Task TurnsAndClientsReadTheCommittedEntriesOfALog(TestNode node)
    {
        var lot = node.Client.Actor<Lot>("a/:log");
        foreach (var price in Enumerable.Range(1, 4))
        {
            Equal(price > 1 ? new BidPlaced(price - 1) : null, await lot.CallAsync(it => it.Bid(price)));
            await Throws<ActorException>("TOO_LOW", () => lot.CallAsync(it => it.Bid(0)));
        }
        await Throws<ActorException>("read-only", () => lot.CallAsync(it => it.Peek()));
        var oldest = await lot.ReadLogAsync<LotEvent>(new() { Limit = 1 });
        Equal((2L, true), (oldest.Entries.Single().Position, oldest.More));
        Equal(new BidPlaced(3), (await lot.ReadLogAsync<LotEvent>(new() { Before = 4, NewestFirst = true })).Entries[0].Value);
    }

    public static async Task ARetryThatReadsMorePagesAppliesItsNestedCallOnce(TestNode node)
    {
        var (payer, options) = (node.Client.Actor<Lot>("payer"), new CallOptions { IdempotencyKey = "p" });
        await Throws<ActorException>("BUSY", () => payer.CallAsync(lot => lot.Pay(), options));
        await payer.CallAsync(lot => lot.Pay(), options with { Metadata = new Dictionary<string, string> { ["again"] = "yes" } });
        Equal(1, (await node.Client.Actor<Lot>("bank").ReadLogAsync<LotEvent>()).Entries.Count);
    }

    public static async Task AFollowedLogResumesWithoutAGapOrARepetition(TestNode node)
    {
        using var link = new Link(node, loseResponses: false);
        var lot = node.Client.Actor<Lot>("followed");
        await lot.CallAsync(it => it.Bid(1));
        await using var entries = link.Client.Actor<Lot>("followed").FollowLogAsync<LotEvent>(after: 1).GetAsyncEnumerator();
        foreach (var price in Enumerable.Range(2, 3))
        {
            await lot.CallAsync(it => it.Bid(price));
            Equal(new BidPlaced(price), (await Next(entries)).Value);
            link.Break();
        }
    }

    public static async Task AProjectionFollowsChangesAndMoves(TestNode node)
    {
        await Put(node, "ann", 1, 2);
        await Put(node, "ann", 4);
        await node.Client.Actor<Lot>("ann1").CallAsync(lot => lot.Put(new("bob", 8, null, null)));
        await node.SettleAsync();
        Equal(4, await node.Client.Actor<Seller>("ann").CallAsync(seller => seller.Total()));
        Equal(8, await node.Client.Actor<Seller>("bob").CallAsync(seller => seller.Total()));
    }

    public static Task AnInvalidQueryIsNamedAtStartup() =>
        Throws<InvalidOperationException>("cheap", () => TestNode.StartAsync(new ActorHost().Add<Broken>()));

    private static ClientQuery<ActorRow<Offer>> Below(CallboardClient client, string seller, long max) =>
        client.Query<ActorRow<Offer>>("Lot", "below", new { seller, max });

    private static string Prices(IEnumerable<ActorRow<Offer>> rows) => string.Join(' ', rows.Select(row => row.State!.Price));

    private static async Task<T> Next<T>(IAsyncEnumerator<T> items) => await items.MoveNextAsync() ? items.Current : throw new EndOfStreamException();

    private static Task Put(TestNode node, string seller, params long[] prices) =>
        Task.WhenAll(prices.Select((price, index) => node.Client.Actor<Lot>(seller + index).CallAsync(lot => lot.Put(new(seller, price, null, null)))));

    [ActorQuery("cheap", "SELECT * WHERE price <")]
    private sealed class Broken : Actor<Offer>
    {
        [Action]
        public Offer Get() => State;
    }
}
