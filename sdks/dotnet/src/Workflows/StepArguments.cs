using System.Collections;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>Keeps a step from changing the function's objects unnoticed, because a replay does not run its body.</summary>
internal static class StepArguments
{
    /// <summary>How many objects of an argument are compared. The limit also ends a cycle.</summary>
    private const int ObjectsMax = 100_000;
    private const BindingFlags OwnMembers = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    /// <summary>
    /// Gives each attempt a copy if JSON keeps the argument exactly, and otherwise the original. It reports a change of the original,
    /// and a change of the copy if the step has no result that could carry it.
    /// </summary>
    public static Func<StepAttempt, Task<T>> Bind<TArgument, T>(
        TArgument argument, Func<TArgument, StepAttempt, Task<T>> body, Action onChange, Action? onChangedCopy)
    {
        var content = Content(argument);
        if (ExactJson(argument, content) is { } json)
        {
            return async attempt =>
            {
                var copy = JsonCodec.Read<TArgument>(json, "argument");
                var result = await body(copy, attempt);
                if (onChangedCopy is not null && !content.SequenceEqual(Content(copy)))
                {
                    onChangedCopy();
                }
                return result;
            };
        }
        return async attempt =>
        {
            try
            {
                return await body(argument, attempt);
            }
            finally
            {
                if (!content.SequenceEqual(Content(argument)))
                {
                    onChange();
                }
            }
        };
    }

    private static JsonElement? ExactJson<T>(T argument, List<object?> content)
    {
        try
        {
            // The codec accepts the loss of members with [JsonIgnore], and reads an object as a JsonElement.
            var json = JsonCodec.Write(argument, typeof(T), "argument", isState: true);
            return content.SequenceEqual(Content(JsonCodec.Read<T>(json, "argument"))) ? json : null;
        }
        catch (JsonException)
        {
            return null;
        }
    }

    /// <summary>Lists the values in an argument, including its private fields.</summary>
    private static List<object?> Content(object? argument)
    {
        List<object?> values = [argument];
        try
        {
            for (var at = 0; at < values.Count; at++)
            {
                if (values[at] is not { } value)
                {
                    continue;
                }
                if (Parts(value) is { } parts)
                {
                    values.AddRange(parts.Take(ObjectsMax - values.Count));
                    values[at] = values.Count;
                }
                else if (value is not IComparable)
                {
                    values[at] = (value.GetType(), value.ToString());
                }
            }
            return values;
        }
        catch (InvalidOperationException)
        {
            // Another thread is changing a collection.
            return [];
        }
    }

    /// <summary>Returns null for a scalar, and for an object of the runtime, whose fields include caches and locks.</summary>
    private static IEnumerable<object?>? Parts(object value)
    {
        var type = value.GetType();
        return value switch
        {
            string or Enum or Delegate => null,
            byte[] bytes => [Convert.ToBase64String(bytes)],
            IEnumerable items when value is ICollection || type.GetInterfaces().Any(it => it.Name == typeof(IReadOnlyCollection<>).Name) =>
                items.Cast<object?>(),
            // A lazy query would read the function's collection only when the attempt runs.
            IEnumerable query when type.Namespace == "System.Linq" => query.Cast<object?>(),
            _ when value is ITuple || type.Name == typeof(KeyValuePair<,>).Name || type.Namespace?.Split('.')[0] is not ("System" or "Microsoft") =>
                Fields(type).Select(field => field.GetValue(value)),
            _ => null,
        };
    }

    private static IEnumerable<FieldInfo> Fields(Type? type) => type is null ? [] : type.GetFields(OwnMembers).Concat(Fields(type.BaseType));
}
