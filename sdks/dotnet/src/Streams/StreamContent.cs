using System.Text.Json.Nodes;

namespace Callboard;

/// <summary>The current values of a resumable stream. It is not thread-safe.</summary>
public sealed class StreamContent<T>
{
    private readonly OrderedDictionary<string, List<T>> _parts = [];

    /// <summary>The stream's status.</summary>
    public StreamStatus Status { get; private set; }

    /// <summary>The error of a failed stream.</summary>
    public string? Error { get; private set; }

    /// <summary>The position after which a reader resumes.</summary>
    public long Position { get; private set; }

    /// <summary>The values part by part, in the order of the parts' first values.</summary>
    public IEnumerable<T> Values => _parts.Values.SelectMany(values => values);

    /// <summary>The values that are strings, joined.</summary>
    public string Text => string.Concat(Values.Select(value => value switch
    {
        string text => text,
        JsonElement { ValueKind: JsonValueKind.String } element => element.GetString(),
        JsonValue node when node.TryGetValue(out string? text) => text,
        _ => null,
    }));

    /// <summary>Adds the next page.</summary>
    public void Apply(StreamPage<T> page)
    {
        foreach (var change in page.Events)
        {
            if (change.Reset)
            {
                _parts.Remove(change.Part);
            }
            if (change.Values.Count > 0)
            {
                _parts.TryAdd(change.Part, []);
                _parts[change.Part].AddRange(change.Values);
            }
        }
        (Status, Error, Position) = (page.Status, page.Error, page.Position);
        if (Status == StreamStatus.Expired)
        {
            _parts.Clear();
        }
    }
}
