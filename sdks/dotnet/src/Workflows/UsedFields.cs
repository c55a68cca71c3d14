using System.Collections.Concurrent;
using System.Reflection;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>The fields that a lambda's code uses. All lambdas of a scope share one closure, so its fields alone do not show that.</summary>
internal sealed class UsedFields
{
    private const int MethodsMax = 64;
    private static readonly ConcurrentDictionary<MethodInfo, UsedFields> Known = new();

    private readonly HashSet<(Module, int)> _fields = [];
    private readonly HashSet<MethodBase> _methods = [];

    private UsedFields(MethodInfo method) => Read(method);

    public static UsedFields Of(MethodInfo method) => Known.GetOrAdd(method, it => new(it));

    public static bool IsClosure(Type type) =>
        type.Name.StartsWith("<>c", StringComparison.Ordinal) && type.IsDefined(typeof(CompilerGeneratedAttribute));

    public bool Contains(FieldInfo field) => _fields.Contains((field.Module, field.MetadataToken));

    /// <summary>Follows inner lambdas, local functions, and the methods and properties of the workflow's class.</summary>
    private void Read(MethodBase method)
    {
        if (_methods.Count == MethodsMax || !_methods.Add(method))
        {
            return;
        }
        foreach (var (_, member) in MethodCode.UsesOf(method))
        {
            if (member is FieldInfo field)
            {
                _fields.Add((field.Module, field.MetadataToken));
            }
            else if (member is MethodBase { DeclaringType: { } type } called && (IsClosure(type) || type.IsAssignableTo(typeof(IWorkflow))))
            {
                Read(called);
            }
        }
    }
}
