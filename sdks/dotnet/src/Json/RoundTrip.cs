using System.Collections;
using System.Collections.Concurrent;
using System.Numerics;
using System.Reflection;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>Compares a value with the copy that was read from its JSON, including private fields.</summary>
internal sealed class RoundTrip(bool isState)
{
    private const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;
    private const string Changed = "would not be read back unchanged. Mark a non-public member with [JsonInclude] or [JsonIgnore], "
        + "and move a member of a collection class to an enclosing record";

    private const string LostComparer = "has a comparer, which JSON cannot store. Normalize the keys instead";

    /// <summary>The collections that are ordered by hash codes. Those of strings differ between processes.</summary>
    private static readonly string[] HashOrdered = ["ImmutableHashSet`1", "ImmutableDictionary`2", "ConcurrentDictionary`2"];
    private static readonly string[] CollectionMembers = ["Count", "Length", "Capacity", "Comparer", "Keys", "Values", "IsReadOnly"];
    private static readonly ConcurrentDictionary<Type, (string Step, FieldInfo Field, bool IsData)[]> Fields = new();
    private static readonly ConcurrentDictionary<Type, (string Name, FieldInfo Field)[]> Excluded = new();

    private readonly List<object> _path = [];

    /// <summary>Describes a difference that a message may have, because its data still arrives.</summary>
    public string? LostBehavior { get; private set; }

    /// <summary>Throws if the copy differs. <paramref name="step"/> is a list index, or the text to add to the path.</summary>
    public void Compare(object step, object? value, object? copy)
    {
        _path.Add(step);
        Require(_path.Count <= JsonCodec.DepthMax + 1, "is nested too deeply");
        if (value is null || copy is null)
        {
            Require(value == copy || (value ?? copy) is JsonElement { ValueKind: JsonValueKind.Null }, Changed);
        }
        else if (copy is JsonElement json)
        {
            CompareUntyped(value, json);
        }
        else if (value != copy)
        {
            CompareTyped(value, copy);
        }
        _path.RemoveAt(_path.Count - 1);
    }

    private void CompareTyped(object value, object copy)
    {
        var type = value.GetType();
        switch (JsonCodec.Options.GetTypeInfo(copy.GetType()).Kind)
        {
            case JsonTypeInfoKind.None when value is string:
                Require(value.Equals(copy), Changed + ", and avoid unpaired surrogates");
                break;
            case JsonTypeInfoKind.None:
                // Values with a converter need not define equality.
                Require(value.Equals(copy) || Encode(value) == Encode(copy), Changed);
                break;
            case JsonTypeInfoKind.Object when type != copy.GetType():
                throw Loss($"is a {type.Name}, but would be read back as {copy.GetType().Name}. Add [JsonDerivedType] to the base type");
            case JsonTypeInfoKind.Object:
                CompareFields(value, copy);
                CompareExcluded(value, copy);
                break;
            case var _ when value is IEnumerable items:
                CompareBehavior(value, copy);
                CompareItems(items, (IEnumerable)copy);
                break;
        }
    }

    private void CompareFields(object value, object copy, bool onlyData = false)
    {
        foreach (var (step, field, isData) in Fields.GetOrAdd(value.GetType(), type => [.. FieldsOf(type)]))
        {
            if (isData || !onlyData)
            {
                Compare(step, field.GetValue(value), field.DeclaringType!.IsInstanceOfType(copy) ? field.GetValue(copy) : null);
            }
        }
    }

    /// <summary>A private member is usually a cache or a service, which the class restores itself.</summary>
    private void CompareExcluded(object value, object copy)
    {
        foreach (var (name, field) in Excluded.GetOrAdd(value.GetType(), type => [.. ExcludedFieldsOf(type)]))
        {
            var (own, copied) = (field.GetValue(value), field.GetValue(copy));
            if (own is string or ValueType ? !own.Equals(copied) : own is not null && copied is null)
            {
                LostBehavior = $"the member {value.GetType().Name}.{name}, whose value is lost because of [JsonIgnore]. Return a type that stores it";
            }
        }
    }

    /// <summary>JSON has only the elements of a collection, not its comparer or the fields of a subclass.</summary>
    private void CompareBehavior(object value, object copy)
    {
        Require(!copy.GetType().Name.EndsWith("Stack`1", StringComparison.Ordinal), "is a stack, which is read in reverse order. Use a List");
        // A message's receiver builds its own collection, so only the data must arrive.
        if (!Equals(ComparerOf(value), ComparerOf(copy)))
        {
            Require(!isState, LostComparer);
            LostBehavior = $"a {value.GetType().Name.Split('`')[0]} that {LostComparer}";
        }
        else if (HasUnstableOrder(copy))
        {
            LostBehavior = $"a collection of the type {copy.GetType().Name.Split('`')[0]}, which has another order in each process. "
                + "Use a List, a HashSet, a Dictionary or a sorted collection";
        }
        CompareFields(value, copy, onlyData: !isState);
    }

    private void CompareItems(IEnumerable items, IEnumerable copy)
    {
        if (items is IDictionary map && copy is IDictionary copiedMap)
        {
            Require(map.Count == copiedMap.Count, Changed);
            foreach (DictionaryEntry entry in map)
            {
                Require(copiedMap.Contains(entry.Key), "has a key that would not be read back unchanged");
                Compare($".{entry.Key}", entry.Value, copiedMap[entry.Key]);
            }
            return;
        }
        var (copies, index) = (copy.GetEnumerator(), 0);
        foreach (var item in items)
        {
            Require(copies.MoveNext(), Changed);
            Compare(index++, item, copies.Current);
        }
        Require(!copies.MoveNext(), Changed);
    }

    /// <summary>A member of the type <c>object</c> is read as a JsonElement, so it may hold only JSON's own types.</summary>
    private void CompareUntyped(object value, JsonElement json)
    {
        if (value is not JsonElement)
        {
            LostBehavior = $"a {value.GetType().Name.Split('`')[0]} that is declared as object, and is read as a JsonElement. Declare its type";
        }
        switch (value)
        {
            case double.NaN or > double.MaxValue or < double.MinValue or float.NaN or > float.MaxValue or < float.MinValue:
                throw Loss("is not a finite number");
            case JsonElement or JsonNode or decimal or BigInteger:
                break;
            case string:
                CompareTyped(value, json.ToString());
                break;
            case IDictionary map when map.Keys.Cast<object>().All(key => key is string):
                CompareFields(value, json, onlyData: true);
                CompareItems(map, json.EnumerateObject().ToDictionary(it => it.Name, it => it.Value));
                break;
            case IEnumerable items when json.ValueKind == JsonValueKind.Array:
                CompareFields(value, json, onlyData: true);
                CompareItems(items, json.EnumerateArray());
                break;
            case var _ when !value.GetType().IsPrimitive:
                throw Loss($"is a {value.GetType().Name} that is declared as object, so its type would be lost. Declare its type");
        }
    }

    private static string Encode(object value) => JsonSerializer.Serialize(value, JsonCodec.Options);

    private static bool HasUnstableOrder(object collection) => HashOrdered.Contains(collection.GetType().Name) && collection is ICollection { Count: > 1 }
        && collection.GetType().GenericTypeArguments[0] is { IsPrimitive: false, IsEnum: false } key && key != typeof(Guid);

    /// <summary>Returns null for a collection that compares by default equality.</summary>
    private static object? ComparerOf(object collection)
    {
        var type = collection.GetType();
        var property = type.GetProperty("Comparer") ?? type.GetProperty("KeyComparer");
        var comparer = property?.GetValue(collection);
        var isDefault = comparer?.GetType().BaseType?.GetProperty("Default")?.GetValue(null) == comparer || comparer == StringComparer.Ordinal;
        return isDefault && property?.PropertyType.Name == typeof(IEqualityComparer<>).Name ? null : comparer;
    }

    private static IEnumerable<(string, FieldInfo, bool)> FieldsOf(Type? type)
    {
        for (; type is not null && !IsBuiltInCollection(type); type = type.BaseType)
        {
            foreach (var field in type.GetFields(Declared))
            {
                var name = field.Name.TrimStart('<').Split('>')[0];
                var member = (MemberInfo?)type.GetProperty(name, Declared) ?? field;
                if (DeclaredDefaults.IgnoreCondition(member) is not (JsonIgnoreCondition.Always or JsonIgnoreCondition.WhenWriting or JsonIgnoreCondition.WhenReading)
                    && !member.IsDefined(typeof(JsonConverterAttribute)) && !member.IsDefined(typeof(JsonExtensionDataAttribute)))
                {
                    var step = member.GetCustomAttribute<JsonPropertyNameAttribute>()?.Name ?? JsonNamingPolicy.CamelCase.ConvertName(name);
                    var isPublic = field.IsPublic || member is PropertyInfo { GetMethod.IsPublic: true };
                    yield return ("." + step, field, isPublic && !CollectionMembers.Contains(name));
                }
            }
        }
    }

    private static IEnumerable<(string, FieldInfo)> ExcludedFieldsOf(Type type) =>
        from field in Ownership.FieldsOf(type)
        let name = field.Name.TrimStart('<').Split('>')[0]
        let member = (MemberInfo?)field.DeclaringType!.GetProperty(name, Declared) ?? field
        where DeclaredDefaults.IgnoreCondition(member) is JsonIgnoreCondition.Always && (field.IsPublic || member is PropertyInfo { GetMethod.IsPublic: true })
        select (name, field);

    private static bool IsBuiltInCollection(Type type) =>
        type.IsAssignableTo(typeof(IEnumerable)) && (type.Name.StartsWith('<') || type.Namespace?.Split('.')[0] == "System");

    private void Require(bool condition, string problem)
    {
        if (!condition)
        {
            throw Loss(problem);
        }
    }

    private JsonException Loss(string problem) => new($"{string.Concat(_path.Select(step => step is int ? $"[{step}]" : step))} {problem}.");
}
