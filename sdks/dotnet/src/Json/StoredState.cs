using System.Runtime.InteropServices;

namespace Callboard;

/// <summary>Reads the state of one turn, and detects whether the turn changed it.</summary>
internal sealed class StoredState(Type type, Func<object?> current)
{
    private readonly UnknownFields _unknown = new();
    private JsonElement? _before;

    public IEnumerable<string> UnknownNames => _unknown.Names;

    public object? Read(JsonElement json)
    {
        var state = _unknown.Read(json, type);
        // The stored text may come from another SDK, so changes are detected against this SDK's own encoding.
        _before = JsonSerializer.SerializeToElement(state, type, JsonCodec.Options);
        return state;
    }

    /// <summary>Returns the state to store, or an undefined element if it is unchanged.</summary>
    public JsonElement Write()
    {
        var json = JsonCodec.Write(current(), type, "state", isState: true);
        return _before is { } before && Same(before, json) ? default : _unknown.Write(current(), type) ?? json;
    }

    /// <summary>Returns the path of a member that differs from the stored state, or null.</summary>
    public string? ChangedPath()
    {
        var json = JsonSerializer.SerializeToElement(current(), type, JsonCodec.Options);
        if (_before is not { } before || Same(before, json))
        {
            return null;
        }
        return (before.ValueKind, json.ValueKind) is (JsonValueKind.Object, JsonValueKind.Object)
            ? json.EnumerateObject().Where(it => !before.TryGetProperty(it.Name, out var old) || !Same(old, it.Value))
                .Select(it => "state." + it.Name).FirstOrDefault("state")
            : "state";
    }

    private static bool Same(JsonElement a, JsonElement b) => JsonMarshal.GetRawUtf8Value(a).SequenceEqual(JsonMarshal.GetRawUtf8Value(b));
}
