using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>
/// Preserves the fields of a state that its classes do not declare. The fields belong to the object that they were read with,
/// and pass to an object that replaces it, such as the result of a <c>with</c> expression.
/// </summary>
internal sealed class UnknownFields
{
    private static readonly JsonSerializerOptions Options =
        JsonCodec.Freeze(new(JsonCodec.Options) { TypeInfoResolver = JsonCodec.Options.TypeInfoResolver!.WithAddedModifier(AddExtensionData) });

    // The serializer runs synchronously, and cannot pass a context to property accessors.
    [ThreadStatic]
    private static UnknownFields? _active;

    private readonly Dictionary<object, Dictionary<string, JsonElement>> _fields = new(ReferenceEqualityComparer.Instance);

    public bool IsEmpty => _fields.Count == 0;

    /// <summary>A struct has no identity that its fields could follow, so <see cref="StoredText"/> must preserve them.</summary>
    public int StructCount => _fields.Keys.Count(it => it is ValueType);

    public IEnumerable<string> Names => _fields.SelectMany(it => it.Value.Keys.Select(name => $"{it.Key.GetType().Name}.{name}")).Distinct();

    public IEnumerable<string> NamesOf(object owner) => _fields.GetValueOrDefault(owner)?.Keys.AsEnumerable() ?? [];

    public object? Read(JsonElement json, Type type) => Activate(() => JsonCodec.Read(json, type, "state", Options));

    /// <summary>Encodes the state with the unknown fields of its objects' origins.</summary>
    public JsonElement Write(object state, Type type, Lineage lineage)
    {
        foreach (var node in lineage.Objects)
        {
            if (node.Origin?.Contract == node.Contract && _fields.TryGetValue(node.Origin.Value, out var fields))
            {
                _fields[node.Value] = fields;
            }
        }
        return Activate(() => JsonSerializer.SerializeToElement(state, type, Options));
    }

    private T Activate<T>(Func<T> serialize)
    {
        _active = this;
        try
        {
            return serialize();
        }
        finally
        {
            _active = null;
        }
    }

    private static void AddExtensionData(JsonTypeInfo type)
    {
        if (type.Kind != JsonTypeInfoKind.Object || type.UnmappedMemberHandling is not null || type.Properties.Any(it => it.IsExtensionData))
        {
            return;
        }
        var property = type.CreateJsonPropertyInfo(typeof(Dictionary<string, JsonElement>), "<unknown>");
        property.IsExtensionData = true;
        property.Get = owner => _active!._fields.GetValueOrDefault(owner);
        property.Set = (owner, fields) => _active!._fields[owner] = (Dictionary<string, JsonElement>)fields!;
        type.Properties.Add(property);
    }
}
