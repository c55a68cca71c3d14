namespace Callboard;

/// <summary>Warns about branches that nothing waits for: their exceptions, and the work that the loser of a race continues.</summary>
internal sealed class BranchMonitor(ReplayGuard guard)
{
    private readonly Lock _lock = new();
    private readonly Dictionary<Task, RaceBranch> _runningLosers = [];
    private readonly List<(RaceBranch Branch, string Name, Task Outcome)> _outerOperations = [];

    public UnreadErrors Unread { get; } = new(guard);

    /// <summary>Executes a task of the scheduler, and checks the async method that it resumes.</summary>
    public bool Execute(Task continuation, Func<Task, bool> execute)
    {
        if (TaskInspector.OwnerOf(continuation.AsyncState) is not { } method)
        {
            return execute(continuation);
        }
        Unread.OnResume(method);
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
            if (operation.Kind == "restart")
            {
                Unread.OnReturn();
            }
            if (operation.Kind is "finish" or "restart")
            {
                Unread.Report();
                // The node now stops all operations.
                _outerOperations.Clear();
            }
            else if (operation.IsShielded)
            {
                foreach (var branch in RaceBranch.Enclosing())
                {
                    branch.HasCleanUp = true;
                }
            }
            else if (operation.Kind != "patch")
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
        Unread.ReportBug(task);
    }

    /// <summary>Called when all branches wait, so the function has had its chance to cancel the losers' operations.</summary>
    public void Review()
    {
        Unread.Review();
        lock (_lock)
        {
            _outerOperations.RemoveAll(it => it.Outcome.IsCompleted);
            foreach (var (branch, name, _) in _outerOperations.Where(it => it.Branch.HasLost))
            {
                guard.OnOuterHandle(name, branch.Prefix);
            }
        }
    }

    private RaceBranch? LoserThatAwaits(Task method)
    {
        lock (_lock)
        {
            return _runningLosers.Count == 0
                ? null
                : TaskInspector.Dependents(method).Select(task => _runningLosers.GetValueOrDefault(task)).FirstOrDefault(branch => branch is not null);
        }
    }
}
