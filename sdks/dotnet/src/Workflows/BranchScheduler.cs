namespace Callboard;

/// <summary>Runs the code of one execution on one thread at a time, and hands over an outcome only when all branches wait.</summary>
internal sealed class BranchScheduler(ReplayGuard guard, BranchMonitor monitor, VariableWatcher variables, Action onSettled) : TaskScheduler
{
    private static readonly TimeSpan BlockingCheckInterval = TimeSpan.FromSeconds(5);

    [ThreadStatic]
    private static BranchScheduler? _running;

    private readonly Queue<Task> _runnable = new();
    private readonly Dictionary<long, Func<Task>> _outcomes = [];
    private long _nextSequence;
    private bool _isPumping;
    private volatile RunningTask? _active;

    /// <summary>The guard of the execution whose code the current thread runs.</summary>
    public static ReplayGuard? RunningGuard => _running?.Guard;

    public bool IsCurrent => _running == this;

    public override int MaximumConcurrencyLevel => 1;

    private ReplayGuard Guard => guard;

    /// <summary>Queues code behind the runnable branches.</summary>
    public Task<T> Start<T>(Func<T> code) => Task.Factory.StartNew(_ => code(), this, CancellationToken.None, TaskCreationOptions.DenyChildAttach, this);

    /// <summary>Runs the outcome at its place in the sequence. Nothing else runs until its task has completed.</summary>
    public void Deliver(long sequence, Func<Task> outcome) => Change(() => _outcomes[sequence] = outcome);

    /// <summary>Warns if two checks in a row find the same task blocked. A read of a pending operation's Result never ends.</summary>
    public Timer WatchForBlocking()
    {
        RunningTask? previous = null;
        void Check(object? state)
        {
            var blocked = _active is { } active && active.Thread.ThreadState.HasFlag(ThreadState.WaitSleepJoin) ? active : null;
            if (blocked is not null && blocked == previous)
            {
                guard.OnBlockedThread();
            }
            previous = blocked;
        }
        return new(Check, null, BlockingCheckInterval, BlockingCheckInterval);
    }

    protected override void QueueTask(Task task)
    {
        if (!IsCurrent && task.AsyncState != this)
        {
            guard.OnForeignWakeUp();
        }
        Change(() => _runnable.Enqueue(task));
    }

    protected override bool TryExecuteTaskInline(Task task, bool taskWasPreviouslyQueued) => IsCurrent && monitor.Execute(task, TryExecuteTask);

    protected override IEnumerable<Task>? GetScheduledTasks() => null;

    private void Change(Action change)
    {
        lock (_runnable)
        {
            change();
            if (!_isPumping)
            {
                _isPumping = true;
                ThreadPool.UnsafeQueueUserWorkItem(state => _ = PumpAsync(), null);
            }
        }
    }

    private async Task PumpAsync()
    {
        while (TryTake(out var task, out var outcome))
        {
            if (task is null)
            {
                onSettled();
                await outcome!().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                continue;
            }
            variables.OnBranchRunning();
            _running = this;
            monitor.Execute(task, TryExecuteTask);
            (_running, _active) = (null, null);
            if (!HasRunnable())
            {
                variables.OnBranchesWaiting();
            }
        }
    }

    private bool HasRunnable()
    {
        lock (_runnable)
        {
            return _runnable.Count > 0;
        }
    }

    private bool TryTake(out Task? task, out Func<Task>? outcome)
    {
        lock (_runnable)
        {
            outcome = null;
            _isPumping = _runnable.TryDequeue(out task) || _outcomes.Remove(_nextSequence, out outcome);
            _nextSequence += outcome is null ? 0 : 1;
            _active = task is null ? null : new(task, Thread.CurrentThread);
            return _isPumping;
        }
    }

    private sealed record RunningTask(Task Task, Thread Thread);
}
