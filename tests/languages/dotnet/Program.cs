using Callboard;

var host = Script.Folder is null
    ? new ActorHost().Add<RelayDotnet>().Add<ValuesDotnet>()
    : new ActorHost().Add<Script>().Add<Writer>().AddStream(Writer.Tokens);
await host.RunAsync();

internal sealed record Totals(long Total = 0, long Told = 0);
internal sealed record Transfer(long Amount, string[] Route);
internal sealed record Notice(long Amount);
internal sealed record Receipt(int Hops);

internal sealed class RelayDotnet : Actor<Totals>
{
    [Action]
    public async Task<Receipt> PassAsync(Transfer transfer)
    {
        State = State with { Total = State.Total + transfer.Amount };
        if (transfer.Route is not [var type, .. var rest])
        {
            return new(1);
        }
        var next = Context.Actor(type, Context.Key);
        next.Tell("note", new Notice(transfer.Amount));
        var receipt = await next.CallAsync<Receipt>("pass", transfer with { Route = rest });
        return new(receipt.Hops + 1);
    }

    [Action]
    public void Note(Notice notice) => State = State with { Told = State.Told + notice.Amount };

    [Action(ReadOnly = true)]
    public Totals Get() => State;
}
