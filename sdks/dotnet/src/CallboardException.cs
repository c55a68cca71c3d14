using System.Collections.ObjectModel;

namespace Callboard;

/// <summary>A failed call. Errors that come from an action have the subclass <see cref="ActorException"/>.</summary>
public class CallboardException : Exception
{
    internal CallboardException(string reason, string message, ErrorCode code, Exception? inner = null) : base(message, inner) =>
        (Reason, Code) = (reason, code);

    /// <summary>A stable identifier in UPPER_SNAKE_CASE.</summary>
    public string Reason { get; }

    /// <summary>The class of the error.</summary>
    public ErrorCode Code { get; }

    /// <summary>Further facts about the error.</summary>
    public Metadata Metadata { get; set; } = ReadOnlyDictionary<string, string>.Empty;

    /// <summary>Whether a retry with the same idempotency key may succeed.</summary>
    public bool Retryable { get; set; }

    /// <summary>The minimum pause before a retry.</summary>
    public TimeSpan RetryAfter { get; set; }

    /// <summary>The key of the client's failed call. Repeat the call with it if the outcome is unknown.</summary>
    public string? IdempotencyKey { get; internal set; }

    /// <inheritdoc/>
    public override string Message => EarlierAttemptMayHaveRun
        ? $"An earlier attempt may have run, so a retry needs the same idempotency key. The last attempt failed: {base.Message}"
        : base.Message;

    /// <summary>Corrects the message of a refusal, which describes only the last attempt.</summary>
    internal bool EarlierAttemptMayHaveRun { get; set; }

    /// <summary>The error as it was received, so that an action can propagate it unchanged.</summary>
    internal Failure? Origin { get; set; }

    /// <summary>Whether the call reached a host, so that the node is not at fault.</summary>
    internal bool IsFromHost => Origin is { Kind: not FailureKind.Platform };
}

/// <summary>An action's own error or uncaught exception. Throw it to reject a call and discard the turn's changes.</summary>
public class ActorException : CallboardException
{
    /// <summary>Creates an error whose reason is a stable identifier in UPPER_SNAKE_CASE.</summary>
    public ActorException(string reason, string message, ErrorCode code = ErrorCode.FailedPrecondition) : base(reason, message, code) { }

    internal ActorException(string reason, string message, ErrorCode code, Exception? inner) : base(reason, message, code, inner) { }
}
