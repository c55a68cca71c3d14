namespace Callboard;

/// <summary>Finds a field that a caller has omitted, and that gets another value each time it is decoded.</summary>
internal static class UnstableDefaults
{
    /// <summary>Returns the name of such a field in a value that was just decoded. It never throws.</summary>
    public static string? Find<T>(JsonElement sent, T value)
    {
        if (sent.ValueKind is not (JsonValueKind.Object or JsonValueKind.Array))
        {
            return null;
        }
        static JsonElement Encode(T it) => JsonCodec.Encode(it, typeof(T), "value");
        try
        {
            var first = Encode(value);
            var second = Encode(JsonCodec.Read<T>(sent, "value"));
            // A getter that reads the clock also differs between two encodings of one object, and is not a default.
            return JsonCodec.Same(first, second) ? null : Differences(sent, first, second).Except(Differences(sent, first, Encode(value))).FirstOrDefault();
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private static IEnumerable<string> Differences(JsonElement sent, JsonElement first, JsonElement second) =>
        (sent.ValueKind, first.ValueKind, second.ValueKind) switch
        {
            (JsonValueKind.Array, JsonValueKind.Array, JsonValueKind.Array) =>
                sent.EnumerateArray().Zip(first.EnumerateArray(), second.EnumerateArray()).SelectMany(it => Differences(it.First, it.Second, it.Third)),
            (JsonValueKind.Object, JsonValueKind.Object, JsonValueKind.Object) => FieldDifferences(Fields(sent), first, Fields(second)),
            _ => [],
        };

    private static IEnumerable<string> FieldDifferences(ILookup<string, JsonElement> sent, JsonElement first, ILookup<string, JsonElement> second) =>
        first.EnumerateObject().SelectMany(field => (Sent: sent[field.Name].FirstOrDefault(), Other: second[field.Name].FirstOrDefault()) switch
        {
            { Sent.ValueKind: JsonValueKind.Undefined or JsonValueKind.Null } it => JsonCodec.Same(field.Value, it.Other) ? [] : [field.Name],
            var it => Differences(it.Sent, field.Value, it.Other),
        });

    /// <summary>A JsonElement finds a field by a linear search, which is too slow for a large map.</summary>
    private static ILookup<string, JsonElement> Fields(JsonElement json) => json.EnumerateObject().ToLookup(it => it.Name, it => it.Value);
}
