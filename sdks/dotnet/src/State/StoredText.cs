using System.Buffers;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>Preserves what decoding a state drops by position: excess digits of timestamps and floats, and the unknown fields of structs.</summary>
internal sealed class StoredText
{
    private readonly Dictionary<StateNode, JsonElement> _scalars = [];
    private readonly Dictionary<(StateNode Map, string Name), string> _keys = [];
    private readonly Dictionary<StateNode, List<JsonProperty>> _structFields = [];

    /// <summary>The timestamps with excess digits, by their truncated text. They keep the digits when a turn moves or copies them.</summary>
    private readonly Dictionary<string, JsonElement> _timestamps = [];

    public StoredText(StateNode state, JsonElement stored) => Collect(state, stored);

    public bool IsEmpty => _scalars.Count + _keys.Count + _structFields.Count == 0;

    public int StructCount => _structFields.Count;

    public IEnumerable<string> NamesOf(StateNode owner) => _structFields.GetValueOrDefault(owner)?.Select(it => it.Name) ?? [];

    /// <summary>Puts the stored text back into the encoding of a state whose origins have been traced.</summary>
    public JsonElement Restore(JsonElement json, StateNode state)
    {
        var buffer = new ArrayBufferWriter<byte>();
        using (var writer = new Utf8JsonWriter(buffer, new() { Encoder = JsonCodec.Options.Encoder }))
        {
            Write(writer, json, state);
        }
        return JsonElement.Parse(buffer.WrittenSpan);
    }

    /// <summary>Records the parts of the stored JSON that the node's own encoding has lost.</summary>
    private void Collect(StateNode node, JsonElement stored)
    {
        if (node.Encoded.ValueKind != stored.ValueKind || JsonCodec.Same(node.Encoded, stored))
        {
            return;
        }
        switch (node.Contract.Kind, stored.ValueKind)
        {
            case (JsonTypeInfoKind.Object, JsonValueKind.Object):
                CollectFields(node, stored);
                break;
            case (JsonTypeInfoKind.Dictionary, JsonValueKind.Object):
                CollectEntries(node, stored);
                break;
            case (JsonTypeInfoKind.Enumerable, JsonValueKind.Array):
                CollectElements(node, [.. stored.EnumerateArray()]);
                break;
            case var _ when LosesDigits(node.Value.GetType()):
                _scalars[node] = stored;
                if (IsTimestamp(node) && stored.ToString() is var text && TimestampConverter.Truncate(text) != text)
                {
                    _timestamps.TryAdd(node.Encoded.GetRawText(), stored);
                }
                break;
        }
    }

    private void CollectFields(StateNode node, JsonElement stored)
    {
        List<JsonProperty> unknown = [];
        foreach (var field in stored.EnumerateObject())
        {
            if (node.Children.TryGetValue(field.Name, out var child))
            {
                Collect(child, field.Value);
            }
            else if (node is { Value: ValueType, Contract.UnmappedMemberHandling: null } && !node.Encoded.TryGetProperty(field.Name, out _)
                && node.Contract.Properties.All(it => it.Name != field.Name && !it.IsExtensionData))
            {
                unknown.Add(field);
            }
        }
        if (unknown.Count > 0)
        {
            _structFields[node] = unknown;
        }
    }

    private void CollectEntries(StateNode map, JsonElement stored)
    {
        var keyType = map.Contract.KeyType!;
        foreach (var entry in stored.EnumerateObject())
        {
            var name = keyType == typeof(string) || map.Children.ContainsKey(entry.Name) ? entry.Name : ReencodeKey(entry.Name, keyType);
            if (name != entry.Name && LosesDigits(keyType))
            {
                _keys[(map, name)] = entry.Name;
            }
            if (map.Children.TryGetValue(name, out var child))
            {
                Collect(child, entry.Value);
            }
        }
    }

    /// <summary>A set or a constructor may have reordered the elements, so they are matched by their encoding.</summary>
    private void CollectElements(StateNode list, JsonElement[] stored)
    {
        var changed = stored.Index().Where(it => !list.Children.TryGetValue(it.Index, out var child) || !JsonCodec.Same(child.Encoded, it.Item));
        var unmatched = changed.GroupBy(it => Reencode(it.Item, list.Contract.ElementType!).GetRawText(), it => it.Item)
            .ToDictionary(it => it.Key, it => new Queue<JsonElement>(it));
        var isSameLength = list.Encoded.GetArrayLength() == stored.Length;
        foreach (var (index, child) in list.Children)
        {
            var atIndex = stored.ElementAtOrDefault((int)index);
            if (!JsonCodec.Same(child.Encoded, atIndex) && unmatched.GetValueOrDefault(child.Encoded.GetRawText())?.TryDequeue(out var match) == true)
            {
                Collect(child, match);
            }
            else if (isSameLength && !IsScalar(child))
            {
                // The element has a default value that differs each time, such as a random id.
                Collect(child, atIndex);
            }
        }
    }

    private void Write(Utf8JsonWriter writer, JsonElement json, StateNode? node)
    {
        switch (node?.Contract.Kind, json.ValueKind)
        {
            case (JsonTypeInfoKind.Object or JsonTypeInfoKind.Dictionary, JsonValueKind.Object):
                WriteObject(writer, json, node!);
                break;
            case (JsonTypeInfoKind.Enumerable, JsonValueKind.Array):
                writer.WriteStartArray();
                foreach (var (index, item) in json.EnumerateArray().Index())
                {
                    Write(writer, item, node!.Children.GetValueOrDefault(index));
                }
                writer.WriteEndArray();
                break;
            default:
                (node is null ? json : StoredScalar(node, json)).WriteTo(writer);
                break;
        }
    }

    private void WriteObject(Utf8JsonWriter writer, JsonElement json, StateNode node)
    {
        writer.WriteStartObject();
        foreach (var field in json.EnumerateObject())
        {
            writer.WritePropertyName(node.Origin is null ? field.Name : _keys.GetValueOrDefault((node.Origin, field.Name), field.Name));
            Write(writer, field.Value, node.Children.GetValueOrDefault(field.Name));
        }
        if (node.Origin?.Contract == node.Contract)
        {
            _structFields.GetValueOrDefault(node.Origin)?.ForEach(field => field.WriteTo(writer));
        }
        writer.WriteEndObject();
    }

    private JsonElement StoredScalar(StateNode node, JsonElement json) => node.Origin is { } origin && JsonCodec.Same(origin.Encoded, json)
        ? _scalars.GetValueOrDefault(origin, json)
        : IsTimestamp(node) ? _timestamps.GetValueOrDefault(json.GetRawText(), json) : json;

    private static string ReencodeKey(string name, Type keyType)
    {
        var map = JsonSerializer.SerializeToElement(new JsonObject { [name] = 0 });
        return Reencode(map, typeof(Dictionary<,>).MakeGenericType(keyType, typeof(int))).EnumerateObject().First().Name;
    }

    private static JsonElement Reencode(JsonElement json, Type type)
    {
        try
        {
            return JsonSerializer.SerializeToElement(JsonCodec.Read(json, type, "state"), type, JsonCodec.Options);
        }
        catch (JsonException)
        {
            // Only a converter of the enclosing value can read this form.
            return json;
        }
    }

    private static bool IsScalar(StateNode node) => node.Contract.Kind == JsonTypeInfoKind.None;

    private static bool IsTimestamp(StateNode node) => node.Value is DateTimeOffset or DateTime;

    private static bool LosesDigits(Type type) => type == typeof(DateTimeOffset) || type == typeof(DateTime)
        || type == typeof(double) || type == typeof(float) || type == typeof(Half);
}
