using Callboard;

namespace Examples;

public sealed record Count(long Total = 0, long Additions = 0, bool Stopped = false, long Activations = 0);
public sealed record AddRequest(long Amount);
public sealed record AddResponse(long Total, string Language);

/// <summary>A counter. Changes to its state are committed when an action returns, and discarded if it throws.</summary>
public sealed class Incrementor : Actor<Count>
{
    /// <summary>Runs first whenever the actor is activated.</summary>
    [Action]
    public void Init() => State = State with { Activations = State.Activations + 1 };

    [Action]
    public AddResponse Add(AddRequest request)
    {
        if (State.Stopped)
        {
            throw new ActorException("COUNTER_STOPPED", $"Counter {Context.Key} was stopped at {State.Total}.");
        }
        var total = (Int128)State.Total + request.Amount;
        if (total < long.MinValue || total > long.MaxValue)
        {
            throw new ActorException("COUNTER_OVERFLOW", $"{total} does not fit into a counter.", ErrorCode.OutOfRange);
        }
        State = State with { Total = (long)total, Additions = State.Additions + 1 };
        return new(State.Total, "csharp");
    }

    /// <summary>Adds the amount, for callers that do not wait for a reply.</summary>
    [Action]
    public void Cast(AddRequest request) => Add(request);

    [Action(ReadOnly = true)]
    public Count Total() => State;

    /// <summary>Stops the counter permanently.</summary>
    [Action]
    public Count Stop() => State = State with { Stopped = true };
}
