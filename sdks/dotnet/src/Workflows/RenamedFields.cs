using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>What an object must lack so that its unread fields count as renamed. The encoder never omits a required field.</summary>
internal enum Lacking { RequiredField, AnyField, SimilarField, Nothing }

/// <summary>Finds the fields of a stored value that a deploy has probably renamed.</summary>
internal static class RenamedFields
{
    /// <summary>Limits the cost for a long list or map.</summary>
    private const int ElementsMax = 100;

    /// <summary>Returns each field with a value that the type does not read.</summary>
    public static IEnumerable<string> Find(JsonElement stored, Type type, Lacking lacking = Lacking.AnyField)
    {
        if (stored.ValueKind is not (JsonValueKind.Object or JsonValueKind.Array))
        {
            return [];
        }
        var contract = JsonCodec.Options.GetTypeInfo(Nullable.GetUnderlyingType(type) ?? type);
        return (contract.Kind, stored.ValueKind) switch
        {
            (JsonTypeInfoKind.Enumerable, JsonValueKind.Array) => FindInElements(stored.EnumerateArray(), contract, lacking),
            (JsonTypeInfoKind.Dictionary, JsonValueKind.Object) => FindInElements(stored.EnumerateObject().Select(it => it.Value), contract, lacking),
            (JsonTypeInfoKind.Object, JsonValueKind.Object) => FindInObject(stored, contract, lacking),
            _ => [],
        };
    }

    private static IEnumerable<string> FindInElements(IEnumerable<JsonElement> elements, JsonTypeInfo contract, Lacking lacking) =>
        elements.Take(ElementsMax).SelectMany(it => Find(it, contract.ElementType!, lacking));

    private static List<string> FindInObject(JsonElement stored, JsonTypeInfo contract, Lacking lacking)
    {
        var tagName = contract.PolymorphismOptions?.TypeDiscriminatorPropertyName;
        if (tagName is not null)
        {
            // Without a tag, the stored fields may belong to any derived type.
            var tag = stored.TryGetProperty(tagName, out var json) ? json.ToString() : null;
            if (tag is null || contract.PolymorphismOptions!.DerivedTypes.FirstOrDefault(it => $"{it.TypeDiscriminator}" == tag).DerivedType is not { } derived)
            {
                return [];
            }
            contract = JsonCodec.Options.GetTypeInfo(derived);
        }
        List<string> lacked = [];
        List<string> found = [];
        foreach (var property in contract.Properties.Where(it => it.Set is not null || it.AssociatedParameter is not null))
        {
            if (!stored.TryGetProperty(property.Name, out var value))
            {
                if (property.Get is not null && (lacking is not Lacking.RequiredField || property.ShouldSerialize is null))
                {
                    lacked.Add(property.Name);
                }
            }
            else if (property.CustomConverter is null)
            {
                found.AddRange(Find(value, property.PropertyType, lacking));
            }
        }
        if ((lacking is Lacking.Nothing || lacked is not []) && !contract.Properties.Any(it => it.IsExtensionData))
        {
            found.AddRange(stored.EnumerateObject()
                .Where(field => field.Name != tagName && !IsEmpty(field.Value) && !contract.Properties.Any(it => it.Name == field.Name))
                .Select(field => field.Name)
                .Where(name => lacking is not Lacking.SimilarField || lacked.Any(it => Letters(it) == Letters(name))));
        }
        return found;
    }

    private static string Letters(string name) => name.Replace("_", "").Replace("-", "").ToUpperInvariant();

    /// <summary>False and 0 count as values, because the new field may have another default.</summary>
    private static bool IsEmpty(JsonElement value) => value.GetRawText() is "null" or "\"\"" or "[]" or "{}";
}
