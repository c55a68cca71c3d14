namespace Callboard;

/// <summary>A thread outside the scheduler that has begun an operation. If the outcome preceded its await, it would continue unobserved.</summary>
internal sealed class NativeCaller
{
    private static readonly AsyncLocal<bool> InFunction = new(change =>
    {
        if (!change.CurrentValue && _current is not null)
        {
            _current._hasLeft = true;
            _current = null;
        }
    });

    [ThreadStatic]
    private static NativeCaller? _current;

    private readonly Thread _thread = Thread.CurrentThread;
    private volatile bool _hasLeft = !InFunction.Value;

    public static NativeCaller Current => InFunction.Value ? _current ??= new() : new();

    /// <summary>Marks the calling method, and the tasks that it starts, as code of a workflow function.</summary>
    public static void EnterFunction() => InFunction.Value = true;

    /// <summary>Returns whether the thread has left the function's code, or is blocked.</summary>
    public bool Waits() => _hasLeft || _thread == Thread.CurrentThread || (_thread.ThreadState & (ThreadState.WaitSleepJoin | ThreadState.Stopped)) != 0;
}
