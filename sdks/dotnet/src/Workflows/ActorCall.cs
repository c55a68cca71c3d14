using System.Linq.Expressions;

namespace Callboard;

/// <summary>A call that a workflow has not made yet.</summary>
public record ActorCall
{
    internal ActorCall(ActorId target, Invocation invocation)
    {
        Target = target with { Key = JsonCodec.ValidText(target.Key, "The actor's key") };
        Invocation = invocation;
    }

    /// <summary>The call's metadata.</summary>
    public Metadata? Metadata { get; init; }

    internal ActorId Target { get; }
    internal Invocation Invocation { get; }
}

/// <summary>A call with a reply that a workflow has not made yet.</summary>
public sealed record ActorCall<TReply> : ActorCall
{
    internal ActorCall(ActorId target, Invocation invocation) : base(target, invocation) { }
}

/// <summary>A reference with which a workflow describes calls to an actor.</summary>
public sealed class CallTarget<T>(ActorId id)
{
    /// <summary>Describes a call, as in <c>Call(cart => cart.Add(item))</c>.</summary>
    public ActorCall<TReply> Call<TReply>(Expression<Func<T, TReply>> call) => new(id, Invocation.Of(call));

    /// <summary>Describes a call of an asynchronous action.</summary>
    public ActorCall<TReply> Call<TReply>(Expression<Func<T, Task<TReply>>> call) => new(id, Invocation.Of(call));

    /// <summary>Describes a call of an asynchronous action.</summary>
    public ActorCall<TReply> Call<TReply>(Expression<Func<T, ValueTask<TReply>>> call) => new(id, Invocation.Of(call));

    /// <summary>Describes a call of an action that has no reply.</summary>
    public ActorCall<object?> Call(Expression<Action<T>> call) => new(id, Invocation.Of(call));

    /// <summary>Describes a call of an asynchronous action that has no reply.</summary>
    public ActorCall<object?> Call(Expression<Func<T, Task>> call) => new(id, Invocation.Of(call));

    /// <summary>Describes a call of an asynchronous action that has no reply.</summary>
    public ActorCall<object?> Call(Expression<Func<T, ValueTask>> call) => new(id, Invocation.Of(call));

    /// <summary>Describes a call by the action's name.</summary>
    public ActorCall<TReply> Call<TReply>(string action, object? argument = null) => new(id, Invocation.Of(action, argument));
}
