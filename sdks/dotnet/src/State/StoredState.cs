namespace Callboard;

/// <summary>Reads the state of one turn, and detects whether the turn changed it.</summary>
internal sealed class StoredState(Type type, Func<object?> current, Func<object?> initial)
{
    private readonly UnknownFields _unknown = new();
    private JsonElement _stored;
    private JsonElement? _before;

    /// <summary>Set only if the stored text has details that the decoded state lacks.</summary>
    private (Lineage Lineage, StoredText Text)? _details;

    public IEnumerable<string> UnknownNames => _unknown.Names;

    /// <summary>The unknown fields that <see cref="Write"/> dropped, because it did not recognize the value that replaced their object.</summary>
    public IReadOnlyList<string> DroppedNames { get; private set; } = [];

    public object? Read(JsonElement json)
    {
        _stored = json;
        var state = _unknown.Read(AddedFields.Fill(json, type, initial), type);
        // The stored text may come from another SDK, so changes are detected against this SDK's own encoding.
        _before = Encode(state);
        if (state is not null && !JsonCodec.Same(_before.Value, json))
        {
            var lineage = new Lineage(state, _before.Value);
            var text = new StoredText(lineage.Before, json);
            if (text.StructCount < _unknown.StructCount)
            {
                throw new JsonException($"Cannot keep the unknown fields {string.Join(", ", UnknownNames)}, because a converter or a set "
                    + "hides the struct that has them. Declare the fields, or remove them in Migrate.");
            }
            _details = _unknown.IsEmpty && text.IsEmpty ? null : (lineage, text);
        }
        return state;
    }

    /// <summary>Returns the state to store, or an undefined element if it is unchanged.</summary>
    public JsonElement Write()
    {
        var state = current();
        var json = JsonCodec.Write(state, type, "state", isState: true);
        if (_before is { } before && JsonCodec.Same(before, json) && !HasVaryingDefault(before))
        {
            return default;
        }
        if (_details is not var (lineage, text) || state is null)
        {
            return json;
        }
        var root = lineage.Trace(state, json, Reread()!);
        DroppedNames = [.. lineage.Displaced.SelectMany(it => it.Tree()).Where(lineage.IsGone)
            .SelectMany(it => _unknown.NamesOf(it.Value).Concat(text.NamesOf(it)).Select(name => $"{it.Contract.Type.Name}.{name}")).Distinct()];
        json = _unknown.IsEmpty ? json : _unknown.Write(state, type, lineage);
        return text.IsEmpty ? json : text.Restore(json, root);
    }

    /// <summary>Returns the path of a member that differs from the stored state, or null.</summary>
    public string? ChangedPath()
    {
        var json = Encode(current());
        if (_before is not { } before || JsonCodec.Same(before, json))
        {
            return null;
        }
        return (before.ValueKind, json.ValueKind) is (JsonValueKind.Object, JsonValueKind.Object)
            ? json.EnumerateObject().Where(it => !before.TryGetProperty(it.Name, out var old) || !JsonCodec.Same(old, it.Value))
                .Select(it => "state." + it.Name).FirstOrDefault("state")
            : "state";
    }

    /// <summary>An added field whose default is the time or a random id must be stored, as it is for a new actor.</summary>
    private bool HasVaryingDefault(JsonElement before) => !JsonCodec.Same(before, _stored) && !JsonCodec.Same(before, Encode(Reread()));

    private object? Reread() => JsonCodec.Read(AddedFields.Fill(_stored, type, initial), type, "state");

    private JsonElement Encode(object? state) => JsonCodec.Encode(state, type, "state");
}
