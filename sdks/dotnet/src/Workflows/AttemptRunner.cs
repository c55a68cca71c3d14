namespace Callboard;

/// <summary>Runs one attempt of a step on the thread pool. The proxy keeps it alive when its node stops.</summary>
internal sealed class AttemptRunner(Execution execution, Callbacks callbacks, Action<string, Exception?> log, string name, AttemptOrder order)
{
    private static readonly TimeSpan WatchDelay = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan UpdateInterval = TimeSpan.FromSeconds(1);
    private static readonly AsyncLocal<bool> InStep = new();

    private readonly Lock _lock = new();
    private Task _heartbeats = Task.CompletedTask;
    private JsonElement? _unsent;
    private volatile bool _isStoppedByNode;

    public static void RequireOutsideStep(string operation)
    {
        if (InStep.Value)
        {
            throw new InvalidOperationException($"The operation {operation} is inside a step, which a replay skips.");
        }
    }

    /// <summary>Returns the attempt's report. It gets the variables as they were when the function requested the step.</summary>
    public async Task<object> RunAsync<T>(Func<StepAttempt, Task<T>> body, CapturedValues requested)
    {
        using var abort = CancellationTokenSource.CreateLinkedTokenSource(callbacks.Token);
        var attempt = new StepAttempt(order.Number, order.IdempotencyKey, abort.Token)
        {
            Writers = new(callbacks, name, abort.Token),
            LastCheckpoint = order.Checkpoint,
            OnHeartbeat = execution.Requests.IsExtended ? Heartbeat : null,
            OnRenamedField = field => execution.Requests.Guard.OnRenamedField($"checkpoint of the step {name}", field),
        };
        var report = Task.Run(() => ReportAsync(it => execution.Requests.Variables.RunAsync(name, requested, () => body(it)), attempt));
        await Execution.ObserveAsync(report.WaitAsync(WatchDelay));
        if (!report.IsCompleted && WatchAsync(abort.Token) is var watch && await Task.WhenAny(report, watch) == watch)
        {
            var stopped = Task.WhenAll(report, Execution.ObserveAsync(abort.CancelAsync()));
            await Execution.ObserveAsync(stopped.WaitAsync(await watch));
        }
        // The function may have returned while the stopped body was ending. A permit still waits for its report.
        var hasOutlivedTurn = _isStoppedByNode && callbacks.Token.IsCancellationRequested;
        if (report.IsCompleted && !hasOutlivedTurn || !execution.Requests.IsExtended)
        {
            return report.IsCompleted ? await report : new { Unfinished = true };
        }
        _ = ReportLateAsync(report);
        return new { Running = true };
    }

    /// <summary>Waits until the attempt must stop, and returns the time that its body gets.</summary>
    private Task<TimeSpan> WatchAsync(CancellationToken aborted)
    {
        var stop = new TaskCompletionSource<TimeSpan>(TaskCreationOptions.RunContinuationsAsynchronously);
        // No response arrives after the turn, but a body that outlives the turn must still be reported.
        aborted.Register(() => stop.TrySetResult(WatchDelay));
        execution.Requests.Send(new(name, "watch", new { }), response =>
        {
            _isStoppedByNode = true;
            stop.TrySetResult(TimeSpan.FromMilliseconds(response.StopWithinMs));
            return null;
        });
        return stop.Task;
    }

    /// <summary>Makes the step's compensation and next attempt wait for a body that ignores its token.</summary>
    private async Task ReportLateAsync(Task<object> report)
    {
        object? ended;
        do
        {
            await Task.Delay(UpdateInterval);
            ended = report.IsCompleted ? await report : null;
        }
        while (await callbacks.NotifyAsync("attempt", new { Name = name, order.Number, Report = ended }) && ended is null);
    }

    private void Heartbeat(JsonElement checkpoint)
    {
        lock (_lock)
        {
            if (_unsent is null)
            {
                _heartbeats = _heartbeats.ContinueWith(_ => SendCheckpointAsync(), TaskScheduler.Default).Unwrap();
            }
            _unsent = checkpoint;
        }
    }

    private Task<bool> SendCheckpointAsync()
    {
        JsonElement? checkpoint;
        lock (_lock)
        {
            (checkpoint, _unsent) = (_unsent, null);
        }
        return callbacks.NotifyAsync("attempt", new { Name = name, order.Number, Checkpoint = checkpoint });
    }

    private async Task<object> ReportAsync<T>(Func<StepAttempt, Task<T>> body, StepAttempt attempt)
    {
        InStep.Value = true;
        var hasReturned = false;
        try
        {
            var value = await body(attempt);
            await attempt.Writers!.CloseAsync();
            hasReturned = true;
            var json = JsonCodec.Write(value, typeof(T), "result", onLostBehavior: loss => execution.Requests.Guard.OnIncompleteResult(name, loss));
            return new { Value = execution.Checked(json) };
        }
        catch (Exception error)
        {
            attempt.Writers!.Abandon();
            if (error is not CallboardException && !attempt.CancellationToken.IsCancellationRequested)
            {
                log($"The step {JsonSerializer.Serialize(name)} threw an exception.", error);
            }
            if (!hasReturned && callbacks.Token.IsCancellationRequested)
            {
                // The end of the turn has probably caused the error, so the step must run again instead of failing.
                return new { Unfinished = true };
            }
            return hasReturned ? new { InvalidResult = error.Message } : new { Error = Failure.Of(error), ErrorClass = execution.ClassOf(error) };
        }
        finally
        {
            await _heartbeats;
        }
    }
}
