namespace Callboard;

/// <summary>
/// Warns about exceptions that no await receives. The function may await a branch much later, so a failure, which is an
/// operation's error or an ActorException, counts only once the function has returned. Any other exception is a bug.
/// </summary>
internal sealed class UnreadErrors(ReplayGuard guard)
{
    private readonly Lock _lock = new();

    /// <summary>The tasks that may have ended since the last review.</summary>
    private readonly HashSet<Task> _resumed = [];
    private readonly HashSet<Task> _failed = [];

    /// <summary>The branches of races that have failed after they began to clean up, and have not won.</summary>
    private readonly HashSet<Task> _failedCleanUps = [];

    /// <summary>The waiters of each task that has several. One of them may catch the error that ends the others.</summary>
    private readonly Dictionary<Task, Task[]> _shared = [];
    private bool _hasReturned;

    /// <summary>Called before an async method continues, because the function can end within that continuation.</summary>
    public void OnResume(Task method)
    {
        lock (_lock)
        {
            // A waiter such as Task.WhenAll takes over the method's exception.
            var waiters = TaskInspector.Waiters(method);
            _resumed.UnionWith([method, .. waiters]);
            if (waiters.Length > 1)
            {
                _shared[method] = waiters;
            }
        }
    }

    public void OnRaceBranchEnded(RaceBranch branch, Task task)
    {
        lock (_lock)
        {
            // Only the race itself waits for this task.
            _shared.Remove(task);
            if (branch.HasCleanUp && task.IsFaulted)
            {
                _failedCleanUps.Add(task);
            }
        }
    }

    public void OnRaceWon(Task winner)
    {
        lock (_lock)
        {
            _failedCleanUps.Remove(winner);
        }
    }

    /// <summary>Called when the function returns normally or restarts.</summary>
    public void OnReturn()
    {
        lock (_lock)
        {
            _hasReturned = true;
        }
    }

    /// <summary>Called when all branches wait.</summary>
    public void Review()
    {
        lock (_lock)
        {
            _failed.UnionWith(_resumed.Where(TaskInspector.HasUnreadException));
            foreach (var task in _resumed.Where(task => !task.IsFaulted))
            {
                _shared.Remove(task);
            }
            _resumed.Clear();
            // The losers of races still clean up after the return.
            if (_hasReturned)
            {
                Report();
            }
        }
    }

    /// <summary>Called before the execution is suspended or ends.</summary>
    public void Report()
    {
        lock (_lock)
        {
            var unread = _failed.Concat(_resumed).Where(TaskInspector.HasUnreadException).ToList();
            unread.ForEach(ReportBug);
            if (_hasReturned && unread.Concat(_failedCleanUps).SelectMany(Failures).Except(Caught()).FirstOrDefault() is { } it)
            {
                guard.OnUnreadFailure(it);
            }
            foreach (var task in unread.Where(task => _hasReturned || !Failures(task).Any()))
            {
                // This read keeps the runtime from reporting the exception as unobserved.
                _ = task.Exception;
            }
            _failed.RemoveWhere(task => !TaskInspector.HasUnreadException(task));
        }
    }

    public void ReportBug(Task task)
    {
        if (TaskInspector.PeekExceptions(task).FirstOrDefault(error => OriginOf(error) is null) is { } bug)
        {
            guard.OnUnreadException(bug);
        }
    }

    private static CallboardException? OriginOf(Exception? error) =>
        error is null ? null : ErrorClasses.OperationError(error) ?? OriginOf(error.InnerException);

    private static IEnumerable<CallboardException> Failures(Task task) => TaskInspector.PeekExceptions(task)
        .Select(OriginOf).OfType<CallboardException>().Where(error => error.Reason is not ("OPERATION_STOPPED" or "RUN_CANCELLED"));

    private IEnumerable<CallboardException> Caught() => _shared
        .Where(it => !TaskInspector.HasUnreadException(it.Key) && it.Value.Any(waiter => !waiter.IsFaulted))
        .SelectMany(it => Failures(it.Key));
}
