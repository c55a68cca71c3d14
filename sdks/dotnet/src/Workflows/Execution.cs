using System.Collections.Concurrent;

namespace Callboard;

internal sealed record ExecutionLimits(int ValueBytesMax, int ProtocolMinor);

internal sealed record AttemptOrder(int Number, string IdempotencyKey, JsonElement Checkpoint);

internal sealed record IdleCheck(uint Number, bool Quick);

internal sealed record UndoOrder(string Of, string Name, bool Completed, JsonElement Value, string? IdempotencyKey)
{
    internal string? StepKey => IdempotencyKey is "" ? null : IdempotencyKey;

    public Maybe<T> Result<T>() => Completed ? new(true, JsonCodec.Read<T>(Value, "result")) : default;
}

internal sealed record WorkflowResponse(
    bool Repeat = false, long? Sequence = null, long EndedAtMs = 0, JsonElement Value = default, Failure? Error = null, string? ErrorClass = null,
    AttemptOrder? Attempt = null, int StopWithinMs = 0, UndoOrder? Undo = null, bool TimedOut = false, string? Winner = null, bool Patched = false,
    string? Sender = null, IdleCheck? IdleCheck = null)
{
    /// <summary>Whether the proxy has rejected the request, which is a bug in the function and not an operation's error.</summary>
    internal bool IsInvalid { get; init; }
}

/// <summary>One call of a workflow function. After a suspension its tasks never complete, so the garbage collector removes them.</summary>
internal sealed class Execution(Turn turn, object workflow, Callbacks callbacks, Action<string, Exception?> log)
{
    private readonly ConcurrentDictionary<string, Func<UndoOrder, Task>> _compensations = new();
    private readonly Dictionary<string, Task<WorkflowResponse>> _patches = [];

    public RequestChannel Requests { get; } = new(turn, callbacks, log);

    public Ownership Ownership { get; } = new(workflow);

    public ActorId Run => turn.Actor;

    /// <summary>Waits for a task, and keeps its exception from being reported as unobserved.</summary>
    public static async Task ObserveAsync(Task task) =>
        await task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

    public async Task<TurnResult> RunAsync(Func<WorkflowContext, Task<JsonElement>> function)
    {
        try
        {
            ReplayGuard.ListenForTimers();
            Requests.AnswerIdleChecks();
            using var watchdog = Requests.Scheduler.WatchForBlocking();
            return await Requests.Scheduler.Start(() => FinishAsync(function)).Unwrap().WaitAsync(callbacks.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (callbacks.Token.IsCancellationRequested)
        {
            return new() { Error = new(FailureKind.Platform, "ENDPOINT_UNAVAILABLE", "The execution has ended.", (int)ErrorCode.Unavailable, Retry: true) };
        }
        finally
        {
            await ObserveAsync(callbacks.CancelAsync()).ConfigureAwait(false);
        }
    }

    public async Task<WorkflowResponse> RequestAsync(Operation operation, Func<UndoOrder, Task>? undo = null)
    {
        AttemptRunner.RequireOutsideStep(operation.Name);
        operation = operation with { HasUndo = undo is not null && _compensations.TryAdd(operation.Name, InCurrentContext(undo)) };
        while (true)
        {
            var response = await Requests.ExchangeAsync(operation);
            if (response.Error is { } failure)
            {
                throw response.IsInvalid
                    ? new InvalidOperationException(failure.Message)
                    : ErrorClasses.Restore(failure, response.ErrorClass, new(Requests.Guard, operation));
            }
            if (response.Undo is not { } order)
            {
                return response;
            }
            await _compensations[order.Of](order);
        }
    }

    /// <summary>Branches share the outcome of the first request with a name, so a cancellation must not decide it.</summary>
    public Task<WorkflowResponse> PatchAsync(Operation operation)
    {
        AttemptRunner.RequireOutsideStep(operation.Name);
        lock (_patches)
        {
            return _patches.GetValueOrDefault(operation.Name) ?? (_patches[operation.Name] = RequestAsync(operation with { Cancellations = [] }));
        }
    }

    public AttemptRunner NewAttempt(string name, AttemptOrder order) => new(this, callbacks, log, name, order);

    public JsonElement Checked(JsonElement value) => StepValues.Limited(value, "value", turn.Execution!.ValueBytesMax);

    public string? ClassOf(Exception error) => Requests.IsExtended ? ErrorClasses.Describe(error) : null;

    /// <summary>Lets a compensation see the AsyncLocal values of its operation, but takes it out of that operation's race.</summary>
    private static Func<UndoOrder, Task> InCurrentContext(Func<UndoOrder, Task> undo)
    {
        var context = ExecutionContext.Capture();
        return async order =>
        {
            if (context is not null)
            {
                ExecutionContext.Restore(context);
            }
            RaceBranch.Leave();
            await undo(order);
        };
    }

    private async Task<TurnResult> FinishAsync(Func<WorkflowContext, Task<JsonElement>> function)
    {
        NativeCaller.EnterFunction();
        var result = new TurnResult();
        object finish = new { };
        try
        {
            result.Reply = Checked(await function(new(this)));
            Requests.Branches.Unread.OnReturn();
            Requests.Signals.OnReturn();
        }
        catch (Exception thrown) when (ErrorClasses.OperationError(thrown) is { } error)
        {
            finish = new { Failure = result.Error = Failure.Of(error), ErrorClass = ClassOf(error) };
        }
        catch (AggregateException error) when (error.Flatten().InnerExceptions is [var first, ..] all && all.All(it => it is CallboardException))
        {
            finish = new { Failure = result.Error = Failure.Of(first), ErrorClass = ClassOf(first) };
        }
        catch (Exception error)
        {
            log("The workflow threw an exception.", error);
            finish = new { Exception = result.Error = Failure.Of(error) };
        }
        await RequestAsync(new("", "finish", finish));
        return result;
    }
}
