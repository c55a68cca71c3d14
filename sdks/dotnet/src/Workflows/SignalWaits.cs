using System.Reflection;

namespace Callboard;

/// <summary>Pauses a wait that has lost a Task.WhenAny until it is awaited again, because it would take a signal that nothing reads.</summary>
internal sealed class SignalWaits(RequestChannel requests)
{
    /// <summary>No public member shows whether a task is awaited. If the runtime lacks this field, no wait is paused.</summary>
    private static readonly FieldInfo? Continuations = typeof(Task).GetField("m_continuationObject", BindingFlags.Instance | BindingFlags.NonPublic);

    private readonly List<Wait> _waits = [];

    public Task<T> Add<T>(string name, Task<T> task)
    {
        lock (_waits)
        {
            _waits.Add(new(name, task));
        }
        return task;
    }

    /// <summary>Called when all branches wait.</summary>
    public void Review()
    {
        lock (_waits)
        {
            _waits.RemoveAll(wait => wait.Task.IsCompleted);
            foreach (var wait in _waits)
            {
                var continuations = Continuations?.GetValue(wait.Task);
                var isAwaited = continuations is List<object?> list ? list.Exists(it => it is not null) : continuations is not null;
                var pauses = wait.WasAwaited && !isAwaited;
                wait.WasAwaited |= isAwaited;
                if (pauses != wait.IsPaused)
                {
                    requests.Post(wait.Name, "pause", wait.IsPaused = pauses);
                }
            }
        }
    }

    private sealed record Wait(string Name, Task Task)
    {
        public bool WasAwaited { get; set; }
        public bool IsPaused { get; set; }
    }
}
