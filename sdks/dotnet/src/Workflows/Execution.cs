using System.Collections.Concurrent;
using System.Net;
using System.Runtime.InteropServices;

namespace Callboard;

internal sealed record ExecutionLimits(int ValueBytesMax);

internal sealed record AttemptOrder(int Number, string IdempotencyKey);

internal sealed record UndoOrder(string Of, string Name, bool Completed, JsonElement Value)
{
    public Maybe<T> Result<T>() => Completed ? new(true, JsonCodec.Read<T>(Value, "result")) : default;
}

internal sealed record WorkflowResponse(
    bool Repeat, long? Sequence, long EndedAtMs, JsonElement Value, Failure? Error, AttemptOrder? Attempt, int StopWithinMs, UndoOrder? Undo,
    bool TimedOut, string? Winner, bool Patched, string? Sender)
{
    public ReceivedSignal<T> ToSignal<T>() => new(JsonCodec.Read<T>(Value, "signal"), Sender is "" ? null : Sender);
}

/// <summary>One call of a workflow function. After a suspension its tasks never complete, so the garbage collector removes them.</summary>
internal sealed class Execution(Turn turn, Callbacks callbacks, Action<string, Exception?> log)
{
    private static readonly TimeSpan WatchDelay = TimeSpan.FromMilliseconds(100);
    private static readonly AsyncLocal<bool> InStep = new();

    /// <summary>Runs one branch of the function at a time.</summary>
    private readonly TaskFactory _scheduler = new(new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler);
    private readonly ConcurrentDictionary<string, Func<UndoOrder, Task>> _compensations = new();
    private readonly Dictionary<long, Action> _deliveries = [];
    private long _nextSequence;
    private int _requests;

    public ActorId Run => turn.Actor;

    /// <summary>Waits for a task, and keeps its exception from being reported as unobserved.</summary>
    public static async Task ObserveAsync(Task task) =>
        await task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

    public async Task<TurnResult> RunAsync(Func<WorkflowContext, Task<JsonElement>> function)
    {
        try
        {
            return await _scheduler.StartNew(() => FinishAsync(function)).Unwrap().WaitAsync(callbacks.Token).ConfigureAwait(false);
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

    public async Task<WorkflowResponse> RequestAsync(string name, string kind, object content, bool shielded = false, Func<UndoOrder, Task>? undo = null)
    {
        if (InStep.Value)
        {
            throw new InvalidOperationException($"The operation {name} is inside a step, which a replay skips.");
        }
        var hasUndo = undo is not null && _compensations.TryAdd(name, undo);
        while (true)
        {
            var pending = new TaskCompletionSource<WorkflowResponse>();
            _ = PollAsync(new() { ["name"] = name, [kind] = content, ["shielded"] = shielded, ["has_undo"] = hasUndo }, pending);
            var response = await pending.Task;
            if (response.Undo is not { } order)
            {
                return response.Error is null ? response : throw response.Error.ToException();
            }
            await _compensations[order.Of](order);
        }
    }

    /// <summary>Runs an attempt on the thread pool, and returns its report.</summary>
    public async Task<object> AttemptAsync<T>(string name, AttemptOrder order, Func<StepAttempt, Task<T>> body)
    {
        using var abort = CancellationTokenSource.CreateLinkedTokenSource(callbacks.Token);
        var attempt = new StepAttempt(order.Number, order.IdempotencyKey, abort.Token) { Writers = new(callbacks, name, abort.Token) };
        var report = Task.Run(() => ReportAsync(name, body, attempt));
        await ObserveAsync(report.WaitAsync(WatchDelay));
        if (!report.IsCompleted && RequestAsync(name, "watch", new { }) is var watch && await Task.WhenAny(report, watch) == watch)
        {
            var stopped = Task.WhenAll(report, ObserveAsync(abort.CancelAsync()));
            await ObserveAsync(stopped.WaitAsync(TimeSpan.FromMilliseconds((await watch).StopWithinMs)));
        }
        return report.IsCompleted ? await report : new { Unfinished = true };
    }

    public JsonElement Checked(JsonElement value)
    {
        var size = value.ValueKind == JsonValueKind.Undefined ? 0 : JsonMarshal.GetRawUtf8Value(value).Length;
        var limit = turn.Execution!.ValueBytesMax;
        return size <= limit ? value : throw new JsonException($"The value has {size} bytes, but the limit is {limit}.");
    }

    private async Task<TurnResult> FinishAsync(Func<WorkflowContext, Task<JsonElement>> function)
    {
        var result = new TurnResult();
        var finish = new Dictionary<string, Failure>();
        try
        {
            result.Reply = Checked(await function(new(this)));
        }
        catch (CallboardException error)
        {
            finish["failure"] = result.Error = Failure.Of(error);
        }
        catch (AggregateException error) when (error.Flatten().InnerExceptions is [var first, ..] all && all.All(it => it is CallboardException))
        {
            finish["failure"] = result.Error = Failure.Of(first);
        }
        catch (Exception error)
        {
            log("The workflow threw an exception.", error);
            finish["exception"] = result.Error = Failure.Of(error);
        }
        await RequestAsync("", "finish", finish);
        return result;
    }

    private async Task<object> ReportAsync<T>(string name, Func<StepAttempt, Task<T>> body, StepAttempt attempt)
    {
        InStep.Value = true;
        var hasReturned = false;
        try
        {
            var value = await body(attempt);
            await attempt.Writers!.CloseAsync();
            hasReturned = true;
            return new { Value = Checked(JsonCodec.Write(value, typeof(T), "result")) };
        }
        catch (Exception error)
        {
            attempt.Writers!.Abandon();
            if (error is not CallboardException && !attempt.CancellationToken.IsCancellationRequested)
            {
                log($"The step {JsonSerializer.Serialize(name)} threw an exception.", error);
            }
            return hasReturned ? new { InvalidResult = error.Message } : new { Error = Failure.Of(error) };
        }
    }

    private async Task PollAsync(Dictionary<string, object> request, TaskCompletionSource<WorkflowResponse> pending)
    {
        var index = request["index"] = Interlocked.Increment(ref _requests) - 1;
        try
        {
            var response = await callbacks.RequestAsync(request).ConfigureAwait(false);
            while (response.Repeat)
            {
                response = await callbacks.RequestAsync(new { index }).ConfigureAwait(false);
            }
            await _scheduler.StartNew(() => Deliver(response, pending), callbacks.Token).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            if (!callbacks.Token.IsCancellationRequested && error is not HttpRequestException { StatusCode: HttpStatusCode.Gone })
            {
                log($"A workflow's request to the proxy failed: {error.Message} Check the proxy's --callback-url.", null);
            }
            await ObserveAsync(callbacks.CancelAsync()).ConfigureAwait(false);
        }
    }

    private void Deliver(WorkflowResponse response, TaskCompletionSource<WorkflowResponse> pending)
    {
        if (response.Sequence is not { } sequence)
        {
            pending.SetException(new InvalidOperationException(response.Error?.Message));
            return;
        }
        _deliveries[sequence] = () => pending.SetResult(response);
        while (!callbacks.Token.IsCancellationRequested && _deliveries.Remove(_nextSequence, out var deliver))
        {
            _nextSequence++;
            deliver();
        }
    }
}
