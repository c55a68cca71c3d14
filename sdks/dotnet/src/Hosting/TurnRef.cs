using System.Linq.Expressions;

namespace Callboard;

/// <summary>The options of a one-way call from an actor.</summary>
public sealed record TellOptions
{
    /// <summary>Delays the call by at most 100 years. It cannot be combined with <see cref="At"/>.</summary>
    public TimeSpan? Delay { get; init; }

    /// <summary>The earliest time of the call.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>The call's metadata.</summary>
    public Metadata? Metadata { get; init; }

    internal long DelayMs => Delay is null || At is null ? Times.DelayMs(Delay) : throw new ArgumentException("Set Delay or At, not both.");

    internal long DueAtMs => Times.DueAtMs(At);
}

/// <summary>A reference that a turn uses for nested calls and side effects.</summary>
public sealed class TurnRef<T> : ActorRef<T>
{
    private readonly TurnContext _context;

    internal TurnRef(TurnContext context, ActorId id) : base(id) => _context = context;

    /// <summary>Makes a one-way call after the turn has committed.</summary>
    public void Tell(Expression<Action<T>> call, TellOptions? options = null) => Tell(Invocation.Of(call), options ?? new());

    /// <summary>Makes a one-way call of an asynchronous action, or of one with a reply, after the turn has committed.</summary>
    public void Tell<TReply>(Expression<Func<T, TReply>> call, TellOptions? options = null) => Tell(Invocation.Of(call), options ?? new());

    /// <summary>Makes a one-way call by name after the turn has committed.</summary>
    public void Tell(string action, object? argument = null, TellOptions? options = null) => Tell(Invocation.Of(action, argument), options ?? new());

    /// <summary>Lets an action reply to the caller after this turn has committed. Returns a placeholder for the action to return.</summary>
    public TReply Pipe<TReply>(Expression<Func<T, TReply>> call) => Continue<TReply>(Invocation.Of(call), forward: false);

    /// <summary>Pipes to an asynchronous action. Returns a placeholder for the action to return.</summary>
    public TReply Pipe<TReply>(Expression<Func<T, Task<TReply>>> call) => Continue<TReply>(Invocation.Of(call), forward: false);

    /// <summary>Pipes to an asynchronous action. Returns a placeholder for the action to return.</summary>
    public TReply Pipe<TReply>(Expression<Func<T, ValueTask<TReply>>> call) => Continue<TReply>(Invocation.Of(call), forward: false);

    /// <summary>Pipes to an action by name. Returns a placeholder for the action to return.</summary>
    public TReply Pipe<TReply>(string action, object? argument) => Continue<TReply>(Invocation.Of(action, argument), forward: false);

    /// <summary>Like a pipe, but passes this turn's argument as it was received.</summary>
    public TReply Forward<TReply>(string action) => Continue<TReply>(Invocation.Of(action, null), forward: !_context.HasImplicitNull);

    private protected override Task<JsonElement> RequestLogAsync(LogReadOptions options, CancellationToken cancellationToken) =>
        _context.Callbacks.CallAsync(Id, Invocation.Of("$log", options), new(), isRead: true).WaitAsync(cancellationToken);

    private protected override Task<JsonElement> InvokeAsync(Invocation call, CallOptions? options, CancellationToken cancellationToken) =>
        _context.Callbacks.CallAsync(Id, call, options ?? new()).WaitAsync(cancellationToken);

    private void Tell(Invocation call, TellOptions options)
    {
        var metadata = JsonCodec.ValidEntries(options.Metadata, "metadata");
        var tell = new { Id.System, Id.Type, Id.Key, call.Action, call.Argument, options.DelayMs, options.DueAtMs, metadata };
        _context.Record(result => (result.Tells ??= []).Add(tell));
    }

    private TReply Continue<TReply>(Invocation call, bool forward)
    {
        _context.Record(result =>
        {
            if ((result.Pipe ?? result.Forward) is not null)
            {
                throw new InvalidOperationException("A turn can have only one pipe or forward.");
            }
            var next = new { Id.System, Id.Type, Id.Key, call.Action };
            (result.Pipe, result.Forward, result.Reply) = (forward ? null : next, forward ? next : null, call.Argument);
        });
        return default!;
    }
}
