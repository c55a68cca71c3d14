using System.Runtime.InteropServices;

namespace Callboard;

/// <summary>Posts the values of one writer in batches, as docs/stream-protocol.md describes. The proxy repeats failed writes.</summary>
internal sealed class StreamSender : IDisposable
{
    private const int ValueBytesMax = 128 << 10;
    /// <summary>Leaves room for the brackets of the list.</summary>
    private const int BatchBytesMax = (192 << 10) - 2;
    private const int QueueBytesMax = 1 << 20;

    private static readonly TimeSpan BatchInterval = TimeSpan.FromMilliseconds(100);

    private readonly Func<long, List<JsonElement>, Task<bool>> _post;
    private readonly CancellationTokenSource _ended = new();
    private readonly CancellationTokenRegistration _abort;
    private readonly Queue<JsonElement> _queue = new();
    private readonly Lock _lock = new();
    /// <summary>Completes at the next change of the fields below.</summary>
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    /// <summary>The size of the queue and of the batch in flight, with a comma for each value.</summary>
    private int _unsentBytes;
    private bool _isOpen;
    private bool _isClosing;
    private bool _hasEnded;
    private Exception? _failure;
    private bool _isFailureReported;

    public StreamSender(Callbacks callbacks, ActorId stream, string part, CancellationToken aborted)
    {
        var writer = Guid.NewGuid().ToString();
        // A nullable 0 is not omitted.
        _post = (sequence, values) => callbacks.WriteStreamAsync(new { stream.Type, stream.Key, part, writer, Sequence = (long?)sequence, values });
        _abort = aborted.Register(Dispose);
    }

    public bool Stopped { get; private set; }

    public CancellationToken Token => _ended.Token;

    public Task OpenAsync()
    {
        _ = Task.Run(SendBatchesAsync);
        return ReportAsync(() => _isOpen);
    }

    public async Task WriteAsync(JsonElement value)
    {
        var size = SizeOf(value) - 1;
        Change(() =>
        {
            if (_isClosing && _failure is null)
            {
                throw new InvalidOperationException("The stream's writer is closed.");
            }
            if (!_hasEnded && size <= ValueBytesMax)
            {
                _queue.Enqueue(value);
                _unsentBytes += size + 1;
            }
        });
        // The error for a large value may end the turn, and the stream must keep the earlier values.
        await ReportAsync(() => _unsentBytes <= (size > ValueBytesMax ? 0 : QueueBytesMax)).ConfigureAwait(false);
        if (size > ValueBytesMax && !Stopped)
        {
            var message = $"A stream's value has {size} bytes, but the limit is {ValueBytesMax}. Split the value.";
            throw new CallboardException("PAYLOAD_TOO_LARGE", message, ErrorCode.InvalidArgument);
        }
    }

    public Task CloseAsync()
    {
        Change(() => _isClosing = true);
        return _isFailureReported ? Task.CompletedTask : ReportAsync(() => false);
    }

    /// <summary>Drops the queued values. The token stays usable, so its source is not disposed of.</summary>
    public void Dispose() => End(new OperationCanceledException("The turn or the step that writes to the stream has ended."));

    private static int SizeOf(JsonElement value) => JsonMarshal.GetRawUtf8Value(value).Length + 1;

    private async Task SendBatchesAsync()
    {
        try
        {
            // The empty first batch replaces the earlier attempt, and reports an early stop.
            List<JsonElement>? batch = [];
            var pause = Task.CompletedTask;
            for (var sequence = 0L; batch is not null; sequence++)
            {
                Stopped = await _post(sequence, batch).ConfigureAwait(false);
                if (Stopped)
                {
                    break;
                }
                Change(() => (_isOpen, _unsentBytes) = (true, _unsentBytes - batch.Sum(SizeOf)));
                await WaitAsync(() => _isClosing || _unsentBytes > BatchBytesMax || pause.IsCompleted, pause).ConfigureAwait(false);
                await WaitAsync(() => _isClosing || _queue.Count > 0).ConfigureAwait(false);
                batch = TakeBatch();
                pause = Task.Delay(BatchInterval);
            }
            End(null);
        }
        catch (Exception error)
        {
            End(error);
        }
    }

    /// <summary>Returns null if nothing is left to send.</summary>
    private List<JsonElement>? TakeBatch()
    {
        lock (_lock)
        {
            List<JsonElement> batch = [];
            for (var size = 0; _queue.TryPeek(out var next) && (size += SizeOf(next)) <= BatchBytesMax;)
            {
                batch.Add(_queue.Dequeue());
            }
            return batch.Count > 0 ? batch : null;
        }
    }

    private void End(Exception? failure) => Change(() =>
    {
        if (!_hasEnded)
        {
            (_hasEnded, _failure) = (true, failure);
            _queue.Clear();
            _abort.Unregister();
            // The application's callbacks run on the thread pool, and not under the lock.
            _ = Execution.ObserveAsync(_ended.CancelAsync());
        }
    });

    private void Change(Action change)
    {
        lock (_lock)
        {
            change();
            _changed.SetResult();
            _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        }
    }

    /// <summary>Waits until the condition holds or the sender has ended. It also checks the condition when the timer completes.</summary>
    private async Task WaitAsync(Func<bool> condition, Task? timer = null)
    {
        while (true)
        {
            Task changed;
            lock (_lock)
            {
                if (_hasEnded || condition())
                {
                    return;
                }
                changed = _changed.Task;
            }
            await (timer is null ? changed : Task.WhenAny(changed, timer)).ConfigureAwait(false);
        }
    }

    /// <summary>Waits on behalf of the application, which receives the failure.</summary>
    private async Task ReportAsync(Func<bool> condition)
    {
        await WaitAsync(condition).ConfigureAwait(false);
        if (_failure is { } failure)
        {
            _isFailureReported = true;
            throw failure;
        }
    }
}
