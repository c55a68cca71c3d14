using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using Callboard;

await new ActorHost().Add<Conformance>().Add<ConformancePool>().Add<ConformanceTyped>().Add<ConformanceSecond>().RunAsync();

internal sealed record Sum(long Total = 0);
internal sealed record Addition(long Amount);
internal sealed record Pause(int Ms);
internal sealed record Job(long N);
internal sealed record Label(string Name, string Value);
internal sealed record Rejection(string Reason, string Message = "", [property: JsonPropertyName("pause_ms")] long PauseMs = 0);
internal sealed record Publication(string Channel, JsonNode? Message, Dictionary<string, string>? Metadata);
internal sealed record Target(
    string Type, string Key, string Action, JsonNode? Argument, Dictionary<string, string>? Metadata,
    [property: JsonPropertyName("delay_ms")] long? DelayMs, [property: JsonPropertyName("at_ms")] long? AtMs, int Count = 0);
internal sealed record Steps(
    Target[]? Tell, Publication[]? Broadcast, Target? Pipe, Target? Forward, bool Checkpoint = false, bool Deactivate = false, bool Fail = false);

[Actor(Kind = ActorKind.Pooled, PoolMin = 1, PoolMax = 4)]
internal sealed class ConformancePool : Actor
{
    [Action]
    public Job Work(Job job) => new(2 * job.N);
}

[Actor(HistoryRevisions = 10, HistoryAgeMs = 3_600_000)]
internal sealed class Conformance : Actor<Sum>
{
    [Action]
    public Sum Add(Addition addition) => State = new(State.Total + addition.Amount);

    [Action]
    public void Fail(Rejection rejection)
    {
        Add(new(1000));
        throw new ActorException(rejection.Reason, rejection.Message);
    }

    [Action]
    public void Crash()
    {
        Add(new(1000));
        throw new InvalidOperationException("boom");
    }

    [Action(ReadOnly = true)]
    public Sum Read() => State;

    [Action(Name = "mutate_read", ReadOnly = true)]
    public Sum MutateRead() => Add(new(1000));

    [Action]
    public Task WaitAsync(CancellationToken cancellationToken) => Task.Delay(Timeout.Infinite, cancellationToken);

    [Action]
    public JsonObject Block(Pause pause)
    {
        Thread.Sleep(pause.Ms);
        return [];
    }

    [Action]
    public async Task<object> CallAsync(Target target) => new { Reply = await Ref(target).CallAsync<JsonElement>(target.Action, target.Argument) };

    [Action]
    public async Task<object> CallsAsync(Target target)
    {
        List<JsonElement> replies = [];
        for (var amount = 0; amount < target.Count; amount++)
        {
            replies.Add(await Ref(target).CallAsync<JsonElement>(target.Action, new { amount }));
        }
        return new { replies };
    }

    [Action(Name = "context")]
    public object Describe() => new
    {
        request_id = Context.RequestId,
        created_at_ms = Context.CreatedAt.ToUnixTimeMilliseconds(),
        Context.Attempt,
        Context.Key,
        Context.Caller,
        Context.Metadata,
        Context.Epoch,
        Context.Revision,
    };

    [Action]
    public JsonObject Tag(Label label)
    {
        Context.Tags[label.Name] = label.Value;
        if (label.Value == "")
        {
            Context.Tags.Remove(label.Name);
        }
        return [];
    }

    [Action(ReadOnly = true)]
    public IDictionary<string, string> Tags() => Context.Tags;

    [Action]
    public void None() { }

    [Action]
    public Sum Workflow(Steps steps)
    {
        Add(new(1));
        Array.ForEach(steps.Tell ?? [], tell => Ref(tell).Tell(tell.Action, tell.Argument, new()
        {
            Delay = tell.DelayMs is { } delay ? TimeSpan.FromMilliseconds(delay) : null,
            At = tell.AtMs is { } at ? DateTimeOffset.FromUnixTimeMilliseconds(at) : null,
            Metadata = tell.Metadata,
        }));
        Array.ForEach(steps.Broadcast ?? [], it => Context.Broadcast(it.Channel, it.Message, it.Metadata));
        if (steps.Checkpoint)
        {
            Context.Checkpoint();
        }
        if (steps.Deactivate)
        {
            Context.Deactivate();
        }
        return steps switch
        {
            { Fail: true } => throw new ActorException("ON_PURPOSE", "The caller requested a failure."),
            { Pipe: { } pipe } => Ref(pipe).Pipe<Sum>(pipe.Action, pipe.Argument),
            { Forward: { } forward } => Ref(forward).Forward<Sum>(forward.Action),
            _ => State,
        };
    }

    [Action(Name = "tell_read", ReadOnly = true)]
    public Sum TellRead()
    {
        try
        {
            Context.Actor("Other", "o").Tell("add", new Addition(1));
        }
        catch (InvalidOperationException)
        {
            // The scenario checks that the tell is not sent.
        }
        return State;
    }

    [Action, Interval(5000)]
    public object Tick()
    {
        Add(new(1));
        return new { Timer = Context.Metadata.GetValueOrDefault("callboard-timer") };
    }

    [Action, Subscribe("news", EveryActor = true)]
    public object News(JsonElement message)
    {
        Add(new(1));
        return new { Channel = Context.Metadata.GetValueOrDefault("callboard-channel"), message };
    }

    [Action, Subscribe("alerts")]
    public object Receive(JsonElement message) => News(message);

    private TurnRef<Actor> Ref(Target target) => Context.Actor(target.Type, target.Key);
}
