using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Tracing;

namespace Callboard;

/// <summary>Reports the code of an execution that a replay may not repeat.</summary>
internal sealed class ReplayGuard(RequestChannel requests)
{
    private const string ForeignWait = "FOREIGN_WAIT";
    private const string NativeConcurrency = "NATIVE_CONCURRENCY";
    private const string OverlappingWaits = "OVERLAPPING_WAITS";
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
            Warn(ForeignWait, () => $"An await of {(isTimer ? "Task.Delay" : "Task.Run, of I/O or of code with ConfigureAwait(false)")} {Remedy}");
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

    public void OnOverlap(string problem) => Warn(OverlappingWaits, () => $"{problem} Use RaceAsync or the signal's timeout, or cancel the loser.");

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

    private void Warn(string reason, Func<string> message)
    {
        if (_warned.TryAdd(reason, true))
        {
            requests.Post("", "notice", new { Reason = reason, Message = message() });
        }
    }

    /// <summary>Returns the method of the runtime or the SDK that the application has called, and the place of that call.</summary>
    private static (string Method, string Place) ApplicationCall()
    {
        var called = "";
        foreach (var frame in new StackTrace(fNeedFileInfo: true).GetFrames())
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
