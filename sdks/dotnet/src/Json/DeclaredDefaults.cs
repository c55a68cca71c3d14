using System.Collections.Concurrent;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;

namespace Callboard;

/// <summary>The default values that a type declares in its constructor's parameters and its initializers.</summary>
internal static class DeclaredDefaults
{
    private const BindingFlags AnyCase = BindingFlags.Instance | BindingFlags.Public | BindingFlags.IgnoreCase;

    private static readonly ConcurrentDictionary<Type, ConstructorInfo?> StructConstructors = new();
    private static readonly ConcurrentDictionary<JsonPropertyInfo, bool> HasDefault = new();

    /// <summary>Like <c>new T()</c>, but runs the constructor of a struct, as for a class.</summary>
    public static T New<T>() => StructConstructor(typeof(T)) is { } constructor ? (T)Construct(constructor) : Activator.CreateInstance<T>();

    /// <summary>Reflection returns the default of a nullable enum as a number.</summary>
    public static object? Of(ParameterInfo parameter) => parameter switch
    {
        { HasDefaultValue: false } or { DefaultValue: null } => null,
        _ when Nullable.GetUnderlyingType(parameter.ParameterType) is { IsEnum: true } type => Enum.ToObject(type, parameter.DefaultValue!),
        _ => parameter.DefaultValue,
    };

    /// <summary>Returns true if the property is neither null nor zero when the JSON lacks it.</summary>
    public static bool Exists(JsonTypeInfo type, JsonPropertyInfo property) => HasDefault.GetOrAdd(property, FindDefault, type);

    public static JsonIgnoreCondition? IgnoreCondition(ICustomAttributeProvider? member) =>
        (member as MemberInfo)?.GetCustomAttribute<JsonIgnoreAttribute>()?.Condition;

    public static void Apply(JsonTypeInfo type)
    {
        var omittable = type.Properties.Where(it => it is { Get: not null, Set: not null }
            && IgnoreCondition(it.AttributeProvider) is JsonIgnoreCondition.WhenWritingNull or JsonIgnoreCondition.WhenWritingDefault).ToList();
        if (type is { Kind: JsonTypeInfoKind.Object, CreateObject: not null } && StructConstructor(type.Type) is { } constructor)
        {
            type.CreateObject = () =>
            {
                // A stored struct lacks such a property if a turn cleared it, so the default must not return.
                var value = Construct(constructor);
                omittable.ForEach(property => property.Set!(value, Zero(property.PropertyType)));
                return value;
            };
        }
        foreach (var property in omittable)
        {
            // An omitted null or zero would be read back as the declared default, or not at all.
            var usual = property.ShouldSerialize!;
            property.ShouldSerialize = (owner, value) => usual(owner, value) || property.IsRequired || Exists(type, property);
        }
    }

    private static bool FindDefault(JsonPropertyInfo property, JsonTypeInfo type)
    {
        object? value;
        try
        {
            value = property.Get!(type.CreateObject?.Invoke() ?? Construct((ConstructorInfo)type.ConstructorAttributeProvider!));
        }
        catch (Exception)
        {
            // The constructor needs real arguments.
            value = property.AssociatedParameter?.DefaultValue;
        }
        return value is not null && !RuntimeHelpers.Equals(value, Zero(property.PropertyType));
    }

    /// <summary>Returns null unless the constructor sets a member that <c>default(T)</c> leaves empty.</summary>
    private static ConstructorInfo? StructConstructor(Type type) => !type.IsValueType ? null : StructConstructors.GetOrAdd(type, type =>
    {
        if (type.GetConstructor([]) is not null || type.Namespace?.Split('.')[0] == "System")
        {
            return null;
        }
        var constructor = type.GetConstructors().Where(it => it.GetParameters().All(parameter => type.GetMember(parameter.Name!, AnyCase) is [_, ..]))
            .MaxBy(it => it.GetParameters().Length);
        try
        {
            return constructor is null || RuntimeHelpers.Equals(Construct(constructor), Zero(type)) ? null : constructor;
        }
        catch (TargetInvocationException)
        {
            return null;
        }
    });

    private static object Construct(ConstructorInfo constructor) => constructor.Invoke(Array.ConvertAll(constructor.GetParameters(), Of));

    private static object? Zero(Type type) =>
        type.IsValueType && Nullable.GetUnderlyingType(type) is null ? RuntimeHelpers.GetUninitializedObject(type) : null;
}
