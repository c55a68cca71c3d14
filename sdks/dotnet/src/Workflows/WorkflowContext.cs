namespace Callboard;

/// <summary>The operations of a run. Each needs a name that is unique within the run.</summary>
public sealed class WorkflowContext
{
    /// <summary>
    /// The number of notices at which the node stops comparing them. With a lower limit, a deploy that reads one more field would report an
    /// unread field for the first time.
    /// </summary>
    private const int IgnoredFieldsMax = 256;

    // The awaits in this class stay on the execution's scheduler, which keeps parallel branches in the node's order.
    private readonly Execution _execution;
    private readonly bool _isShielded;
    private readonly CancellationToken[] _cancellations;

    internal WorkflowContext(Execution execution, string prefix = "", bool isShielded = false, CancellationToken[]? cancellations = null)
    {
        _execution = execution;
        _isShielded = isShielded;
        _cancellations = cancellations ?? [];
        Prefix = prefix;
    }

    /// <summary>The run's id.</summary>
    public string Id => _execution.Run.Key!;

    /// <summary>The scopes of this handle, each followed by a slash.</summary>
    public string Prefix { get; }

    private WorkflowContext Root => new(_execution, "", _isShielded);

    /// <summary>Returns a handle that prefixes the names of its operations.</summary>
    public WorkflowContext Scope(string name) => new(_execution, $"{Prefix}{name}/", _isShielded, _cancellations);

    /// <summary>Returns a handle whose operations also run after the run or a token was cancelled.</summary>
    public WorkflowContext Shielded() => new(_execution, Prefix, isShielded: true);

    /// <summary>Returns a handle whose pending and later operations fail with OPERATION_STOPPED once the token is cancelled.</summary>
    public WorkflowContext WithCancellation(CancellationToken cancellationToken)
    {
        _execution.Requests.BlockOnExpiry(cancellationToken);
        return new(_execution, Prefix, _isShielded, [.. _cancellations, cancellationToken]);
    }

    /// <summary>Sets the run's custom status, of at most 16 KiB. Null clears it.</summary>
    public void SetStatus(object? value) => Post(nameof(SetStatus), "", "custom_status", new { Value = value is null ? default : StepValues.Small(value, "status") });

    /// <summary>Returns a typed reference, for <see cref="CallAsync"/> and <see cref="TellAsync"/>.</summary>
    public CallTarget<T> Actor<T>(string? key = null, string? system = null) => new(new(ActorType.NameOf(typeof(T)), key, system ?? _execution.Run.System));

    /// <summary>Returns a reference for calls by name.</summary>
    public CallTarget<Actor> Actor(string type, string? key = null, string? system = null) => new(new(type, key, system ?? _execution.Run.System));

    /// <summary>Runs the body until it succeeds or its retries end, and stores its result.</summary>
    public Task<T> StepAsync<T>(
        string name, Func<StepAttempt, Task<T>> body, Func<Maybe<T>, StepAttempt, Task>? undo = null, StepOptions? options = null) =>
        RunStepAsync(name, default, body, body, undo, options);

    /// <summary>Runs a step with an argument. The journal keeps its fingerprint, and a replay with another argument blocks the run.</summary>
    public Task<T> StepWithAsync<TArgument, T>(
        string name, TArgument argument, Func<TArgument, StepAttempt, Task<T>> body, Func<Maybe<T>, StepAttempt, Task>? undo = null, StepOptions? options = null) =>
        RunStepAsync(name, Digest(argument), body, Bind(name, argument, body, hasResult: true), undo, options);

    /// <summary>Runs a step that has an argument, but no result.</summary>
    public Task StepWithAsync<TArgument>(
        string name, TArgument argument, Func<TArgument, StepAttempt, Task> body, Func<StepAttempt, Task>? undo = null, StepOptions? options = null) =>
        RunStepAsync(name, Digest(argument), body, Bind(name, argument, (it, attempt) => NoResult(body(it, attempt)), hasResult: false),
            IgnoringResult(name, undo), options);

    /// <summary>Runs a step that has no result.</summary>
    public Task StepAsync(string name, Func<StepAttempt, Task> body, Func<StepAttempt, Task>? undo = null, StepOptions? options = null) =>
        RunStepAsync<object?>(name, default, body, attempt => NoResult(body(attempt)), IgnoringResult(name, undo), options);

    /// <summary>Waits for a duration.</summary>
    public Task SleepAsync(string name, TimeSpan duration) => RequestAsync(name, "sleep", new { DurationMs = Times.DelayMs(duration) });

    /// <summary>Waits until a time.</summary>
    public Task SleepUntilAsync(string name, DateTimeOffset time) => RequestAsync(name, "sleep", new { UntilMs = Times.DueAtMs(time) });

    /// <summary>Stores the current time, and returns the same time in every replay.</summary>
    public async Task<DateTimeOffset> NowAsync(string name) => DateTimeOffset.FromUnixTimeMilliseconds((await RequestAsync(name, "sleep", new { })).EndedAtMs);

    /// <summary>Waits for a signal. Use a scope to wait for the same signal again.</summary>
    public Task<T> SignalAsync<T>(string name) => WaitAsync(name, null, response => ToSignal<T>(name, response).Value);

    /// <summary>Waits for a signal until the timeout.</summary>
    public Task<Maybe<T>> SignalAsync<T>(string name, TimeSpan timeout) =>
        WaitAsync<Maybe<T>>(name, timeout, response => response.TimedOut ? default : new(true, ToSignal<T>(name, response).Value));

    /// <summary>Waits for a signal, and returns its value together with its sender.</summary>
    public Task<ReceivedSignal<T>> ReceiveAsync<T>(string name) => WaitAsync(name, null, response => ToSignal<T>(name, response));

    /// <summary>Waits for a signal and its sender. Returns null after the timeout.</summary>
    public Task<ReceivedSignal<T>?> ReceiveAsync<T>(string name, TimeSpan timeout) =>
        WaitAsync(name, timeout, response => response.TimedOut ? null : ToSignal<T>(name, response));

    /// <summary>Calls an actor, and returns its reply. A durable actor applies the call exactly once. An undo may return null.</summary>
    public Task<T> CallAsync<T>(string name, ActorCall<T> call, Func<Maybe<T>, ActorCall?>? undo = null) => InvokeAsync(name, "call", call, undo);

    /// <summary>Calls an actor without waiting for its reply.</summary>
    public Task TellAsync(string name, ActorCall call) => RequestAsync(name, "tell", Describe(call));

    /// <summary>Ends a resumable stream after the last step that writes to it. An error marks the stream as failed, and readers receive it.</summary>
    public Task EndStreamAsync<T>(string name, StreamType<T> type, string key, string? error = null) =>
        TellAsync(name, Actor(type.Name, key).Call<object?>("end", error is null ? null : new { error }));

    /// <summary>Starts a child run, and returns its result. By default, the node chooses its id.</summary>
    public Task<TResult> ChildAsync<TInput, TResult>(
        string name, WorkflowRef<TInput, TResult> workflow, TInput input, string? id = null, Func<Maybe<TResult>, ActorCall?>? undo = null) =>
        InvokeAsync(name, "child", workflow.Call(id, "", input, loss => _execution.Requests.Guard.OnIncompleteInput($"the child {workflow.Name}", loss)), undo);

    /// <summary>Returns the first branch that ends, and stops the others. Each branch must use the handle that it receives.</summary>
    public async Task<(string Winner, T Value)> RaceAsync<T>(string name, params IEnumerable<(string Name, Func<WorkflowContext, Task<T>> Run)> branches)
    {
        var running = branches.ToDictionary(it => it.Name, it =>
        {
            var handle = Scope(name).Scope(it.Name);
            var branch = new RaceBranch(handle.Prefix);
            return (Branch: branch, Task: branch.RunAsync(() => it.Run(handle)));
        });
        var reports = running.Select(async branch =>
        {
            await Execution.ObserveAsync(branch.Value.Task);
            _execution.Requests.Branches.Unread.OnRaceBranchEnded(branch.Value.Branch, branch.Value.Task);
            return await RequestAsync(name, "race_branch", branch.Key);
        }).ToList();
        _ = Execution.ObserveAsync(Task.WhenAll(reports));
        var winner = (await await Task.WhenAny(reports)).Winner!;
        if (!running.TryGetValue(winner, out var won))
        {
            throw new InvalidOperationException($"The race \"{name}\" lacks its stored winner, the branch \"{winner}\".");
        }
        _execution.Requests.Branches.Unread.OnRaceWon(won.Task);
        foreach (var (branch, task) in running.Where(it => it.Key != winner).Select(it => it.Value))
        {
            _ = _execution.Requests.Branches.FollowLoserAsync(branch, task);
        }
        return (winner, await won.Task);
    }

    /// <summary>Waits for a permit, which the run holds until it releases it, ends or restarts.</summary>
    public Task LimitAsync(string name, FlowLimit limit) => RequestAsync(name, "permit", limit.Describe());

    /// <summary>Returns the permit of the earlier <see cref="LimitAsync"/> with this name in this scope.</summary>
    public void Release(string name) => Post(nameof(Release), Prefix + name, "release", new { });

    /// <summary>Returns false for a run that passed this point before the code had this call.</summary>
    public async Task<bool> PatchedAsync(string name) => (await _execution.PatchAsync(NewOperation(name, "patch", new { }))).Patched;

    /// <summary>Starts the function of this run's workflow again, with a new input and an empty journal. The task never succeeds.</summary>
    public async Task<TResult> RestartAsync<TInput, TResult>(WorkflowRef<TInput, TResult> workflow, TInput input)
    {
        var call = workflow.Call(Id, "", input, loss => _execution.Requests.Guard.OnIncompleteInput("the restart", loss));
        var restart = new { Argument = _execution.Checked(call.Invocation.Argument) };
        await _execution.RequestAsync(NewOperation("", "restart", restart) with { Name = "" });
        throw new InvalidOperationException("The node did not restart the run.");
    }

    internal void CheckCode(Delegate function)
    {
        foreach (var value in NativeValues.Of(function.Method))
        {
            _execution.Requests.Guard.OnNativeValue(value);
        }
    }

    internal JsonElement EncodeResult<T>(string workflow, T result) =>
        JsonCodec.Write(result, typeof(T), "result", onLostBehavior: loss => _execution.Requests.Guard.OnIncompleteRunResult(workflow, loss));

    /// <summary>Reports a field of an input or a signal that its type does not read, or for which its class has generated a value.</summary>
    internal T CheckFields<T>(string subject, JsonElement sent, T value)
    {
        foreach (var ignored in RenamedFields.Find(sent, typeof(T), Lacking.Nothing).Distinct().Take(IgnoredFieldsMax))
        {
            _execution.Requests.Guard.OnIgnoredField(subject, ignored);
        }
        if (RenamedFields.Find(sent, typeof(T), Lacking.SimilarField).FirstOrDefault() is { } miscased)
        {
            _execution.Requests.Guard.OnMiscasedField(subject, miscased);
        }
        if (UnstableDefaults.Find(sent, value) is { } field)
        {
            _execution.Requests.Guard.OnUnstableDefault(subject, field);
        }
        return value;
    }

    private ReceivedSignal<T> ToSignal<T>(string name, WorkflowResponse response) =>
        new(CheckFields($"signal {name}", response.Value, Restore<T>("signal", name, response.Value)), response.Sender is "" ? null : response.Sender);

    /// <summary>Decodes the value of a step, a call, a child or a signal, and reports a type that no longer fits it.</summary>
    private T Restore<T>(string kind, string name, JsonElement stored)
    {
        var guard = _execution.Requests.Guard;
        T value;
        try
        {
            value = JsonCodec.Read<T>(stored, kind switch { "step" => "result", "signal" => "signal", _ => "reply" });
        }
        catch (JsonException error) when (kind == "step")
        {
            // A handler would take this exception for a failure of the step, which has succeeded.
            guard.OnUnreadableResult(name, error);
            throw;
        }
        catch (JsonException)
        {
            // Another program has written the value, so a handler may expect this exception.
            guard.OnUnreadableValue(kind switch { "call" => $"reply of the call {name}", "child" => $"result of the child {name}", _ => $"signal {name}" });
            throw;
        }
        if (kind == "step" && value is null && typeof(T) != typeof(object))
        {
            guard.OnAbsentResult(Nullable.GetUnderlyingType(typeof(T)) ?? typeof(T));
        }
        // After a rollback, old code would lose a new field of a step's result when it passes the result on.
        if (kind != "signal" && RenamedFields.Find(stored, typeof(T), kind == "step" ? Lacking.Nothing : Lacking.RequiredField).FirstOrDefault() is { } field)
        {
            guard.OnRenamedField($"stored result of the operation {name}", field);
        }
        // A reply often has further fields, and omits empty ones.
        foreach (var ignored in kind is "call" or "child" ? RenamedFields.Find(stored, typeof(T), Lacking.Nothing).Distinct().Take(IgnoredFieldsMax) : [])
        {
            guard.OnIgnoredField("result of a call or a child", ignored);
        }
        return value;
    }

    private JsonElement Digest(object? argument) => _execution.Requests.IsExtended ? StepValues.Digest(argument) : default;

    private Func<StepAttempt, Task<T>> Bind<TArgument, T>(string name, TArgument argument, Func<TArgument, StepAttempt, Task<T>> body, bool hasResult)
    {
        var guard = _execution.Requests.Guard;
        return StepArguments.Bind(argument, body, () => guard.OnChangedArgument(Prefix + name), hasResult ? null : () => guard.OnChangedCopy(Prefix + name));
    }

    private static async Task<object?> NoResult(Task body)
    {
        await body;
        return null;
    }

    private async Task<T> RunStepAsync<T>(
        string name, JsonElement arguments, Delegate lambda, Func<StepAttempt, Task<T>> body, Func<Maybe<T>, StepAttempt, Task>? undo, StepOptions? options)
    {
        var checkUndo = WatchUndo(name, undo);
        Task Compensate(UndoOrder order)
        {
            checkUndo?.Invoke();
            return Root.StepAsync(order.Name, attempt => undo(order.Result<T>(), attempt with { StepKey = order.StepKey }));
        }
        var variables = new CapturedValues(lambda, _execution.Ownership);
        Task<object> Attempt(AttemptOrder order) => _execution.NewAttempt(Prefix + name, order).RunAsync(body, variables);
        var captured = _execution.Requests.IsExtended ? variables.Describe() : null;
        var step = NewOperation(name, "step", (options ?? new()).Describe(arguments, captured)) with { Attempt = Attempt };
        return Restore<T>("step", step.Name, (await _execution.RequestAsync(step, undo is null ? null : Compensate)).Value);
    }

    private Func<Maybe<object?>, StepAttempt, Task>? IgnoringResult(string name, Func<StepAttempt, Task>? undo)
    {
        var checkUndo = WatchUndo(name, undo);
        return undo is null ? null : (_, attempt) =>
        {
            checkUndo?.Invoke();
            return undo(attempt);
        };
    }

    /// <summary>Returns a check for variables that change after the undo has captured them, such as that of a for loop.</summary>
    private Action? WatchUndo(string name, Delegate? undo)
    {
        var requested = undo is null ? null : new CapturedValues(undo, _execution.Ownership);
        return requested is null ? null : () =>
        {
            if (requested.FindReplaced(requested.ReadAgain()) is { } stale)
            {
                _execution.Requests.Guard.OnStaleUndoVariable(Prefix + name, stale);
            }
        };
    }

    private Task<T> WaitAsync<T>(string name, TimeSpan? timeout, Func<WorkflowResponse, T> convert)
    {
        async Task<T> Receive() => convert(await RequestAsync(name, "signal", new
        {
            Signal = name,
            TimeoutMs = timeout is null ? null : (long?)Times.DelayMs(timeout),
            MayFollowLoser = _execution.Requests.IsExtended ? (bool?)SignalWaits.MayMissLosers : null,
        }));
        return _execution.Requests.Signals.Add(Prefix + name, name, Receive());
    }

    private void Post(string method, string name, string kind, object content)
    {
        AttemptRunner.RequireOutsideStep(method);
        if (!_execution.Requests.IsExtended)
        {
            throw new InvalidOperationException($"The proxy does not support {method}. Upgrade the proxy.");
        }
        _execution.Requests.Post(name, kind, content);
    }

    private async Task<T> InvokeAsync<T>(string name, string kind, ActorCall<T> call, Func<Maybe<T>, ActorCall?>? undo)
    {
        var checkUndo = WatchUndo(name, undo);
        Task Compensate(UndoOrder order)
        {
            checkUndo?.Invoke();
            return undo(order.Result<T>()) is { } compensation
                ? Root.RequestAsync(order.Name, "call", Describe(compensation))
                : Root.StepAsync(order.Name, _ => Task.CompletedTask);
        }
        return Restore<T>(kind, Prefix + name, (await RequestAsync(name, kind, Describe(call), undo is null ? null : Compensate)).Value);
    }

    private object Describe(ActorCall call) => new
    {
        call.Target.System,
        call.Target.Type,
        call.Target.Key,
        call.Invocation.Action,
        Argument = _execution.Checked(call.Invocation.Argument),
        Metadata = JsonCodec.ValidEntries(call.Metadata, "metadata"),
    };

    private Task<WorkflowResponse> RequestAsync(string name, string kind, object content, Func<UndoOrder, Task>? undo = null) =>
        _execution.RequestAsync(NewOperation(name, kind, content), undo);

    private Operation NewOperation(string name, string kind, object content) =>
        new(JsonCodec.ValidText(Prefix + name, "The operation's name")!, kind, content, _isShielded) { Cancellations = _cancellations };
}
