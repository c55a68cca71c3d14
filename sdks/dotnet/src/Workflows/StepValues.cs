using System.Collections;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Serialization;

namespace Callboard;

/// <summary>Encodes the arguments and checkpoints of steps, and custom statuses.</summary>
internal static class StepValues
{
    private const int SmallBytesMax = 16 << 10;

    /// <summary>The size above which an argument is sent as a hash.</summary>
    private const int ArgumentBytesMax = 4 << 10;

    private static readonly JsonSerializerOptions WithSortedSets = SortingOptions();

    public static JsonElement Small(object? value, string name) => Limited(JsonCodec.Write(value, typeof(object), name), name, SmallBytesMax);

    public static T? ReadOptional<T>(JsonElement json, string name) =>
        json.ValueKind is JsonValueKind.Undefined or JsonValueKind.Null ? default : JsonCodec.Read<T>(json, name);

    public static JsonElement Limited(JsonElement value, string name, int limit)
    {
        var size = value.ValueKind == JsonValueKind.Undefined ? 0 : JsonMarshal.GetRawUtf8Value(value).Length;
        return size <= limit ? value : throw new JsonException($"The {name} has {size} bytes, but the limit is {limit}.");
    }

    /// <summary>Returns the same JSON for equal arguments in every process, although the order of a set or a map can differ.</summary>
    public static JsonElement Digest(object? argument)
    {
        var text = Encoding.UTF8.GetBytes(Canonical(argument));
        return text.Length > ArgumentBytesMax ? JsonElement.Parse($"\"{Convert.ToHexString(SHA256.HashData(text))}\"") : JsonElement.Parse(text);
    }

    private static string Canonical(object? value) => SortFields(JsonSerializer.SerializeToElement(value, WithSortedSets));

    private static string SortFields(JsonElement json) => json.ValueKind switch
    {
        JsonValueKind.Object => $"{{{Sorted(json.EnumerateObject().Select(it => $"{JsonSerializer.Serialize(it.Name)}:{SortFields(it.Value)}"))}}}",
        JsonValueKind.Array => $"[{string.Join(',', json.EnumerateArray().Select(SortFields))}]",
        _ => json.GetRawText(),
    };

    private static string Sorted(IEnumerable<string> items) => string.Join(',', items.Order(StringComparer.Ordinal));

    private static JsonSerializerOptions SortingOptions()
    {
        var options = new JsonSerializerOptions(JsonCodec.Options);
        options.Converters.Insert(0, new SetConverter());
        return options;
    }

    private sealed class SetConverter : JsonConverter<IEnumerable>
    {
        private static readonly Type[] Sets = [typeof(ISet<>), typeof(IReadOnlySet<>), typeof(System.Collections.Immutable.IImmutableSet<>)];

        public override bool CanConvert(Type typeToConvert) =>
            typeToConvert.GetInterfaces().Append(typeToConvert).Any(it => it.IsGenericType && Sets.Contains(it.GetGenericTypeDefinition()));

        public override IEnumerable Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) => throw new NotSupportedException();

        public override void Write(Utf8JsonWriter writer, IEnumerable value, JsonSerializerOptions options) =>
            writer.WriteRawValue($"[{Sorted(value.Cast<object?>().Select(Canonical))}]");
    }
}
