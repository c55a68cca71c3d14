using System.Text.Json.Serialization;

namespace Callboard;

/// <summary>Writes enums by name, unless the enum has a [JsonConverter]. A converter in the options would override that attribute.</summary>
internal sealed class EnumConverter : JsonConverterFactory
{
    private static readonly JsonStringEnumConverter ByName = new();

    public override bool CanConvert(Type typeToConvert) => typeToConvert.IsEnum;

    public override JsonConverter CreateConverter(Type typeToConvert, JsonSerializerOptions options) =>
        typeToConvert.IsDefined(typeof(JsonConverterAttribute), inherit: false)
            ? (JsonConverter)Activator.CreateInstance(typeof(Declared<>).MakeGenericType(typeToConvert))!
            : ByName.CreateConverter(typeToConvert, options);

    /// <summary>Also reads the members' names, because a state may have been stored without the enum's converter.</summary>
    private sealed class Declared<T> : JsonConverter<T> where T : struct, Enum
    {
        private readonly JsonConverter<T> _own = (JsonConverter<T>)JsonSerializerOptions.Default.GetConverter(typeof(T));

        public override T Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            Named(ref reader) ?? _own.Read(ref reader, typeToConvert, options);

        public override void Write(Utf8JsonWriter writer, T value, JsonSerializerOptions options) => _own.Write(writer, value, options);

        public override T ReadAsPropertyName(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            Named(ref reader) ?? _own.ReadAsPropertyName(ref reader, typeToConvert, JsonSerializerOptions.Default);

        public override void WriteAsPropertyName(Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
            _own.WriteAsPropertyName(writer, value, JsonSerializerOptions.Default);

        private static T? Named(ref Utf8JsonReader reader) => reader.TokenType is JsonTokenType.String or JsonTokenType.PropertyName
            && reader.GetString() is [> '9', ..] name && Enum.TryParse(name, out T value) && value.ToString() == name ? value : null;
    }
}
