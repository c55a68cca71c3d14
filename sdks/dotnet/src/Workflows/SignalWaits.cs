using System.Reflection;

namespace Callboard;

/// <summary>
/// Tracks the waits that have lost a Task.WhenAny. The function may still poll such a loser, which cannot be seen. Losers therefore receive
/// their signal until the function has replaced one with a new wait. From then on, they are paused while nothing awaits them.
/// </summary>
internal sealed class SignalWaits(RequestChannel requests, ReplayGuard guard)
{
    /// <summary>No public member shows whether a task is awaited. If the runtime lacks this field, no wait is paused.</summary>
    private static readonly FieldInfo? Continuations = typeof(Task).GetField("m_continuationObject", BindingFlags.Instance | BindingFlags.NonPublic);

    private readonly List<Wait> _waits = [];

    /// <summary>The signals for which the function has replaced a loser.</summary>
    private readonly HashSet<string> _replaced = [];

    /// <summary>For each signal, the name of a loser that has received it.</summary>
    private readonly Dictionary<string, string> _takenBy = [];

    /// <summary>Whether losers are invisible, so that the node must look for them.</summary>
    public static bool MayMissLosers => Continuations is null;

    /// <summary>Adds a wait. The function holds the task, which converts the response.</summary>
    public Task<T> Add<T>(string name, string signal, Task<WorkflowResponse> response, Task<T> task)
    {
        lock (_waits)
        {
            if (_takenBy.Remove(signal, out var loser))
            {
                guard.OnOverlap($"The wait {name} may have missed a signal, which {loser} received after it had lost a Task.WhenAny.");
            }
            _waits.FindLast(it => it.Signal == signal && !it.Task.IsCompleted)?.HasNewSuccessor = true;
            _waits.Add(new(name, signal, response, task));
        }
        return task;
    }

    /// <summary>Called when all branches wait.</summary>
    public void Review()
    {
        lock (_waits)
        {
            foreach (var wait in _waits.Where(it => it.IsLoser && it.Response is { IsCompletedSuccessfully: true, Result.TimedOut: false }))
            {
                _takenBy[wait.Signal] = wait.Name;
            }
            _waits.RemoveAll(wait => wait.Task.IsCompleted);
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

    private void Classify(Wait wait)
    {
        var continuations = Continuations?.GetValue(wait.Task);
        var isAwaited = continuations is List<object?> list ? list.Exists(it => it is not null) : continuations is not null;
        wait.IsLoser = wait.WasAwaited && !isAwaited;
        wait.WasAwaited |= isAwaited;
        if (wait.IsLoser && wait.HasNewSuccessor && _replaced.Add(wait.Signal))
        {
            guard.OnOverlap($"The wait {wait.Name} has lost a Task.WhenAny, and a newer wait has replaced it. It receives no signal until it is awaited again.");
        }
        wait.HasNewSuccessor = false;
    }

    private sealed record Wait(string Name, string Signal, Task<WorkflowResponse> Response, Task Task)
    {
        public bool WasAwaited { get; set; }
        public bool IsLoser { get; set; }
        public bool IsPaused { get; set; }

        /// <summary>Whether the next wait for the signal has begun since the last review.</summary>
        public bool HasNewSuccessor { get; set; }
    }
}
