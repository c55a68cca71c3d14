namespace Callboard;

/// <summary>
/// Reports a step that changes what its lambda captures. The function shares those variables, so only the changes count that
/// occur while no branch runs.
/// </summary>
internal sealed class VariableWatcher(ReplayGuard guard)
{
    /// <summary>
    /// Each outcome reads the variables of the oldest steps twice, up to this total size. The others are compared until a branch
    /// next runs.
    /// </summary>
    private const int RenewedSizeMax = 16 << 10;
    private static readonly TimeSpan QuietWaitMax = TimeSpan.FromMilliseconds(100);

    private readonly Lock _lock = new();
    private readonly List<Watch> _watches = [];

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
            if (_quiet is null)
            {
                return;
            }
            var size = 0;
            foreach (var watch in _watches)
            {
                if (size < RenewedSizeMax || !watch.HasBegun)
                {
                    size += watch.Values.Size;
                    watch.Begin(watch.Values.ReadAgain());
                }
            }
            _quiet.SetResult();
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
            var watch = new Watch(step, requested.ReadAgain());
            if (requested.FindReplaced(watch.Values) is { } stale)
            {
                guard.OnStaleVariable(step, stale);
            }
            if (_quiet is null)
            {
                watch.Begin(watch.Values);
            }
            _watches.Add(watch);
            return watch;
        }
    }

    private void Remove(Watch watch)
    {
        lock (_lock)
        {
            _watches.Remove(watch);
            Check(watch);
        }
    }

    private void Check(Watch watch)
    {
        if (watch.End() is { } changed)
        {
            guard.OnChangedVariable(watch.Step, changed);
        }
    }

    private sealed class Watch(string step, CapturedValues values)
    {
        private bool _isQuiet;

        public string Step => step;
        public CapturedValues Values { get; private set; } = values;
        public bool HasBegun { get; private set; }

        public void Begin(CapturedValues current)
        {
            Values = current;
            HasBegun = true;
            _isQuiet = true;
        }

        /// <summary>Ends a period without a running branch. Returns a variable that has changed in it.</summary>
        public string? End()
        {
            var changed = _isQuiet ? Values.FindChanged(Values.ReadAgain()) : null;
            _isQuiet = false;
            return changed;
        }
    }
}
