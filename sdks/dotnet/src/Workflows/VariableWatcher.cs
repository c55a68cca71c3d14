namespace Callboard;

/// <summary>
/// Reports a step that changes what its lambda captures. The function shares those variables, so only the changes count that
/// occur while no branch runs.
/// </summary>
internal sealed class VariableWatcher(ReplayGuard guard)
{
    /// <summary>Each outcome reads all watched variables twice, so their total size is limited.</summary>
    private const int SizeMax = 16 << 10;
    private static readonly TimeSpan QuietWaitMax = TimeSpan.FromMilliseconds(100);

    private readonly Lock _lock = new();
    private readonly HashSet<Watch> _watches = [];
    private int _size;

    /// <summary>Completes when no branch runs any more. It is null while none does.</summary>
    private TaskCompletionSource? _quiet;

    public void OnBranchRunning()
    {
        lock (_lock)
        {
            if (_quiet is null)
            {
                _quiet = new(TaskCreationOptions.RunContinuationsAsynchronously);
                foreach (var watch in _watches)
                {
                    Check(watch);
                }
            }
        }
    }

    public void OnBranchesWaiting()
    {
        lock (_lock)
        {
            foreach (var watch in _quiet is null ? [] : _watches)
            {
                watch.Values = watch.Values.ReadAgain();
            }
            _quiet?.SetResult();
            _quiet = null;
        }
    }

    /// <summary>Runs an attempt. <paramref name="requested"/> has the variables as they were when the function requested the step.</summary>
    public async Task<T> RunAsync<T>(string step, CapturedValues requested, Func<Task<T>> body)
    {
        if (requested.Size == 0)
        {
            return await body();
        }
        // A short body could otherwise end while a branch runs.
        await Execution.ObserveAsync((Volatile.Read(ref _quiet)?.Task ?? Task.CompletedTask).WaitAsync(QuietWaitMax));
        var watch = Add(step, requested);
        try
        {
            return await body();
        }
        finally
        {
            Remove(watch);
        }
    }

    private Watch Add(string step, CapturedValues requested)
    {
        lock (_lock)
        {
            var watch = new Watch(step, requested.Size) { Values = requested.ReadAgain() };
            if (requested.FindReplaced(watch.Values) is { } stale)
            {
                guard.OnStaleVariable(step, stale);
            }
            if (_size < SizeMax)
            {
                _watches.Add(watch);
                _size += watch.Size;
            }
            return watch;
        }
    }

    private void Remove(Watch watch)
    {
        lock (_lock)
        {
            if (!_watches.Remove(watch))
            {
                return;
            }
            _size -= watch.Size;
            if (_quiet is null)
            {
                Check(watch);
            }
        }
    }

    private void Check(Watch watch)
    {
        if (watch.Values.FindChanged(watch.Values.ReadAgain()) is { } changed)
        {
            guard.OnChangedVariable(watch.Step, changed);
        }
    }

    private sealed class Watch(string step, int size)
    {
        public string Step => step;
        public int Size => size;
        public required CapturedValues Values { get; set; }
    }
}
