using System.Collections;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>A value in the state and its children, at one moment.</summary>
internal sealed class StateNode(object value, JsonElement encoded)
{
    public object Value => value;

    /// <summary>The value as this SDK encodes it. It is undefined if a user's converter puts the value elsewhere.</summary>
    public JsonElement Encoded => encoded;

    public JsonTypeInfo Contract { get; } = JsonCodec.Options.GetTypeInfo(value.GetType());

    /// <summary>The children that are not null, by their JSON name or their index.</summary>
    public Dictionary<object, StateNode> Children { get; } = [];

    /// <summary>For a value after the turn, the value before the turn that it is a version of.</summary>
    public StateNode? Origin { get; set; }

    /// <summary>The objects and strings that a copy made by <c>with</c> shares with this value.</summary>
    public IEnumerable<object> References => Children.Values.Select(it => it.Value).Where(it => it is not (ValueType or ""));

    /// <summary>The encoded member that identifies an object by convention, such as <c>Id</c> or <c>OrderId</c> in an <c>Order</c>.</summary>
    public string? Id => Contract.Kind != JsonTypeInfoKind.Object ? null : Children
        .Where(it => it.Value.Encoded.ValueKind != JsonValueKind.Undefined && IsIdName(((string)it.Key).Replace("_", "")))
        .Select(it => it.Value.Encoded.GetRawText()).FirstOrDefault();

    /// <summary>Returns this value and all its descendants.</summary>
    public IEnumerable<StateNode> Tree() => Children.Values.SelectMany(child => child.Tree()).Prepend(this);

    /// <summary>Builds the tree of a value, and adds each object in it to <paramref name="objects"/>.</summary>
    public static StateNode Snapshot(object value, JsonElement encoded, Dictionary<object, StateNode> objects)
    {
        if (objects.TryGetValue(value, out var known))
        {
            return known;
        }
        var node = new StateNode(value, encoded);
        if (value is not (ValueType or string))
        {
            objects[value] = node;
        }
        foreach (var (key, child, json) in node.Parts().Where(it => it.Value is not null))
        {
            node.Children[key] = Snapshot(child!, json, objects);
        }
        return node;
    }

    private bool IsIdName(string name) => name.Equals("id", StringComparison.OrdinalIgnoreCase) || name.Equals("uuid", StringComparison.OrdinalIgnoreCase)
        || name.Equals(Contract.Type.Name + "id", StringComparison.OrdinalIgnoreCase);

    private IEnumerable<(object Key, object? Value, JsonElement Encoded)> Parts() => (Contract.Kind, value) switch
    {
        (JsonTypeInfoKind.Dictionary, IDictionary map) when encoded.ValueKind == JsonValueKind.Object =>
            map.Values.Cast<object?>().Zip(encoded.EnumerateObject(), (item, field) => ((object)field.Name, item, field.Value)),
        (JsonTypeInfoKind.Dictionary, IDictionary map) => map.Keys.Cast<object>().Select(key => (key, map[key], default(JsonElement))),
        (JsonTypeInfoKind.Enumerable, IEnumerable items) => items.Cast<object?>().Zip(EncodedItems())
            .Select((item, index) => ((object)index, item.First, item.Second)),
        _ => Contract.Properties.Where(IsPart).Select(it => ((object)it.Name, it.Get!(value), EncodedField(it.Name))),
    };

    /// <summary>A user's converter may handle a type that the serializer cannot inspect.</summary>
    private static bool IsPart(JsonPropertyInfo property) => property is { Get: not null, Set: not null, IsExtensionData: false }
        && (property.CustomConverter is null || property.CustomConverter.GetType().Assembly == typeof(StateNode).Assembly);

    private IEnumerable<JsonElement> EncodedItems() =>
        encoded.ValueKind == JsonValueKind.Array ? encoded.EnumerateArray() : Enumerable.Repeat(default(JsonElement), int.MaxValue);

    private JsonElement EncodedField(string name) => encoded.ValueKind == JsonValueKind.Object && encoded.TryGetProperty(name, out var json) ? json : default;
}
