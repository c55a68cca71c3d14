using System.Collections;
using System.Text.Json.Serialization;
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
    private readonly Dictionary<object, Node> _before = new(ReferenceEqualityComparer.Instance);
    private readonly Dictionary<object, Node> _after = new(ReferenceEqualityComparer.Instance);
    private Node? _root;

    public IEnumerable<string> Names => _fields.SelectMany(it => it.Value.Keys.Select(name => $"{it.Key.GetType().Name}.{name}")).Distinct();

    public object? Read(JsonElement json, Type type)
    {
        var state = Activate(() => JsonCodec.Read(json, type, "state", Options));
        _root = _fields.Count > 0 ? Snapshot(state!, _before) : null;
        return state;
    }

    /// <summary>Encodes the state with its unknown fields. Returns null if it has none.</summary>
    public JsonElement? Write(object? state, Type type)
    {
        if (_root is null || state is null)
        {
            return null;
        }
        Inherit(Snapshot(state, _after), _root, "state");
        return Activate(() => JsonSerializer.SerializeToElement(state, type, Options));
    }

    private void Inherit(Node node, Node? replaced, string path)
    {
        var origin = _before.GetValueOrDefault(node.Value) ?? (replaced is not null && IsGone(replaced) ? replaced : null);
        if (origin?.Value.GetType() == node.Value.GetType() && _fields.TryGetValue(origin.Value, out var fields))
        {
            _fields[node.Value] = fields;
        }
        if (node.IsList && origin is not null)
        {
            InheritInList(node, origin, path);
            return;
        }
        foreach (var (key, child) in node.Children)
        {
            Inherit(child, origin?.Children.GetValueOrDefault(key), $"{path}.{key}");
        }
    }

    /// <summary>Positions in a list shift, so a copy is recognized by a string or object that it shares with its original.</summary>
    private void InheritInList(Node list, Node origin, string path)
    {
        var owners = origin.Children.Values.SelectMany(item => item.References.Select(reference => (reference, item)))
            .ToLookup(it => it.reference, it => it.item, ReferenceEqualityComparer.Instance);
        var originals = list.Children.ToDictionary(it => it.Key, it => _before.GetValueOrDefault(it.Value.Value)
            ?? it.Value.References.Select(reference => owners[reference]).Where(all => all.Count() == 1).SelectMany(all => all).FirstOrDefault(IsGone));
        var matched = originals.Values.ToHashSet();
        foreach (var (index, item) in list.Children)
        {
            if (originals[index] is null && origin.Children.TryGetValue(index, out var old) && !matched.Contains(old) && LosesFields(old))
            {
                throw new JsonException($"{path}[{index}] replaces an element with unknown fields, and may or may not be a copy of it. "
                    + "Declare the fields, remove them in Migrate, or add a [JsonExtensionData] property.");
            }
            Inherit(item, originals[index], $"{path}[{index}]");
        }
    }

    private bool IsGone(Node node) => !_after.ContainsKey(node.Value);

    private bool LosesFields(Node node) => IsGone(node) && (_fields.ContainsKey(node.Value) || node.Children.Values.Any(LosesFields));

    private static Node Snapshot(object value, Dictionary<object, Node> nodes)
    {
        if (nodes.TryGetValue(value, out var known))
        {
            return known;
        }
        var type = JsonCodec.Options.GetTypeInfo(value.GetType());
        var node = nodes[value] = new Node(value, type.Kind == JsonTypeInfoKind.Enumerable);
        var children = value switch
        {
            IDictionary map => map.Keys.Cast<object>().Select(key => (key, map[key])),
            IEnumerable items when node.IsList => items.Cast<object?>().Select((item, index) => ((object)index, item)),
            _ => type.Properties.Where(it => it is { Set: not null, CustomConverter: null }).Select(it => ((object)it.Name, it.Get?.Invoke(value))),
        };
        foreach (var (key, child) in children.Where(it => it.Item2 is not null))
        {
            node.Children[key] = Snapshot(child!, nodes);
        }
        return node;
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
        if (type.Type.IsValueType)
        {
            // A struct has no identity that its unknown fields could follow.
            type.UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow;
            return;
        }
        var property = type.CreateJsonPropertyInfo(typeof(Dictionary<string, JsonElement>), "<unknown>");
        property.IsExtensionData = true;
        property.Get = owner => _active!._fields.GetValueOrDefault(owner);
        property.Set = (owner, fields) => _active!._fields[owner] = (Dictionary<string, JsonElement>)fields!;
        type.Properties.Add(property);
    }

    /// <summary>An object and its children at one moment.</summary>
    private sealed record Node(object Value, bool IsList)
    {
        public Dictionary<object, Node> Children { get; } = [];

        public IEnumerable<object> References => Children.Values.Select(it => it.Value).Where(it => it is not (ValueType or ""));
    }
}
