using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Tracing;

namespace Callboard;

/// <summary>Reports the code of an execution that a replay may not repeat.</summary>
internal sealed class ReplayGuard(RequestChannel requests, Action<string, Exception?> log)
{
    private const string ForeignWait = "FOREIGN_WAIT";
    private const string NativeConcurrency = "NATIVE_CONCURRENCY";
    private const string OverlappingWaits = "OVERLAPPING_WAITS";
    private const string OuterHandle = "OUTER_HANDLE";
    private const string UnreadException = "UNREAD_EXCEPTION";
    private const string ArgumentsChanged = "ARGUMENTS_CHANGED";
    private const string ErrorNotRestored = "ERROR_NOT_RESTORED";
    private const string FieldIgnored = "FIELD_IGNORED";
    private const string FieldNotStored = "FIELD_NOT_STORED";
    private const string FieldNotRestored = "FIELD_NOT_RESTORED";
    private const string ValueNotRestored = "VALUE_NOT_RESTORED";
    private const string UnstableDefault = "UNSTABLE_DEFAULT";
    private const string ThreadPoolWaits = "I/O or of the thread pool (such as Task.Run, Task.WhenEach, ReadAllAsync, RunContinuationsAsynchronously "
        + "or ConfigureAwait(false))";
    private const string TimerClass = "TimerQueue";
    private const string Remedy = "depends on an event that a replay cannot repeat. Use SleepAsync, RaceAsync or the operation's timeout, or a step.";

    /// <summary>The runtime's classes behind Task.WhenAny and Task.WaitAsync.</summary>
    private static readonly string[] Races = ["WhenAnyPromise", "CompleteOnInvokePromise", "CancellationPromise"];
    private static readonly Lazy<TimerListener> Listener = new();

    private readonly ConcurrentDictionary<string, bool> _warned = new();
    private volatile NativeTimer? _lastDue;
    private volatile bool _timerHasWon;

    /// <summary>The runtime does not report that a timer was cancelled, so the wait is uncertain.</summary>
    public object? PendingWait => _lastDue is { } timer && timer.DueAt > Environment.TickCount64 ? new { timer.Description, Uncertain = true } : null;

    public static bool IsOnTimer => new StackTrace().ToString().Contains(TimerClass);

    public static void ListenForTimers() => _ = Listener.Value;

    /// <summary>Called on the thread that wakes a branch from outside the scheduler.</summary>
    public void OnForeignWakeUp()
    {
        var stack = new StackTrace().ToString();
        var isTimer = stack.Contains(TimerClass);
        if (isTimer && requests.HasPending && Races.Any(stack.Contains))
        {
            _timerHasWon = true;
        }
        else if (isTimer || !_warned.ContainsKey(NativeConcurrency))
        {
            Warn(ForeignWait, () => $"An await of {(isTimer ? "Task.Delay" : ThreadPoolWaits)} {Remedy}");
        }
    }

    public void OnCancellation()
    {
        if (IsOnTimer)
        {
            _timerHasWon = true;
            Block(_lastDue?.Description ?? "CancellationTokenSource.CancelAfter");
        }
    }

    public void OnNativeCall(string subject) => Warn(NativeConcurrency, () =>
        $"{subject} at {ApplicationCall().Place} runs outside the workflow's scheduler, so a replay may run it in another order. "
        + "Outside a step, avoid Task.Run, Parallel, CancelAsync and ConfigureAwait(false).");

    public void OnNativeValue(NativeValue value) => Warn(value.IsClock ? "NATIVE_CLOCK" : "NATIVE_RANDOM", () =>
        $"{value.Place} uses {value.Call} outside a step, so a replay gets another value. "
        + (value.IsClock ? "Use NowAsync, or a Stopwatch for a metric." : "Generate the value in a step."));

    public void OnOverlap(string problem) => Warn(OverlappingWaits, () => $"{problem} Use RaceAsync or the signal's timeout, or cancel the loser.");

    public void OnBlockedThread() => Warn(ForeignWait, () =>
        "The function blocks its thread, so no operation can end. Replace .Result, .Wait() or Thread.Sleep with an await, or move the code into a step.");

    public void OnLosingReader(string prefix) => Warn(OverlappingWaits, () =>
        $"The branch {prefix.TrimEnd('/')} has lost its race, but still waits on a channel, and can take an item. "
        + "Wait with the handle that the branch receives, or cancel the wait after the race.");

    public void OnOuterHandle(string operation, string prefix) => Warn(OuterHandle, () =>
        $"The operation {operation} continues although its branch {prefix.TrimEnd('/')} has lost a race. Use the handle that the branch receives.");

    public void OnChangedArgument(string step) => Warn(ArgumentsChanged, () =>
        $"The argument of the step {step} cannot be copied, and has changed while the step ran. A replay skips the step, so return the new value instead.");

    public void OnChangedCopy(string step) => Warn(ArgumentsChanged, () =>
        $"The step {step} has changed its copy of the argument, which the function does not see. Return the new value instead.");

    public void OnChangedVariable(string step, string variable) => Warn(ArgumentsChanged, () =>
        $"The variable {variable} has changed during the step {step}. A replay skips the step, so return the new value instead.");

    public void OnStaleVariable(string step, string variable) => Warn(ArgumentsChanged, () =>
        $"The step {step} reads the variable {variable}, which has changed since the function requested the step. Pass the value with StepWithAsync.");

    public void OnStaleUndoVariable(string operation, string variable) => Warn(ArgumentsChanged, () =>
        $"The undo of {operation} reads the variable {variable}, which has changed since the function requested that operation. Copy it into a new local.");

    public void OnRefusedCleanUp(string operation) => Warn("STEP_NOT_AWAITED", () =>
        $"The operation \"{operation}\" has not run, because its token was cancelled. If it is a clean-up, request it with wf.Shielded(). "
        + "Otherwise, do not catch the error of a stopped operation.");

    public void OnLostFields(string operation, string fields) => Warn(ErrorNotRestored, () =>
        $"The error of the operation {operation} has lost data in {fields}. The journal omits credentials, large values, and values that JSON "
        + "cannot restore exactly. Inspect the exception inside the step, or give such fields plain data types.");

    public void OnChangedError(string operation, string change) => Warn(ErrorNotRestored, () =>
        $"The error of the operation {operation} has {change}, which this program lacks, so a handler may take another path. "
        + "If you have renamed or moved it, keep the old name until this run has finished.");

    public void OnIncompleteResult(string step, string loss) => Warn(FieldNotStored, () => $"The result of the step {step} contains {loss}.");

    public void OnIncompleteInput(string receiver, string loss) => Warn(FieldNotStored, () => $"The input of {receiver} contains {loss}.");

    /// <summary>The node passes this notice on to the run's parents.</summary>
    public void OnIncompleteRunResult(string workflow, string loss) => Warn("RESULT_NOT_STORED", () => $"The result of the child {workflow} contains {loss}.");

    /// <summary>Blocks the run. Callers see notices, so only the log has the exception, which may quote the result.</summary>
    public void OnUnreadableResult(string step, Exception error)
    {
        var finding = $"The stored result of the step {step} does not fit its type";
        log($"{finding}.", error);
        requests.Post("", "notice", new { Reason = ValueNotRestored, Message = $"{finding} (see the host's log). Deploy code that can read it.", Blocks = true });
    }

    public void OnUnreadableValue(string subject) => Warn(ValueNotRestored, () =>
        $"The {subject} does not fit its type. If a deploy has changed that type, the run may have taken another path.");

    public void OnRenamedField(string subject, string field) => Warn(FieldNotRestored, () =>
        $"The {subject} has the field {field}, which its type no longer reads. "
        + "If you have renamed or removed the field, read the old name too.");

    /// <summary>The node compares these notices with those of the first execution, so it needs one for each field.</summary>
    public void OnIgnoredField(string subject, string field) => Warn(FieldIgnored, key: $"{subject}/{field}", message: () =>
        $"The {subject} has the field {field}, which its type no longer reads. If you have renamed or removed the field, read the old name too.");

    public void OnMiscasedField(string subject, string field) => Warn(FieldNotRestored, () =>
        $"The {subject} has the field {field}, which its type reads only in another case, so the function has received the default. "
        + "JSON names are in camel case, unless [JsonPropertyName] sets them.");

    /// <summary>Like an ignored field, this becomes a warning only if the first execution has not reported it.</summary>
    public void OnAbsentResult(Type type) => Warn(FieldIgnored, key: $"{type}", message: () =>
        $"A step that returns {type.Name} has no stored result, so the function has received null. "
        + "If a deploy has given the step its result, guard that change with PatchedAsync.");

    public void OnUnstableDefault(string subject, string field) => Warn(UnstableDefault, () =>
        $"The {subject} lacks the field {field}, whose default has another value in each replay. Let the caller send the field, or generate the value in a step.");

    /// <summary>Callers see warnings, so only the log has the exception's message.</summary>
    public void OnUnreadException(Exception error) => Warn(UnreadException, () =>
    {
        log("A branch of the workflow threw an exception that nothing has awaited.", error);
        return $"A branch threw {error.GetType().Name} at {ApplicationCall(new(error, fNeedFileInfo: true)).Place}, and no await has received it. "
            + "The host's log has the details.";
    });

    public void OnUnreadFailure(CallboardException error) => Warn(UnreadException, () =>
    {
        var subject = error.Metadata.TryGetValue("operation", out var name) ? $"The operation {name}" : "A branch";
        return $"{subject} failed with {error.Reason}, and the function has not read that error. "
            + "Await the branch, or handle the error inside it.";
    });

    /// <summary>Blocks the run, and returns true, if a native timer has won a race that an operation would win in a replay.</summary>
    public bool BlocksNextOperation()
    {
        var blocks = _timerHasWon && requests.IsExtended;
        if (blocks)
        {
            Block(_lastDue?.Description ?? "Task.Delay");
        }
        return blocks;
    }

    public void Block(string construct) => requests.Post("", "notice", new { Reason = ForeignWait, Message = $"{construct} {Remedy}", Blocks = true });

    private void OnTimer(int dueMs)
    {
        var (method, place) = ApplicationCall();
        var timer = new NativeTimer($"{method} at {place}", Environment.TickCount64 + (uint)dueMs);
        _lastDue = _lastDue?.DueAt > timer.DueAt ? _lastDue : timer;
        Warn(ForeignWait, () => $"{timer.Description} {Remedy}");
    }

    private void Warn(string reason, Func<string> message, string? key = null)
    {
        if (_warned.TryAdd(key ?? reason, true))
        {
            requests.Post("", "notice", new { Reason = reason, Message = message() });
        }
    }

    /// <summary>Returns the method of the runtime or the SDK that the application has called, and the place of that call.</summary>
    private static (string Method, string Place) ApplicationCall(StackTrace? stack = null)
    {
        var called = "";
        foreach (var frame in (stack ?? new(fNeedFileInfo: true)).GetFrames())
        {
            if (frame.GetMethod() is not { DeclaringType: { } type } method)
            {
                continue;
            }
            if (type.Assembly != typeof(ReplayGuard).Assembly && type.Namespace?.Split('.')[0] != nameof(System))
            {
                return (called, frame.GetFileName() is { } file ? $"{Path.GetFileName(file)}:{frame.GetFileLineNumber()}" : $"{type}");
            }
            called = $"{type.Name.Split('`')[0]}.{method.Name}";
        }
        return (called, "an unknown place");
    }

    private sealed record NativeTimer(string Description, long DueAt);

    /// <summary>The runtime reports each timer to this listener, on the thread that sets it.</summary>
    private sealed class TimerListener : EventListener
    {
        private const EventKeywords ThreadTransfer = (EventKeywords)0x10;
        private const int TimerKind = 1;

        protected override void OnEventSourceCreated(EventSource eventSource)
        {
            if (eventSource.Name == "System.Diagnostics.Eventing.FrameworkEventSource")
            {
                EnableEvents(eventSource, EventLevel.Informational, ThreadTransfer);
            }
        }

        protected override void OnEventWritten(EventWrittenEventArgs eventData)
        {
            if (BranchScheduler.RunningGuard is { } guard && eventData is { EventName: "ThreadTransferSend", Payload: [_, TimerKind, _, _, int dueMs, _] })
            {
                guard.OnTimer(dueMs);
            }
        }
    }
}
