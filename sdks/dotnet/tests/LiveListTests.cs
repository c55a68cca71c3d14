namespace Callboard.Tests;

internal sealed record MemoText(string Title = "", string Body = "", string[]? Labels = null);

internal sealed record LabelUsage(int Uses = 0);

[ActorIndex("text", "title words"), ActorIndex("byTitle", "title nocase, _created")]
[ActorQuery("titled", "SELECT _key, body WHERE title = :title ORDER BY _created")]
[ActorQuery("search", "SELECT Label.uses AS uses JOIN Label ON labels[] WHERE SEARCH(title, :text)")]
[ActorLog(MaxEntries = 2)]
internal sealed class Memo : Actor<MemoText>
{
    [Action]
    public void Put(MemoText text)
    {
        State = text;
        Context.AppendLog(text.Title);
    }

    [Action]
    public void Remove() => Context.Delete();

    [Action(ReadOnly = true)]
    public Task<LogPage<string>> Bounds() => Context.ReadLogAsync<string>(new() { Deletions = true });
}

internal sealed class Label : Actor<LabelUsage>
{
    [Action, ProjectionSource("Memo", Key = "labels[]")]
    public void OnMemo(Change<MemoText> change) => State = new(State.Uses + (change.Before is null ? 1 : 0));
}

internal static class LiveListTests
{
    public static async Task AListIsLargerThanAPage(TestNode node)
    {
        var text = new MemoText("Large", new('x', 400_000));
        foreach (var key in "abcdefghi")
        {
            await node.Client.Actor<Memo>($"{key}").CallAsync(memo => memo.Put(text));
        }
        var query = node.Client.Query<Listed>("Memo", "titled", new { title = "LARGE" });
        Equal("abcdefgh", Keys(await query.PageAsync(new() { ListSize = 8 })));
        await using var lists = query.WatchAsync(new() { ListSize = 8 }).GetAsyncEnumerator();
        Equal("abcdefgh", Keys(await Next(lists)));
        await node.Client.Actor<Memo>("c").CallAsync(memo => memo.Remove());
        Equal("abdefghi", Keys(await Next(lists)));
    }

    public static async Task ASearchLooksUpAProjectionThatIsKeyedByAList(TestNode node)
    {
        var text = new MemoText("Café printer", Labels: ["x", "y"]);
        await node.Client.Actor<Memo>("s").CallAsync(memo => memo.Put(text));
        await node.SettleAsync();
        var page = await node.Client.Query<Found>("Memo", "search", new { text = "cafe pri" }).PageAsync();
        Equal("1 1", string.Join(' ', page.Rows.Single().Uses));
    }

    public static async Task AFollowerOfPagesLearnsOfDeletionsAlsoAfterAReconnection(TestNode node)
    {
        using var link = new Link(node, loseResponses: false);
        var memo = node.Client.Actor<Memo>("followed");
        var blank = new MemoText();
        await using var pages = link.Client.Actor<Memo>("followed").FollowLogPagesAsync<string>().GetAsyncEnumerator();
        Equal("[] 1 False", Summary(await Next(pages)));
        foreach (var wanted in (string[])["[1] 1 True", "[2] 1 True"])
        {
            await memo.CallAsync(it => it.Put(blank));
            Equal(wanted, Summary(await Next(pages)));
            link.Break();
        }
        Equal("[1,2] 1 True", Summary(await memo.CallAsync(it => it.Bounds())));
        await memo.CallAsync(it => it.Remove());
        while (pages.Current.Exists == true)
        {
            await Next(pages);
        }
        Equal("[] 3 False", Summary(pages.Current));
        Equal("[] 3 False", Summary(await memo.ReadLogAsync<string>(new() { Deletions = true })));
        Equal(null, (await memo.ReadLogAsync<string>()).Exists);
    }

    private static string Keys(QueryPage<Listed> page) => string.Concat(page.Rows.Select(row => row.Key));

    private static string Summary(LogPage<string> page) =>
        $"[{string.Join(',', page.Entries.Select(entry => entry.Position))}] {page.FirstPosition} {page.Exists}";

    private static async Task<T> Next<T>(IAsyncEnumerator<T> items) => await items.MoveNextAsync() ? items.Current : throw new EndOfStreamException();

    private sealed record Listed(string Key, string Body);

    private sealed record Found(int[] Uses);
}
