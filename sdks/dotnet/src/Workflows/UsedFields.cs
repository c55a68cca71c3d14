using System.Collections.Concurrent;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>The fields that a lambda's code uses. All lambdas of a scope share one closure, so its fields alone do not show that.</summary>
internal sealed class UsedFields
{
    private const int MethodsMax = 64;
    private const byte TwoBytePrefix = 0xFE;
    private static readonly ConcurrentDictionary<MethodInfo, UsedFields> Known = new();
    private static readonly Dictionary<short, OpCode> Codes =
        typeof(OpCodes).GetFields().Select(it => (OpCode)it.GetValue(null)!).ToDictionary(it => it.Value);

    private readonly HashSet<(Module, int)> _fields = [];
    private readonly HashSet<MethodBase> _methods = [];

    private UsedFields(MethodInfo method) => Read(method);

    public static UsedFields Of(MethodInfo method) => Known.GetOrAdd(method, it => new(it));

    public static bool IsClosure(Type type) =>
        type.Name.StartsWith("<>c", StringComparison.Ordinal) && type.IsDefined(typeof(CompilerGeneratedAttribute));

    public bool Contains(FieldInfo field) => _fields.Contains((field.Module, field.MetadataToken));

    private static int SizeOf(OperandType operand, ReadOnlySpan<byte> code) => operand switch
    {
        OperandType.InlineNone => 0,
        OperandType.ShortInlineBrTarget or OperandType.ShortInlineI or OperandType.ShortInlineVar => 1,
        OperandType.InlineVar => 2,
        OperandType.InlineI8 or OperandType.InlineR => 8,
        OperandType.InlineSwitch => 4 + (4 * BitConverter.ToInt32(code)),
        _ => 4,
    };

    /// <summary>Returns null for a member of a missing assembly, which the code may never reach.</summary>
    private static MemberInfo? Resolve(MethodBase user, Type type, int token)
    {
        try
        {
            return user.Module.ResolveMember(token, type.GetGenericArguments(), user.IsGenericMethod ? user.GetGenericArguments() : null);
        }
        catch (Exception error) when (error is IOException or TypeLoadException or MissingMemberException or BadImageFormatException or ArgumentException)
        {
            return null;
        }
    }

    private void Read(MethodBase method)
    {
        if (_methods.Count == MethodsMax || method is DynamicMethod || method.DeclaringType is not { } type || !_methods.Add(method))
        {
            return;
        }
        var stateMachine = method.GetCustomAttribute<StateMachineAttribute>()?.StateMachineType;
        if (stateMachine?.GetMethod(nameof(IAsyncStateMachine.MoveNext), BindingFlags.Instance | BindingFlags.NonPublic) is { } moveNext)
        {
            Read(moveNext);
        }
        var code = method.GetMethodBody()?.GetILAsByteArray() ?? [];
        for (var at = 0; at < code.Length;)
        {
            var instruction = Codes[code[at] == TwoBytePrefix ? (short)((TwoBytePrefix << 8) | code[at + 1]) : code[at]];
            at += instruction.Size;
            if (instruction.OperandType is OperandType.InlineField or OperandType.InlineMethod)
            {
                Add(Resolve(method, type, BitConverter.ToInt32(code, at)));
            }
            at += SizeOf(instruction.OperandType, code.AsSpan(at));
        }
    }

    /// <summary>Follows inner lambdas, local functions, and the methods and properties of the workflow's class.</summary>
    private void Add(MemberInfo? member)
    {
        if (member is FieldInfo field)
        {
            _fields.Add((field.Module, field.MetadataToken));
        }
        else if (member is MethodBase { DeclaringType: { } type } method && (IsClosure(type) || type.IsAssignableTo(typeof(IWorkflow))))
        {
            Read(method);
        }
    }
}
