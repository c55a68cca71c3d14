using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>The progress of a run. Times are Unix milliseconds.</summary>
public sealed record RunStatus(
    string Id, string Status, long StartedAt, long? FinishedAt = null, IReadOnlyList<PendingOperation>? Waiting = null, string? Reason = null)
{
    /// <summary>The value that the function has set with <see cref="WorkflowContext.SetStatus"/>.</summary>
    public JsonElement? CustomStatus { get; init; }

    /// <summary>The code that a replay may not repeat.</summary>
    public IReadOnlyList<RunWarning> Warnings { get; init; } = [];

    /// <summary>The number of signals that the function has not received, by name.</summary>
    public IReadOnlyDictionary<string, int> UnreadSignals { get; init; } = System.Collections.ObjectModel.ReadOnlyDictionary<string, int>.Empty;

    /// <summary>Whether a step keeps failing.</summary>
    public bool Failing { get; init; }
}

/// <summary>Code that a replay may not repeat.</summary>
public sealed record RunWarning(string Reason, string Message);

/// <summary>The state of a watched run.</summary>
public sealed record RunUpdate<T>(string Status, T? CustomStatus = default);

/// <summary>An operation that a run waits for.</summary>
public sealed record PendingOperation(string Name, string Kind, string State, long? DueAt = null);

/// <summary>A client's handle for a run, which need not exist yet.</summary>
public sealed class WorkflowRun<TInput, TResult>
{
    private readonly ClientRef<Actor> _run;
    private readonly ClientQuery<RunUpdate<JsonElement?>> _status;

    internal WorkflowRun(ClientRef<Actor> run, ClientQuery<RunUpdate<JsonElement?>> status) => (_run, _status) = (run, status);

    /// <summary>Starts the run. Returns false if it was already started with the same input.</summary>
    public async Task<bool> StartAsync(TInput input, CallOptions? options = null, CancellationToken cancellationToken = default)
    {
        var argument = JsonCodec.Write(input, typeof(TInput), "input");
        return (await _run.CallAsync<JsonElement>("start", argument, options, cancellationToken).ConfigureAwait(false)).GetProperty("created").GetBoolean();
    }

    /// <summary>Starts the run, and waits for its result. The options apply to the start.</summary>
    public async Task<TResult> RunAsync(TInput input, CallOptions? options = null, CancellationToken cancellationToken = default)
    {
        await StartAsync(input, options, cancellationToken).ConfigureAwait(false);
        return await ResultAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Waits for the result without a time limit. The token ends only the wait, and not the run.</summary>
    public async Task<TResult> ResultAsync(CancellationToken cancellationToken = default)
    {
        while (true)
        {
            try
            {
                return await _run.CallAsync<TResult>("result", null, null, cancellationToken).ConfigureAwait(false);
            }
            catch (CallboardException error) when (error is { Reason: "DEADLINE_EXCEEDED", Retryable: true, IsFromHost: false })
            {
                // Only this request has timed out.
            }
        }
    }

    /// <summary>Reads the run's status.</summary>
    public Task<RunStatus> StatusAsync(CancellationToken cancellationToken = default) => _run.CallAsync<RunStatus>("status", null, null, cancellationToken);

    /// <summary>Sends a signal, which the run keeps until it waits for it.</summary>
    public Task SignalAsync(string name, object? value = null, CallOptions? options = null, CancellationToken cancellationToken = default) =>
        _run.CallAsync<object?>($"signal.{name}", value, options, cancellationToken);

    /// <summary>Sends a signal, and first starts the run unless it exists. Returns false for an existing run, which ignores the input.</summary>
    public async Task<bool> SignalWithStartAsync(string name, object? value, TInput input, CallOptions? options = null, CancellationToken cancellationToken = default)
    {
        var argument = new { signal = name, value = JsonCodec.Write(value, typeof(object), "value"), input = JsonCodec.Write(input, typeof(TInput), "input") };
        var reply = await _run.CallAsync<JsonElement>("signalWithStart", argument, options, cancellationToken).ConfigureAwait(false);
        return reply.GetProperty("created").GetBoolean();
    }

    /// <summary>Reads the run's custom status, or the default value if it has none.</summary>
    public async Task<T?> CustomStatusAsync<T>(CancellationToken cancellationToken = default) =>
        StepValues.ReadOptional<T>(await _run.CallAsync<JsonElement>("customStatus", null, null, cancellationToken).ConfigureAwait(false), "status");

    /// <summary>Returns the run's state once the run exists, and again after changes. It may skip intermediate values, and ends with the run.</summary>
    public async IAsyncEnumerable<RunUpdate<T>> WatchAsync<T>([EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (var row in _status.WatchAsync(null, cancellationToken).SelectMany(page => page.Rows).ConfigureAwait(false))
        {
            yield return new(row.Status, StepValues.ReadOptional<T>(row.CustomStatus ?? default, "status"));
            if (row.Status is not ("running" or "blocked" or "compensating"))
            {
                yield break;
            }
        }
    }

    /// <summary>Cancels the run, which then compensates.</summary>
    public Task CancelAsync(string? reason = null, CancellationToken cancellationToken = default) =>
        _run.CallAsync<object?>("cancel", reason is null ? null : new { reason }, null, cancellationToken);
}
