using System.Collections;
using System.Collections.Concurrent;
using System.Globalization;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text;

namespace Callboard;

/// <summary>Describes the immutable values that the lambda of a step captures, which a replay compares.</summary>
internal static class CapturedValues
{
    private const int DepthMax = 3;
    private const int ItemsMax = 32;
    private static readonly ConcurrentDictionary<Type, FieldInfo[]> Fields = new();

    /// <summary>Returns the value for the request's field "captured", or null without such values.</summary>
    public static string? Describe(Delegate body)
    {
        var values = body.Target is { } target && IsClosure(target.GetType()) && !IsOwn(target.GetType()) ? TextOf(target, DepthMax) : "";
        return values is "" ? null : $"{Digest(ShapeOf(body.Target!.GetType(), DepthMax))}:{Digest(values)}";
    }

    /// <summary>Describes the variables of a lambda's own scope and the sizes of their collections, by name.</summary>
    public static Dictionary<string, string> Snapshot(Delegate body) =>
        body.Target is { } target && IsClosure(target.GetType()) && !IsOwn(target.GetType())
            ? Fields.GetOrAdd(target.GetType(), FieldsOf).Where(IsVariable).ToDictionary(it => it.Name, it => StateOf(it.GetValue(target)))
            : [];

    /// <summary>The compiler adds fields for the outer scopes and for cached delegates.</summary>
    private static bool IsVariable(FieldInfo field) => !field.Name.Contains('<');

    private static string StateOf(object? value) => value switch
    {
        ICollection items => $"{items.Count} {TextOf(value, DepthMax)}",
        StringBuilder text => $"{text.Length}",
        _ => $"{value is null} {TextOf(value, DepthMax)}",
    };

    private static string Digest(string text) => Convert.ToHexString(SHA256.HashData(Encoding.UTF8.GetBytes(text)));

    /// <summary>A deploy that adds a variable or a field must not count as a change of the values.</summary>
    private static string ShapeOf(Type type, int depth) =>
        depth == 0 ? "" : string.Concat(Fields.GetOrAdd(type, FieldsOf).Select(it => $"{it.Name}({ShapeOf(it.FieldType, depth - 1)})"));

    private static bool IsOwn(Type type) => type.Assembly == typeof(CapturedValues).Assembly;

    private static bool IsClosure(Type type) => type.IsDefined(typeof(CompilerGeneratedAttribute)) && type.Name.StartsWith("<>c", StringComparison.Ordinal);

    /// <summary>Returns an empty text for a mutable value, which other runs may share.</summary>
    private static string TextOf(object? value, int depth) => value switch
    {
        DateTime time => $"{time.Ticks}\n",
        DateTimeOffset time => $"{time.UtcTicks}\n",
        string or bool or char or Enum or int or long or double or decimal or Guid or DateOnly or TimeSpan =>
            string.Create(CultureInfo.InvariantCulture, $"{value}\n"),
        // A helper passes arguments in an array.
        object[] items when depth > 0 => string.Concat(items.Take(ItemsMax).Select(it => TextOf(it, depth - 1))),
        not null when depth > 0 => string.Concat(Fields.GetOrAdd(value.GetType(), FieldsOf).Select(it => TextOf(it.GetValue(value), depth - 1))),
        _ => "",
    };

    private static FieldInfo[] FieldsOf(Type type)
    {
        var isRecord = type.GetMethod("<Clone>$") is not null && !IsOwn(type);
        var fields = type.GetFields(BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic);
        return [.. fields.Where(it => IsClosure(type) || (isRecord && it.IsInitOnly)).OrderBy(it => it.Name, StringComparer.Ordinal)];
    }
}
