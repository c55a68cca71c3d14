namespace Callboard;

/// <summary>Warns about branches that nothing waits for: their exceptions, and the work that the loser of a race continues.</summary>
internal sealed class BranchMonitor(ReplayGuard guard)
{
    private readonly Lock _lock = new();

    /// <summary>The tasks that may have ended since the last review.</summary>
    private readonly HashSet<Task> _resumed = [];
    private readonly HashSet<Task> _failed = [];
    private readonly Dictionary<Task, RaceBranch> _runningLosers = [];
    private readonly List<(RaceBranch Branch, string Name, Task Outcome)> _outerOperations = [];

    /// <summary>Executes a task of the scheduler, and checks the async method that it resumes.</summary>
    public bool Execute(Task continuation, Func<Task, bool> execute)
    {
        if (TaskInspector.OwnerOf(continuation.AsyncState) is not { } method)
        {
            return execute(continuation);
        }
        lock (_lock)
        {
            // The function can end within this continuation. A waiter such as Task.WhenAll takes over the method's exception.
            _resumed.UnionWith([method, .. TaskInspector.Waiters(method)]);
        }
        var reader = TaskInspector.IsChannelWait(continuation.AsyncState) ? LoserThatAwaits(method) : null;
        var hasRun = execute(continuation);
        if (reader is not null && !method.IsCanceled && !method.IsFaulted)
        {
            guard.OnLosingReader(reader.Prefix);
        }
        return hasRun;
    }

    public void OnOperation(Operation operation, Task outcome)
    {
        lock (_lock)
        {
            if (operation.Kind is "finish" or "restart")
            {
                ReportUnread();
                // The node now stops all operations.
                _outerOperations.Clear();
            }
            else if (!operation.IsShielded && operation.Kind != "patch")
            {
                _outerOperations.AddRange(RaceBranch.Enclosing()
                    .Where(branch => !operation.Name.StartsWith(branch.Prefix, StringComparison.Ordinal))
                    .Select(branch => (branch, operation.Name, outcome)));
            }
        }
    }

    public async Task FollowLoserAsync(RaceBranch branch, Task task)
    {
        lock (_lock)
        {
            branch.HasLost = true;
            _runningLosers[task] = branch;
        }
        await Execution.ObserveAsync(task);
        lock (_lock)
        {
            _runningLosers.Remove(task);
        }
        ReportBug(task);
    }

    /// <summary>Called when all branches wait, so the function has had its chance to cancel the losers' operations.</summary>
    public void Review()
    {
        lock (_lock)
        {
            _failed.UnionWith(_resumed.Where(TaskInspector.HasUnreadException));
            _resumed.Clear();
            _outerOperations.RemoveAll(it => it.Outcome.IsCompleted);
            foreach (var (branch, name, _) in _outerOperations.Where(it => it.Branch.HasLost))
            {
                guard.OnOuterHandle(name, branch.Prefix);
            }
        }
    }

    /// <summary>Called before the execution is suspended or ends.</summary>
    public void ReportUnread()
    {
        lock (_lock)
        {
            foreach (var task in _failed.Concat(_resumed).Where(TaskInspector.HasUnreadException))
            {
                ReportBug(task);
            }
            _failed.Clear();
        }
    }

    private static bool ComesFromOperation(Exception? error) =>
        error is not null && (ErrorClasses.OperationError(error) is not null || ComesFromOperation(error.InnerException));

    private RaceBranch? LoserThatAwaits(Task method)
    {
        lock (_lock)
        {
            return _runningLosers.Count == 0
                ? null
                : TaskInspector.Dependents(method).Select(task => _runningLosers.GetValueOrDefault(task)).FirstOrDefault(branch => branch is not null);
        }
    }

    private void ReportBug(Task task)
    {
        if (task.Exception?.Flatten().InnerExceptions.FirstOrDefault(error => !ComesFromOperation(error)) is { } bug)
        {
            guard.OnUnreadException(bug);
        }
    }
}
