using System.Collections;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>Finds the member that cannot be written. The serializer gives no path if a getter or a collection throws its own exception.</summary>
internal static class FailurePath
{
    public static string Find(object? value, Type type) => Search(() => value, type, depth: 0) ?? "";

    /// <summary>Returns null if the value can be written.</summary>
    private static string? Search(Func<object?> get, Type type, int depth)
    {
        object? value = null;
        try
        {
            value = get();
            JsonSerializer.Serialize(Stream.Null, value, type, JsonCodec.Options);
            return null;
        }
        catch (Exception)
        {
            return value is null || depth == JsonCodec.DepthMax ? "" : SearchParts(value, depth + 1);
        }
    }

    private static string SearchParts(object value, int depth)
    {
        try
        {
            return Parts(value).Select(it => Search(it.Get, it.Type, depth) is { } rest ? it.Step + rest : null).FirstOrDefault(it => it is not null) ?? "";
        }
        catch (Exception)
        {
            // The value cannot be enumerated or inspected, so it is the cause itself.
            return "";
        }
    }

    private static IEnumerable<Part> Parts(object value) => (JsonCodec.Options.GetTypeInfo(value.GetType()), value) switch
    {
        ({ Kind: JsonTypeInfoKind.Dictionary } contract, IDictionary map) =>
            map.Keys.Cast<object>().Select(key => new Part($".{key}", () => map[key], contract.ElementType!)),
        ({ Kind: JsonTypeInfoKind.Enumerable } contract, IEnumerable items) =>
            items.Cast<object?>().Select((item, index) => new Part($"[{index}]", () => item, contract.ElementType!)),
        // A member with its own converter may have a type that cannot be written without it.
        var (contract, _) => contract.Properties.Where(it => it is { Get: not null, CustomConverter: null })
            .Select(it => new Part($".{it.Name}", () => it.Get!(value), it.PropertyType)),
    };

    private sealed record Part(string Step, Func<object?> Get, Type Type);
}
