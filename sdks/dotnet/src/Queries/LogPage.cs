using System.Text.Json.Serialization;

namespace Callboard;

/// <summary>Selects a page of a log.</summary>
public sealed record LogReadOptions
{
    /// <summary>Selects only entries with a higher position.</summary>
    public long After { get; init; }

    /// <summary>Selects only entries with a lower position. 0 means no bound.</summary>
    public long Before { get; init; }

    /// <summary>The maximum number of entries, at most 1,000.</summary>
    public int Limit { get; init; } = 100;

    /// <summary>Whether the page starts with the newest entry.</summary>
    public bool NewestFirst { get; init; }

    /// <summary>Whether the page has FirstPosition and Exists. Nodes before release 0.2.0 reject the field, so false is not sent.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool Deletions { get; init; }
}

/// <summary>One page of a log.</summary>
/// <param name="Entries">The entries, in the requested order.</param>
/// <param name="More">Whether more entries match. Continue from the position of the last entry.</param>
public sealed record LogPage<T>(IReadOnlyList<ActorLogEntry<T>> Entries, bool More)
{
    /// <summary>All entries before this position have been deleted or have expired. Null without <see cref="LogReadOptions.Deletions"/>.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public long? FirstPosition { get; init; }

    /// <summary>False if the actor was deleted or has not been created. Null without <see cref="LogReadOptions.Deletions"/>.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public bool? Exists { get; init; }
}

/// <summary>One entry of a log.</summary>
/// <param name="Position">The position, from 1. Positions are consecutive, so a gap shows that entries were removed.</param>
/// <param name="Time">When the entry was appended.</param>
/// <param name="Value">The entry. A protobuf entry is read from its JSON form.</param>
/// <param name="ContentType">The format of an entry that is not JSON.</param>
/// <param name="TypeUrl">The message type of a protobuf entry.</param>
/// <param name="Data">The bytes of an entry that is not JSON.</param>
public sealed record ActorLogEntry<T>(long Position, DateTimeOffset Time, T Value, string? ContentType, string? TypeUrl, byte[]? Data);
