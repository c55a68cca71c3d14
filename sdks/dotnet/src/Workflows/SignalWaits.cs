namespace Callboard;

/// <summary>
/// Tracks the waits that have lost a Task.WhenAny. The function may still poll such a loser, which cannot be seen. Losers therefore receive
/// their signal until the function has replaced one with a new wait. From then on, they are paused while nothing awaits them.
/// </summary>
internal sealed class SignalWaits(RequestChannel requests, ReplayGuard guard)
{
    private readonly List<Wait> _waits = [];

    /// <summary>The signals for which the function has replaced a loser.</summary>
    private readonly HashSet<string> _replaced = [];

    /// <summary>For each signal, a wait that has received it, and the task through which that wait had lost.</summary>
    private readonly Dictionary<string, (string Name, Task Loser)> _takenBy = [];

    /// <summary>Whether losers are invisible, so that the node must look for them.</summary>
    public static bool MayMissLosers => !TaskInspector.SeesContinuations;

    /// <summary>Adds a wait, with the task that the function holds.</summary>
    public Task<T> Add<T>(string name, string signal, Task<T> task)
    {
        lock (_waits)
        {
            _waits.FindLast(it => it.Signal == signal && !it.Task.IsCompleted)?.HasNewSuccessor = true;
            _waits.Add(new(name, signal, task));
        }
        return task;
    }

    /// <summary>Called just before a wait receives its signal.</summary>
    public void BeforeReceipt(string name)
    {
        lock (_waits)
        {
            if (_waits.Find(it => it.Name == name) is { } wait && LoserOf(wait) is { } loser)
            {
                TaskInspector.TrackReads(loser);
                _takenBy[wait.Signal] = (name, loser);
            }
        }
    }

    /// <summary>Called when all branches wait.</summary>
    public void Review()
    {
        lock (_waits)
        {
            _waits.RemoveAll(wait => wait.Task.IsCompleted);
            _waits.ForEach(CheckMissed);
            _waits.ForEach(Classify);
            foreach (var wait in _waits)
            {
                var pauses = wait.IsLoser && _replaced.Contains(wait.Signal);
                if (pauses != wait.IsPaused)
                {
                    wait.IsPaused = pauses;
                    requests.Post(wait.Name, "pause", pauses);
                }
            }
        }
    }

    /// <summary>Called when the function returns normally or restarts. A losing method without a result has handled its signal itself.</summary>
    public void OnReturn()
    {
        lock (_waits)
        {
            foreach (var (name, _) in _takenBy.Values.Where(it => TaskInspector.HasResult(it.Loser) && !TaskInspector.WasRead(it.Loser)))
            {
                guard.OnOverlap($"The wait {name} has received a signal after it had lost a Task.WhenAny, and the function has not read it.");
            }
        }
    }

    /// <summary>Returns the wait's own task, or that of an enclosing async method, if it has lost and nothing else reads the wait.</summary>
    private static Task? LoserOf(Wait wait)
    {
        var outermost = TaskInspector.Dependents(wait.Task).Where(task => TaskInspector.Waiters(task) is []).ToList();
        return outermost.TrueForAll(TaskInspector.HasLost) ? outermost.FirstOrDefault() : null;
    }

    private void CheckMissed(Wait wait)
    {
        // A loser that waits again is a listener, which misses nothing.
        if (wait.IsNew && _takenBy.TryGetValue(wait.Signal, out var taken) && LoserOf(wait) is null
            && (taken.Loser.IsCompleted ? !TaskInspector.WasRead(taken.Loser) : TaskInspector.HasLost(taken.Loser)))
        {
            guard.OnOverlap($"The wait {wait.Name} may have missed a signal, which {taken.Name} received after it had lost a Task.WhenAny.");
        }
        wait.IsNew = false;
    }

    private void Classify(Wait wait)
    {
        wait.IsLoser = TaskInspector.HasLost(wait.Task);
        if (wait.IsLoser && wait.HasNewSuccessor && _replaced.Add(wait.Signal))
        {
            guard.OnOverlap($"The wait {wait.Name} has lost a Task.WhenAny, and a newer wait has replaced it. It receives no signal until it is awaited again.");
        }
        wait.HasNewSuccessor = false;
    }

    private sealed record Wait(string Name, string Signal, Task Task)
    {
        public bool IsNew { get; set; } = true;
        public bool IsLoser { get; set; }
        public bool IsPaused { get; set; }

        /// <summary>Whether the next wait for the signal has begun since the last review.</summary>
        public bool HasNewSuccessor { get; set; }
    }
}
