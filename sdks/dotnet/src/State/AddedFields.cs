using System.Collections.Concurrent;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>Gives a stored state the fields that were added since, if only the initial state declares their values.</summary>
internal static class AddedFields
{
    private static readonly ConcurrentDictionary<Type, Member[]> Members = new();

    public static JsonElement Fill(JsonElement stored, Type type, Func<object?> initialState)
    {
        if (!Lacks(stored, type))
        {
            return stored;
        }
        JsonNode? initial;
        try
        {
            initial = JsonSerializer.SerializeToNode(initialState(), type, JsonCodec.Options);
        }
        catch (Exception)
        {
            // A type need not allow new actors. Reading the state reports a field that is required.
            return stored;
        }
        var state = JsonObject.Create(stored);
        Merge(state, initial, type);
        return JsonSerializer.SerializeToElement(state, Protocol.Options);
    }

    private static bool Lacks(JsonElement stored, Type type) => stored.ValueKind == JsonValueKind.Object && Array.Exists(MembersOf(type), member =>
        stored.TryGetProperty(member.Property.Name, out var value) ? member.IsObject && Lacks(value, member.Property.PropertyType) : member.NeedsValue);

    private static void Merge(JsonNode? stored, JsonNode? initial, Type type)
    {
        if (stored is not JsonObject fields || initial is not JsonObject defaults)
        {
            return;
        }
        foreach (var member in MembersOf(type))
        {
            var (name, value) = (member.Property.Name, defaults[member.Property.Name]);
            if (fields.ContainsKey(name))
            {
                Merge(member.IsObject ? fields[name] : null, value, member.Property.PropertyType);
            }
            else if (value is not null && member.NeedsValue && (!member.Property.IsGetNullable || value is JsonObject { Count: 0 } or JsonArray { Count: 0 }))
            {
                fields[name] = value.DeepClone();
            }
        }
    }

    private static Member[] MembersOf(Type type) => Members.GetOrAdd(type, type => ContractOf(type) is { PolymorphismOptions: null } contract
        ? [.. contract.Properties.Where(it => it is { Get: not null, Set: not null, IsExtensionData: false }).Select(it => new Member(contract, it))]
        : []);

    private static JsonTypeInfo ContractOf(Type type) => JsonCodec.Options.GetTypeInfo(Nullable.GetUnderlyingType(type) ?? type);

    private sealed class Member(JsonTypeInfo owner, JsonPropertyInfo property)
    {
        private readonly JsonTypeInfoKind _kind = property.CustomConverter is null ? ContractOf(property.PropertyType).Kind : JsonTypeInfoKind.None;

        // A turn may have cleared a member that is omitted when it is empty.
        private readonly bool _isAlwaysStored = DeclaredDefaults.IgnoreCondition(property.AttributeProvider) is null or JsonIgnoreCondition.Never;

        public JsonPropertyInfo Property => property;

        public bool IsObject => _kind == JsonTypeInfoKind.Object;

        /// <summary>Other SDKs omit a null, so a nullable member receives only an empty collection.</summary>
        public bool NeedsValue => _isAlwaysStored
            && (!property.IsGetNullable || _kind is JsonTypeInfoKind.Enumerable or JsonTypeInfoKind.Dictionary)
            && property.AssociatedParameter is not { HasDefaultValue: true, DefaultValue: not null }
            && !DeclaredDefaults.Exists(owner, property);
    }
}
