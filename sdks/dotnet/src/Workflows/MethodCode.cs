using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.CompilerServices;

namespace Callboard;

/// <summary>Reads the compiled code of methods.</summary>
internal static class MethodCode
{
    private const byte TwoBytePrefix = 0xFE;
    private static readonly Dictionary<short, OpCode> Codes =
        typeof(OpCodes).GetFields().Select(it => (OpCode)it.GetValue(null)!).ToDictionary(it => it.Value);

    /// <summary>Returns the fields and methods that a method uses, also in the state machine of its awaits.</summary>
    public static List<(OpCode Instruction, MemberInfo Member)> UsesOf(MethodBase method)
    {
        if (method is DynamicMethod || method.DeclaringType is not { } type)
        {
            return [];
        }
        var stateMachine = method.GetCustomAttribute<StateMachineAttribute>()?.StateMachineType;
        var moveNext = stateMachine?.GetMethod(nameof(IAsyncStateMachine.MoveNext), BindingFlags.Instance | BindingFlags.NonPublic);
        var uses = moveNext is null ? [] : UsesOf(moveNext);
        var code = method.GetMethodBody()?.GetILAsByteArray() ?? [];
        for (var at = 0; at < code.Length;)
        {
            var instruction = Codes[code[at] == TwoBytePrefix ? (short)((TwoBytePrefix << 8) | code[at + 1]) : code[at]];
            at += instruction.Size;
            if (instruction.OperandType is OperandType.InlineField or OperandType.InlineMethod
                && Resolve(method, type, BitConverter.ToInt32(code, at)) is { } member)
            {
                uses.Add((instruction, member));
            }
            at += SizeOf(instruction.OperandType, code.AsSpan(at));
        }
        return uses;
    }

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
        catch (Exception error) when (IsLoadFailure(error))
        {
            return null;
        }
    }

    public static bool IsLoadFailure(Exception error) =>
        error is IOException or TypeLoadException or MissingMemberException or BadImageFormatException or ArgumentException;
}
