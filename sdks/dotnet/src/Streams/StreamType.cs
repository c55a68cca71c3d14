namespace Callboard;

/// <summary>A type of resumable streams, whose values are stored as JSON. Each key names one stream. Writers and readers share the type.</summary>
public sealed record StreamType<T>(string Name)
{
    /// <summary>How long a stream is kept after its end: at least a minute. The default is a day.</summary>
    public TimeSpan? Retention { get; init; }

    internal StreamDefinition Describe() => new(Name, new { RetentionMs = Times.DelayMs(Retention) });
}

/// <summary>A stream type's entry in the manifest.</summary>
internal sealed record StreamDefinition(string Name, object Stream);

/// <summary>The status of a resumable stream.</summary>
public enum StreamStatus
{
    /// <summary>Nothing was written yet.</summary>
    Absent,
    /// <summary>More values may follow.</summary>
    Open,
    /// <summary>The stream is complete.</summary>
    Ended,
    /// <summary>The writer ended the stream with an error.</summary>
    Failed,
    /// <summary>A caller stopped the stream.</summary>
    Stopped,
    /// <summary>The stream has expired or was deleted. Drop its values.</summary>
    Expired,
}

/// <summary>Adds values to one part of a stream, or resets the part.</summary>
/// <param name="Position">The event's position in the stream.</param>
/// <param name="Part">The name of the part, which one turn or step writes.</param>
/// <param name="Reset">Whether a new attempt replaces the part, so that its earlier values must be dropped.</param>
public sealed record StreamEvent<T>(long Position, string Part, bool Reset = false)
{
    /// <summary>The added values.</summary>
    public IReadOnlyList<T> Values { get; init; } = [];
}

/// <summary>Consecutive events of a resumable stream.</summary>
/// <param name="Events">The events, oldest first.</param>
/// <param name="Position">The position after which a reader resumes.</param>
/// <param name="More">Whether the stream already has later events.</param>
/// <param name="Status">The stream's status.</param>
/// <param name="Error">The error of a failed stream.</param>
public sealed record StreamPage<T>(IReadOnlyList<StreamEvent<T>> Events, long Position, bool More, StreamStatus Status, string? Error = null);
