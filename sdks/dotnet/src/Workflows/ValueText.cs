using System.Collections;
using System.Collections.Concurrent;
using System.Globalization;
using System.Reflection;
using System.Text;

namespace Callboard;

/// <summary>Describes the plain data in one variable, and adds the names of its fields to a shape. It calls no getter.</summary>
internal sealed class ValueText(Ownership ownership, ISet<string> shape)
{
    private const int DepthMax = 5;
    private const int ValuesMax = 1_024;
    private static readonly ConcurrentDictionary<Type, FieldInfo[]> Fields = new();

    private readonly StringBuilder _text = new();
    private int _valuesLeft = ValuesMax;

    /// <summary>The order of a concurrent or an immutable collection can differ between processes.</summary>
    public static bool IsOrderedCollection(object value) => value is Array || (value is IEnumerable && value.GetType().Namespace is "System.Collections.Generic");

    public string Of(object? value)
    {
        try
        {
            Append(value, DepthMax);
        }
        catch (InvalidOperationException)
        {
            // Another thread has changed a collection, so the partial text rightly differs.
        }
        return _text.ToString();
    }

    /// <summary>Clients keep their connections and caches in private fields, so only public fields and automatic properties count.</summary>
    private static FieldInfo[] DataFieldsOf(Type type)
    {
        var isTuple = type.IsValueType && type.IsGenericType && type.Name.Split('`')[0] is nameof(ValueTuple) or nameof(KeyValuePair);
        var isFramework = type.Namespace?.Split('.')[0] is "System" or "Microsoft" || type.Assembly == typeof(ValueText).Assembly;
        var isData = (FieldInfo it) => isTuple || (!isFramework && (it.IsPublic || it.Name.EndsWith("k__BackingField", StringComparison.Ordinal)));
        return [.. Ownership.FieldsOf(type).Where(isData)];
    }

    private void Append(object? value, int depth)
    {
        _valuesLeft--;
        var scalar = value switch
        {
            DateTime time => time.Ticks,
            DateTimeOffset time => time.UtcTicks,
            string or Enum or decimal or Guid or DateOnly or TimeOnly or TimeSpan => value,
            StringBuilder text when ownership.IsOwn(text) => text.Length,
            MemoryStream { CanWrite: true } bytes when ownership.IsOwn(bytes) => bytes.Length,
            ICollection items when items.GetType().Namespace is "System.Collections.Concurrent" && ownership.IsOwn(items) => items.Count,
            _ => value?.GetType().IsPrimitive is true ? value : null,
        };
        if (scalar is not null)
        {
            _text.Append(CultureInfo.InvariantCulture, $"{scalar}\n");
        }
        else if (value is not (null or Delegate) && depth > 0 && ownership.IsOwn(value))
        {
            foreach (var part in PartsOf(value).TakeWhile(_ => _valuesLeft > 0))
            {
                Append(part, depth - 1);
            }
        }
    }

    private IEnumerable<object?> PartsOf(object value)
    {
        if (IsOrderedCollection(value))
        {
            return ((IEnumerable)value).Cast<object?>().Prepend((value as ICollection)?.Count);
        }
        var fields = Fields.GetOrAdd(value.GetType(), DataFieldsOf);
        shape.UnionWith(fields.Select(it => it.Name));
        return fields.Select(it => it.GetValue(value));
    }
}
