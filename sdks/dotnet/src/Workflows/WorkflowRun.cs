namespace Callboard;

/// <summary>The progress of a run. Times are Unix milliseconds.</summary>
public sealed record RunStatus(
    string Id, string Status, long StartedAt, long? FinishedAt = null, IReadOnlyList<PendingOperation>? Waiting = null, string? Reason = null);

/// <summary>An operation that a run waits for.</summary>
public sealed record PendingOperation(string Name, string Kind, string State, long? DueAt = null);

/// <summary>A client's handle for a run, which need not exist yet.</summary>
public sealed class WorkflowRun<TInput, TResult>
{
    private readonly ClientRef<Actor> _run;

    internal WorkflowRun(ClientRef<Actor> run) => _run = run;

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

    /// <summary>Cancels the run, which then compensates.</summary>
    public Task CancelAsync(string? reason = null, CancellationToken cancellationToken = default) =>
        _run.CallAsync<object?>("cancel", reason is null ? null : new { reason }, null, cancellationToken);
}
