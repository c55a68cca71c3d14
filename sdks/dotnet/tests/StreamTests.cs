namespace Callboard.Tests;

internal static class StreamTests
{
    private static readonly StreamType<string> Replies = new("Reply");
    private static readonly string Large = new('x', 100_000);

    public static async Task WritersThatStayOpenAreFlushedAndKeepTheirOwnParts()
    {
        await using var node = await StartAsync();
        await node.Client.Actor<Poet>("p").CallAsync(poet => poet.ForgetAsync("r"));
        var content = await node.Client.Stream(Replies, "r").CurrentAsync();
        Equal(StreamStatus.Open, content.Status);
        Equal(true, content.Text == string.Concat(Enumerable.Repeat(Large, 15)) + "ab");
    }

    public static async Task ALargeValueFailsAndKeepsTheEarlierValues()
    {
        await using var node = await StartAsync();
        await Throws<CallboardException>("PAYLOAD_TOO_LARGE", () => node.Client.Actor<Poet>("p").CallAsync(poet => poet.OverflowAsync("r")));
        Equal("ab", (await node.Client.Stream(Replies, "r").CurrentAsync()).Text);
    }

    public static async Task WritesKeepATurnAliveUntilAStopCancelsTheWritersToken()
    {
        await using var node = await StartAsync();
        var stream = node.Client.Stream(Replies, "r");
        var writing = node.Client.Actor<Poet>("p").CallAsync(poet => poet.RambleAsync("r"));
        // The writer needs twice the turn's timeout for this many batches.
        await stream.FollowAsync().FirstAsync(page => page.Position > 60);
        await stream.StopAsync();
        Equal(1, await writing);
        Equal(StreamStatus.Stopped, (await stream.ResultAsync()).Status);
    }

    public static void ContentDropsResetPartsAndExpiredStreams()
    {
        var content = new StreamContent<object>();
        StreamEvent<object>[] events =
        [
            new(1, "a") { Values = ["old"] }, new(2, "b") { Values = ["1", 7] }, new(3, "a", Reset: true),
            new(4, "a") { Values = ["3"] }, new(5, "b") { Values = ["2"] },
        ];
        content.Apply(new(events, 5, false, StreamStatus.Open));
        Equal("123", content.Text);
        content.Apply(new([], 5, false, StreamStatus.Expired));
        Equal(0, content.Values.Count());
    }

    public static Task AToolMustBeAnActionOrAWorkflow() => Throws<ArgumentException>("is not a workflow", () => new ActorHost().Add<Misplaced>());

    private static Task<TestNode> StartAsync() => TestNode.StartAsync(new ActorHost().Add<Poet>().AddStream(Replies));

    private sealed class Poet : Actor
    {
        [Action]
        public async Task ForgetAsync(string key)
        {
            await WriteAsync(key, end: false, Enumerable.Repeat(Large, 15));
            await WriteAsync(key, end: false, ["a", "b"]);
        }

        [Action]
        public Task OverflowAsync(string key) => WriteAsync(key, end: true, ["a", "b", Large + Large]);

        [Action(TurnTimeoutMs = 3_000)]
        public async Task<int> RambleAsync(string key)
        {
            await using var writer = await Context.WriteStreamAsync(Replies, key);
            while (!writer.CancellationToken.IsCancellationRequested)
            {
                await writer.WriteAsync(".");
                await Task.Delay(10);
            }
            return Context.Attempt;
        }

        private async Task WriteAsync(string key, bool end, IEnumerable<string> values)
        {
            var writer = await Context.WriteStreamAsync(Replies, key, end);
            foreach (var value in values)
            {
                await writer.WriteAsync(value);
            }
        }
    }

    [Tool("Does nothing.")]
    private sealed class Misplaced : Actor
    {
        [Action]
        public string Key() => Context.Key;
    }
}
