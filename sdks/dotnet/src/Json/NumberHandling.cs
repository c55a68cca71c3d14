using System.Collections.Concurrent;
using System.Numerics;
using System.Reflection;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using static System.Text.Json.Serialization.JsonNumberHandling;

namespace Callboard;

/// <summary>Applies [JsonNumberHandling] to the numbers that the SDK converts itself. System.Text.Json applies it only to its own converters.</summary>
internal static class NumberHandling
{
    private static readonly Type[] OwnNumbers = [typeof(decimal), typeof(BigInteger), typeof(double), typeof(float)];
    private static readonly ConcurrentDictionary<JsonNumberHandling, JsonSerializerOptions> Variants = new();

    public static JsonConverter[] Converters(JsonNumberHandling handling)
    {
        var (quoted, allowsNames) = (handling.HasFlag(WriteAsString), handling.HasFlag(AllowNamedFloatingPointLiterals));
        return
        [
            new DecimalConverter(quoted), new BigIntegerConverter(quoted),
            new FloatConverter<double>(quoted, allowsNames), new FloatConverter<float>(quoted, allowsNames),
        ];
    }

    public static void Apply(JsonTypeInfo type)
    {
        // The serializer rejects the attribute on a collection that has a converter.
        type.NumberHandling = type.Converter.GetType().DeclaringType == typeof(NumberHandling) ? null : Readable(type.NumberHandling);
        foreach (var property in type.Properties.Where(it => it.CustomConverter is null))
        {
            property.NumberHandling = Readable(property.NumberHandling);
            if ((property.NumberHandling ?? type.NumberHandling) is { } handling && HoldsOwnNumbers(property.PropertyType))
            {
                property.NumberHandling = null;
                property.CustomConverter = ChangesEncoding(handling) ? ConverterFor(property.PropertyType, handling) : null;
            }
        }
    }

    /// <summary>The SDK reads back every value that it writes.</summary>
    private static JsonNumberHandling? Readable(JsonNumberHandling? handling) =>
        handling?.HasFlag(WriteAsString) == true ? handling | AllowReadingFromString : handling;

    private static bool ChangesEncoding(JsonNumberHandling? handling) => (handling & (WriteAsString | AllowNamedFloatingPointLiterals)) > 0;

    private static bool HoldsOwnNumbers(Type type)
    {
        var element = type.GetInterfaces().Append(type).FirstOrDefault(it => Is(it, typeof(IEnumerable<>)))?.GenericTypeArguments[0];
        var number = element is not null && Is(element, typeof(KeyValuePair<,>)) ? element.GenericTypeArguments[1] : element ?? type;
        return OwnNumbers.Contains(Nullable.GetUnderlyingType(number) ?? number);
    }

    private static bool Is(Type type, Type definition) => type.IsGenericType && type.GetGenericTypeDefinition() == definition;

    private static JsonConverter ConverterFor(Type type, JsonNumberHandling handling) =>
        (JsonConverter)Activator.CreateInstance(typeof(Converter<>).MakeGenericType(type), Variants.GetOrAdd(handling, Variant))!;

    private static JsonSerializerOptions Variant(JsonNumberHandling handling)
    {
        var options = new JsonSerializerOptions(JsonCodec.Options);
        options.Converters.Remove(options.Converters.OfType<CollectionFactory>().Single());
        Array.ForEach(Converters(handling), converter => options.Converters.Insert(0, converter));
        return JsonCodec.Freeze(options);
    }

    /// <summary>Handles a collection class that has the attribute itself.</summary>
    public sealed class CollectionFactory : JsonConverterFactory
    {
        public override bool CanConvert(Type typeToConvert) => ChangesEncoding(HandlingOf(typeToConvert)) && HoldsOwnNumbers(typeToConvert);

        public override JsonConverter CreateConverter(Type typeToConvert, JsonSerializerOptions options) =>
            ConverterFor(typeToConvert, HandlingOf(typeToConvert)!.Value);

        private static JsonNumberHandling? HandlingOf(Type type) => type.GetCustomAttribute<JsonNumberHandlingAttribute>(inherit: false)?.Handling;
    }

    private sealed class Converter<T>(JsonSerializerOptions variant) : JsonConverter<T>
    {
        public override T? Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
        {
            try
            {
                return JsonSerializer.Deserialize<T>(ref reader, variant);
            }
            catch (JsonException error)
            {
                // The serializer adds the property's path only to an exception that has none.
                throw new JsonException(error.Message, error);
            }
        }

        public override void Write(Utf8JsonWriter writer, T value, JsonSerializerOptions options) => JsonSerializer.Serialize(writer, value, variant);
    }
}
