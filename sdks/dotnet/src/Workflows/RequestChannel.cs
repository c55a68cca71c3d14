using System.Net;

namespace Callboard;

/// <summary>A request whose outcome the function waits for.</summary>
internal sealed record Operation(string Name, string Kind, object Content, bool IsShielded = false, bool HasUndo = false)
{
    public IReadOnlyList<CancellationToken> Cancellations { get; init; } = [];

    public bool IsCancelled => Cancellations.Any(token => token.IsCancellationRequested);

    /// <summary>Runs an attempt of a step, and returns its report.</summary>
    public Func<AttemptOrder, Task<object>>? Attempt { get; init; }

    public WorkflowResponse Stopped() => new()
    {
        Error = new(FailureKind.Platform, "OPERATION_STOPPED", "The operation was stopped, because its token was cancelled.",
            (int)ErrorCode.Aborted, new Dictionary<string, string> { ["operation"] = Name }),
    };
}

/// <summary>Sends the requests of an execution to the proxy, and passes the responses to the scheduler.</summary>
internal sealed class RequestChannel
{
    private const int ExtendedMinor = 5;

    /// <summary>How many cancelled operations fail in a row. A later one never completes, which stops a loop that ignores errors.</summary>
    private const int RefusalsMax = 10_000;

    /// <summary>How long code outside the scheduler delays the next outcome. It may be blocked until that outcome.</summary>
    private static readonly TimeSpan NativeReactionMax = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan IdleDelay = TimeSpan.FromMilliseconds(50);

    private readonly Callbacks _callbacks;
    private readonly Action<string, Exception?> _log;
    private int _requests;
    private int _pending;
    private int _refusals;

    /// <summary>Whether the host has reported that the function is idle, and has received no outcome since.</summary>
    private bool _mayMiss;

    /// <summary>Whether the running branch was woken by the cancellation of an operation, or has since been refused one.</summary>
    private bool _followsCancellation;

    public RequestChannel(Turn turn, Callbacks callbacks, Action<string, Exception?> log)
    {
        (_callbacks, _log, Guard) = (callbacks, log, new(this, log));
        Signals = new(this, Guard);
        Branches = new(Guard);
        Variables = new(Guard);
        Scheduler = new(Guard, Branches, Variables, () =>
        {
            Signals.Review();
            Branches.Review();
        });
        IsExtended = turn.Execution!.ProtocolMinor >= ExtendedMinor;
    }

    public BranchScheduler Scheduler { get; }
    public BranchMonitor Branches { get; }
    public VariableWatcher Variables { get; }
    public ReplayGuard Guard { get; }
    public SignalWaits Signals { get; }

    /// <summary>Whether the proxy accepts the requests and fields of protocol version 1.5.</summary>
    public bool IsExtended { get; }

    public bool HasPending => _pending > 0;

    /// <summary>Must precede all other requests. The proxy would take a branch that computes for one that waits.</summary>
    public void AnswerIdleChecks()
    {
        if (IsExtended)
        {
            AwaitIdleCheck(new { });
        }
    }

    /// <summary>Returns the outcome of an operation. The task never completes if the execution ends first.</summary>
    public Task<WorkflowResponse> ExchangeAsync(Operation operation)
    {
        var outcome = new TaskCompletionSource<WorkflowResponse>();
        if (!Admits(operation))
        {
            return outcome.Task;
        }
        if (operation.IsCancelled)
        {
            if (_followsCancellation && operation.Kind is ("step" or "call" or "tell" or "child"))
            {
                Guard.OnRefusedCleanUp(operation.Name);
            }
            _followsCancellation = true;
            return Interlocked.Increment(ref _refusals) > RefusalsMax ? outcome.Task : Task.FromResult(operation.Stopped());
        }
        if (operation.Kind == "restart")
        {
            Signals.OnReturn();
        }
        Branches.OnOperation(operation, outcome.Task);
        Interlocked.Increment(ref _pending);
        var pending = new Pending(operation, outcome, Scheduler.IsCurrent ? null : NativeCaller.Current);
        Send(operation, response => OnResponse(pending, response));
        var registrations = operation.Cancellations.Select(token => token.Register(() => Abandon(pending))).ToList();
        _ = outcome.Task.ContinueWith(_ => registrations.ForEach(it => it.Unregister()),
            CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
        return outcome.Task;
    }

    /// <summary>Blocks the run if a timer cancels the token, because a replay would not see that.</summary>
    public void BlockOnExpiry(CancellationToken token)
    {
        var registration = token.Register(Guard.OnCancellation);
        _callbacks.Token.Register(() => registration.Unregister());
    }

    /// <summary>Sends a request of protocol version 1.5 if the proxy accepts it, and ignores the response.</summary>
    public void Post(string name, string kind, object content)
    {
        if (IsExtended)
        {
            Send(new(name, kind, content), _ => null);
        }
    }

    /// <summary>Sends a request. The handler runs when the response arrives, and returns what to do at its place in the sequence.</summary>
    public void Send(Operation operation, Func<WorkflowResponse, Func<Task>?> handle)
    {
        var index = Interlocked.Increment(ref _requests) - 1;
        // The HTTP client sets timers, which must not count as the function's.
        _ = Task.Run(() => PollAsync(index, operation, handle));
    }

    private bool Admits(Operation operation)
    {
        if (_callbacks.Token.IsCancellationRequested)
        {
            if (Interlocked.Exchange(ref _mayMiss, false))
            {
                _ = Task.Run(() => _callbacks.NotifyAsync("missed", new { operation.Name }));
            }
            return false;
        }
        if (!Scheduler.IsCurrent)
        {
            Guard.OnNativeCall($"The operation {operation.Name}");
        }
        return operation.Name == "" || !Guard.BlocksNextOperation();
    }

    private Func<Task>? OnResponse(Pending pending, WorkflowResponse response)
    {
        (_mayMiss, _refusals) = (false, 0);
        if (response.Attempt is not { } order)
        {
            return () => HandOver(pending, response);
        }
        // An attempt wakes no branch, because a replay has no attempts.
        _ = Task.Run(async () => Send(new(pending.Operation.Name, "report", await pending.Operation.Attempt!(order)), next => OnResponse(pending, next)));
        return null;
    }

    private Task HandOver(Pending pending, WorkflowResponse response)
    {
        var hasSignal = pending.Operation.Kind == "signal" && response is { Error: null, TimedOut: false, Undo: null };
        if (Interlocked.Exchange(ref pending.HasEnded, true))
        {
            if (hasSignal)
            {
                Guard.Block($"The cancellation of {pending.Operation.Name}, which had received its signal,");
            }
            return Task.CompletedTask;
        }
        Interlocked.Decrement(ref _pending);
        if (hasSignal)
        {
            Signals.BeforeReceipt(pending.Operation.Name);
        }
        if (pending.Native is { } caller)
        {
            // The code continues within this task, up to its next await.
            return Task.Run(() =>
            {
                SpinWait.SpinUntil(caller.Waits, NativeReactionMax);
                pending.Outcome.SetResult(response);
            }).WaitAsync(NativeReactionMax);
        }
        _ = Scheduler.Start(() =>
        {
            // The answer to an idle check may have come between the response's arrival and this point.
            _mayMiss = false;
            _followsCancellation = pending.Operation.IsCancelled && response.Error is not null;
            return pending.Outcome.TrySetResult(response);
        });
        return Task.CompletedTask;
    }

    /// <summary>Unless a replay repeats the cancellation at the same point, the operation waits for the node's response.</summary>
    private void Abandon(Pending pending)
    {
        if (IsExtended && !Scheduler.IsCurrent && ReplayGuard.IsOnTimer)
        {
            // The run is blocked instead.
            return;
        }
        if (!pending.HasEnded && pending.Operation.Kind is not ("race_branch" or "restart"))
        {
            Send(new(pending.Operation.Name, "abandon", new { }), _ => null);
        }
        if (Scheduler.IsCurrent && pending.Native is null)
        {
            if (!pending.HasEnded && pending.Operation.Kind is "permit")
            {
                // The permit may already be on its way.
                Post(pending.Operation.Name, "release", new { });
            }
            _ = HandOver(pending, pending.Operation.Stopped());
        }
        else
        {
            Guard.OnNativeCall($"The cancellation of {pending.Operation.Name}");
        }
    }

    private void AwaitIdleCheck(object answer) => Send(new("", "idle", answer), response => () =>
    {
        _ = AnswerAsync(response.IdleCheck!);
        return Task.CompletedTask;
    });

    private async Task AnswerAsync(IdleCheck check)
    {
        if (!check.Quick)
        {
            // One timer could expire during a pause of the whole process.
            await Task.Delay(IdleDelay).ConfigureAwait(false);
            await Task.Delay(IdleDelay).ConfigureAwait(false);
            await Scheduler.Start(() =>
            {
                Branches.Unread.Report();
                return _mayMiss = true;
            }).ConfigureAwait(false);
        }
        AwaitIdleCheck(new { Number = (uint?)check.Number, ForeignWait = check.Quick ? null : Guard.PendingWait });
    }

    private async Task PollAsync(int index, Operation operation, Func<WorkflowResponse, Func<Task>?> handle)
    {
        try
        {
            var response = await _callbacks.RequestAsync(new Dictionary<string, object>
            {
                ["index"] = index,
                ["name"] = operation.Name,
                [operation.Kind] = operation.Content,
                ["shielded"] = operation.IsShielded,
                ["has_undo"] = operation.HasUndo,
            });
            while (response.Repeat)
            {
                response = await _callbacks.RequestAsync(new { Index = (int?)index });
            }
            var outcome = handle(response with { IsInvalid = response.Sequence is null });
            Task Run() => outcome is null || _callbacks.Token.IsCancellationRequested ? Task.CompletedTask : outcome();
            if (response.Sequence is { } sequence)
            {
                Scheduler.Deliver(sequence, Run);
            }
            else
            {
                await Execution.ObserveAsync(Run());
            }
        }
        catch (Exception error)
        {
            if (!_callbacks.Token.IsCancellationRequested && error is not HttpRequestException { StatusCode: HttpStatusCode.Gone })
            {
                _log($"A workflow's request to the proxy failed: {error.Message} Check the proxy's --callback-url.", null);
            }
            await Execution.ObserveAsync(_callbacks.CancelAsync());
        }
    }

    private sealed record Pending(Operation Operation, TaskCompletionSource<WorkflowResponse> Outcome, NativeCaller? Native)
    {
        public bool HasEnded;
    }
}
