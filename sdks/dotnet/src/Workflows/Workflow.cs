namespace Callboard;

/// <summary>The base class of workflows: functions that survive crashes and deploys. Add one to a host like an actor class.</summary>
public abstract class Workflow<TInput, TResult> : Actor, IWorkflow
{
    /// <summary>Runs again in each replay. A <see cref="CallboardException"/> fails the run, and any other exception blocks it.</summary>
    public abstract Task<TResult> RunAsync(WorkflowContext wf, TInput input);

    /// <summary>Returns the reference with which callers start the workflow <typeparamref name="T"/>.</summary>
    protected static WorkflowRef<TInput, TResult> RefOf<T>() where T : Workflow<TInput, TResult> => new(ActorType.NameOf(typeof(T)));

    Func<WorkflowContext, Task<JsonElement>> IWorkflow.Bind(JsonElement json)
    {
        var input = JsonCodec.Read<TInput>(json, "input");
        return async wf =>
        {
            wf.CheckCode(RunAsync);
            return wf.EncodeResult(ActorType.NameOf(GetType()), await RunAsync(wf, wf.CheckFields("input", json, input)));
        };
    }
}

internal interface IWorkflow
{
    /// <summary>Decodes the input, and returns the function to execute.</summary>
    Func<WorkflowContext, Task<JsonElement>> Bind(JsonElement json);
}

/// <summary>The optional settings of a workflow class.</summary>
[AttributeUsage(AttributeTargets.Class)]
public sealed class WorkflowAttribute : Attribute
{
    /// <summary>The name under which the runs are stored. The default is the name of the class.</summary>
    public string? Name { get; set; }

    /// <summary>How long a finished run is kept. The default is 30 days.</summary>
    public long RetentionMs { get; set; }

    /// <summary>The names of the accepted signals. By default, a run accepts any signal.</summary>
    public string[]? Signals { get; set; }
}

/// <summary>The name, input type and result type of a workflow, which may be written in any language.</summary>
public sealed record WorkflowRef<TInput, TResult>(string Name)
{
    internal ActorCall<TResult> Call(string? id, string action, TInput input, Action<string>? onLoss = null) =>
        new(new(Name, id), new(action, JsonCodec.Write(input, typeof(TInput), "input", onLostBehavior: onLoss)));
}

/// <summary>A value that is absent if a signal did not arrive, or if a compensated operation has no result.</summary>
public readonly record struct Maybe<T>(bool HasValue, T? Value);

/// <summary>A signal's value together with its sender.</summary>
/// <param name="Value">The signal's value.</param>
/// <param name="Sender">The principal that sent it, such as "jwt:ada". It is null if authentication is off.</param>
public sealed record ReceivedSignal<T>(T Value, string? Sender);

/// <summary>One attempt of a step.</summary>
/// <param name="Number">The number of the attempt, from 1.</param>
/// <param name="IdempotencyKey">The key to pass to external services. It is the same in all attempts.</param>
/// <param name="CancellationToken">Signals that the attempt was stopped or has timed out.</param>
public sealed record StepAttempt(int Number, string IdempotencyKey, CancellationToken CancellationToken)
{
    /// <summary>In a compensation, the idempotency key of its step.</summary>
    public string? StepKey { get; init; }

    internal PartWriters? Writers { get; init; }
    internal JsonElement LastCheckpoint { get; init; }
    internal Action<JsonElement>? OnHeartbeat { get; init; }
    internal Action<string>? OnRenamedField { get; init; }

    /// <summary>Records the step's progress, in at most 16 KiB, for the next attempt.</summary>
    public void Heartbeat(object? checkpoint)
    {
        var json = StepValues.Small(checkpoint, "checkpoint");
        OnHeartbeat?.Invoke(json);
    }

    /// <summary>Returns the last heartbeat of the earlier attempts, or the default value if there is none.</summary>
    public T? Checkpoint<T>()
    {
        var value = StepValues.ReadOptional<T>(LastCheckpoint, "checkpoint");
        if (RenamedFields.Find(LastCheckpoint, typeof(T)).FirstOrDefault() is { } field)
        {
            OnRenamedField?.Invoke(field);
        }
        return value;
    }

    /// <summary>Opens a writer for this step's part of a resumable stream. End the stream with <see cref="WorkflowContext.EndStreamAsync"/>.</summary>
    public Task<PartWriter<T>> WriteStreamAsync<T>(StreamType<T> type, string key) =>
        Writers?.OpenAsync(type, key) ?? throw new InvalidOperationException("Resumable streams need a real node. Run the workflow on a TestNode.");
}

/// <summary>The settings of a step.</summary>
/// <param name="Retry">How failed attempts are retried.</param>
/// <param name="Timeout">The time limit of each attempt. The default is five minutes.</param>
/// <param name="Limit">The limit from which each attempt needs a permit.</param>
public sealed record StepOptions(RetryAttribute? Retry = null, TimeSpan? Timeout = null, FlowLimit? Limit = null)
{
    internal object Describe(JsonElement arguments, string? captured) => new
    {
        Arguments = arguments,
        Captured = captured,
        Retry = Retry is null ? null : new { Retry.AttemptsMax, Retry.PauseMs, Retry.PauseMaxMs, Retry.Reasons },
        TimeoutMs = Timeout is null ? 0 : Math.Max(Times.DelayMs(Timeout), 1),
        Limit = Limit?.Describe(),
    };
}

/// <summary>A limit on concurrency, on the permits per period, or on both. Runs with the same workflow and key share it.</summary>
public sealed record FlowLimit(string Key, int Concurrency = 0, int Rate = 0, TimeSpan? Period = null, string? Workflow = null)
{
    internal object Describe() => new { Key, Concurrency, Rate, PeriodMs = Times.DelayMs(Period), Workflow };
}
