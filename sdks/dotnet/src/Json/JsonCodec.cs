using System.Reflection;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>Converts users' values to and from the JSON that all SDKs share.</summary>
internal static class JsonCodec
{
    public const int DepthMax = 64;

    private static readonly JsonElement Null = JsonElement.Parse("null");

    public static readonly JsonSerializerOptions Options = WithNumbers(new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
        IncludeFields = true,
        MaxDepth = DepthMax,
        RespectNullableAnnotations = true,
        AllowOutOfOrderMetadataProperties = true,
        AllowDuplicateProperties = false,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        TypeInfoResolver = new DefaultJsonTypeInfoResolver { Modifiers = { RestoreAllProperties, DeclaredDefaults.Apply, NumberHandling.Apply } },
        Converters = { new EnumConverter(), new DurationConverter(), new TimestampConverter(), new NumberHandling.CollectionFactory() },
    });

    public static JsonSerializerOptions Freeze(JsonSerializerOptions options)
    {
        options.MakeReadOnly();
        return options;
    }

    public static T Read<T>(JsonElement json, string name) => (T)Read(json, typeof(T), name)!;

    public static object? Read(JsonElement json, Type type, string name, JsonSerializerOptions? options = null)
    {
        try
        {
            return (json.ValueKind == JsonValueKind.Undefined ? Null : json).Deserialize(type, options ?? Options);
        }
        catch (Exception error)
        {
            // Constructors and converters can throw any exception.
            throw new JsonException($"Cannot read {name}{(error as JsonException)?.Path?.TrimStart('$')}: {error.Message}", error);
        }
    }

    /// <summary>Encodes a value, and rejects it unless it can be read back unchanged.</summary>
    public static JsonElement Write(object? value, Type type, string name, bool isState = false, Action<string>? onLostBehavior = null)
    {
        type = type == typeof(object) && value is not null && !isState ? ContractOf(value.GetType()) : type;
        var json = Encode(value, type, name);
        var roundTrip = new RoundTrip(isState);
        roundTrip.Compare(name, value, Read(json, type, name));
        if (roundTrip.LostBehavior is { } loss)
        {
            onLostBehavior?.Invoke(loss);
        }
        return json;
    }

    /// <summary>Encodes a value without reading it back.</summary>
    public static JsonElement Encode(object? value, Type type, string name)
    {
        try
        {
            return JsonSerializer.SerializeToElement(value, type, Options);
        }
        catch (Exception error)
        {
            var path = error is JsonException known ? known.Path?.TrimStart('$') : FailurePath.Find(value, type);
            throw new JsonException($"Cannot write {name}{path}: {error.Message}", error);
        }
    }

    /// <summary>Compares the text, so that the order of a map counts.</summary>
    public static bool Same(JsonElement a, JsonElement b) =>
        a.ValueKind == b.ValueKind && a.ValueKind != JsonValueKind.Undefined && JsonMarshal.GetRawUtf8Value(a).SequenceEqual(JsonMarshal.GetRawUtf8Value(b));

    /// <summary>Rejects unpaired surrogates. UTF-8 would replace them, and so make different names equal.</summary>
    public static string? ValidText(string? text, string name) =>
        text is null || Ascii.IsValid(text) || Encoding.UTF8.GetString(Encoding.UTF8.GetBytes(text)) == text
            ? text
            : throw new ArgumentException($"{name} contains an unpaired surrogate.");

    /// <summary>Copies tags or metadata, and rejects an entry that would not arrive unchanged.</summary>
    public static Dictionary<string, string>? ValidEntries(IEnumerable<KeyValuePair<string, string>>? entries, string name) => entries?.ToDictionary(
        it => ValidText(it.Key, $"A name in {name}")!,
        it => ValidText(it.Value, $"{name}.{it.Key}") ?? throw new ArgumentException($"{name}.{it.Key} is null. Remove the entry instead."));

    private static JsonSerializerOptions WithNumbers(JsonSerializerOptions options)
    {
        Array.ForEach(NumberHandling.Converters(JsonNumberHandling.Strict), options.Converters.Add);
        return Freeze(options);
    }

    /// <summary>Chooses a readable type for a value without a declared type, such as a LINQ query or a case of a union.</summary>
    private static Type ContractOf(Type type)
    {
        for (var parent = type; parent is not null; parent = parent.BaseType)
        {
            if (parent.IsDefined(typeof(JsonDerivedTypeAttribute), inherit: false))
            {
                return parent;
            }
        }
        return Options.GetTypeInfo(type) is { Kind: JsonTypeInfoKind.Enumerable, ElementType: { } element }
            && type.IsAssignableTo(typeof(IEnumerable<>).MakeGenericType(element))
            ? typeof(IEnumerable<>).MakeGenericType(element)
            : type;
    }

    /// <summary>By default, System.Text.Json writes get-only and private-set properties, but does not read them.</summary>
    private static void RestoreAllProperties(JsonTypeInfo type)
    {
        foreach (var property in type.Properties.Where(it =>
            it.Get is not null && DeclaredDefaults.IgnoreCondition(it.AttributeProvider) != JsonIgnoreCondition.WhenReading))
        {
            property.Set ??= property.AttributeProvider switch
            {
                PropertyInfo { CanWrite: true } member => member.SetValue,
                PropertyInfo member when BackingField(member) is { } field => field.SetValue,
                FieldInfo field => field.SetValue,
                _ => null,
            };
            property.IsRequired |= property is
            {
                Set: not null, ShouldSerialize: null,
                AssociatedParameter: { HasDefaultValue: false, IsNullable: false },
            };
        }
    }

    private static FieldInfo? BackingField(PropertyInfo property) =>
        property.DeclaringType!.GetField($"<{property.Name}>k__BackingField", BindingFlags.Instance | BindingFlags.NonPublic);
}
