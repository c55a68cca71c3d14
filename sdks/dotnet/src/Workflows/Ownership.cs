using System.Collections.Concurrent;
using System.Reflection;

namespace Callboard;

/// <summary>Separates the variables and objects of one execution from those that outlive it, which a step may change.</summary>
internal sealed class Ownership
{
    private const int DepthMax = 6;
    private const int SharedMax = 256;
    private const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;
    private static readonly ConcurrentDictionary<Type, FieldInfo[]> Fields = new();

    private readonly object _workflow;
    private readonly Type[] _injected;
    private readonly HashSet<object> _shared = new(ReferenceEqualityComparer.Instance);

    /// <summary>What a new instance refers to is shared, except the collections that it has created itself.</summary>
    public Ownership(object workflow)
    {
        _workflow = workflow;
        _injected = [.. workflow.GetType().GetConstructors().SelectMany(it => it.GetParameters()).Select(it => it.ParameterType)];
        foreach (var field in FieldsOf(workflow.GetType()))
        {
            if (field.GetValue(workflow) is { } value && (IsInjected(field) || !ValueText.IsOrderedCollection(value)))
            {
                Share(value);
            }
        }
    }

    /// <summary>Includes the fields of base classes, except those of the SDK.</summary>
    public static FieldInfo[] FieldsOf(Type type) => Fields.GetOrAdd(type, it => it.Assembly == typeof(Ownership).Assembly
        ? []
        : [.. it.GetFields(Declared).OrderBy(field => field.Name, StringComparer.Ordinal), .. it.BaseType is { } parent ? FieldsOf(parent) : []]);

    public bool IsOwn(object value) => !_shared.Contains(value);

    /// <summary>Returns the locals and the workflow's fields that a lambda uses, also through the lambdas that it captures.</summary>
    public IEnumerable<(string Name, object? Value)> VariablesOf(Delegate lambda) => VariablesOf(lambda.Target, lambda.Method, DepthMax);

    /// <summary>The compiler puts the name of a property or a parameter into angle brackets.</summary>
    private static string NameOf(FieldInfo field) => field.Name.TrimStart('<').Split('>')[0];

    private bool IsInjected(FieldInfo field) => _injected.Any(field.FieldType.IsAssignableFrom);

    private bool IsScope(object? value) => value == _workflow || (value is not null && UsedFields.IsClosure(value.GetType()));

    private IEnumerable<(string, object?)> VariablesOf(object? scope, MethodInfo code, int depth)
    {
        if (depth == 0 || !IsScope(scope) || !IsOwn(scope!))
        {
            return [];
        }
        // A setting can differ between hosts.
        var isSetting = (FieldInfo it) => scope == _workflow && (it.IsInitOnly || IsInjected(it)) && it.GetValue(scope) is string or ValueType;
        // The compiler caches inner lambdas in further fields.
        var fields = FieldsOf(scope!.GetType()).Where(it => UsedFields.Of(code).Contains(it) && !isSetting(it) && !it.Name.StartsWith("<>9", StringComparison.Ordinal));
        return fields.SelectMany(field => field.GetValue(scope) switch
        {
            Delegate inner => VariablesOf(inner.Target, inner.Method, depth - 1),
            var outer when IsScope(outer) => VariablesOf(outer, code, depth - 1),
            var value => [(NameOf(field), value)],
        });
    }

    private void Share(object? value)
    {
        if (value is null or string or ValueType || value == _workflow || _shared.Count == SharedMax || !_shared.Add(value))
        {
            return;
        }
        if (value is Delegate lambda)
        {
            Share(lambda.Target);
        }
        else if (UsedFields.IsClosure(value.GetType()))
        {
            Array.ForEach(FieldsOf(value.GetType()), field => Share(field.GetValue(value)));
        }
    }
}
