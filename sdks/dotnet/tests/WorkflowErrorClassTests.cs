using System.Reflection;
using System.Reflection.Emit;
using static Callboard.Tests.InlineWorkflow;

namespace Callboard.Tests;

internal static class WorkflowErrorClassTests
{
    public static async Task ARenamedFieldOfAStoredExceptionWarns()
    {
        Equal("", await WarningsOfAsync(OldShortage("Missing")));
        Contains("has the field Shortage.Count, which this program lacks", await WarningsOfAsync(OldShortage("Count")));
    }

    public static async Task AStoredExceptionWhoseClassIsGoneWarns()
    {
        // No assembly can resolve the name of a class with a generated type argument.
        var gone = (Exception)Activator.CreateInstance(typeof(Refusal<>).MakeGenericType(OldShortage("Count").GetType()))!;
        Contains("has the class Callboard.Tests.Refusal", await WarningsOfAsync(gone));
        Contains("has the class Callboard.Tests.Refusal", await WarningsOfAsync(new IOException("failed", gone)));
    }

    /// <summary>Returns an exception of an earlier version of <see cref="Shortage"/>, whose only field has this name.</summary>
    private static Exception OldShortage(string field)
    {
        var module = AssemblyBuilder.DefineDynamicAssembly(new("Old"), AssemblyBuilderAccess.Run).DefineDynamicModule("Old");
        var builder = module.DefineType(typeof(Shortage).FullName!, TypeAttributes.Public, typeof(Exception));
        builder.DefineField($"<{field}>k__BackingField", typeof(int), FieldAttributes.Public);
        return (Exception)Activator.CreateInstance(builder.CreateType())!;
    }

    private static async Task<string> WarningsOfAsync(Exception thrown)
    {
        await using var node = await StartAsync(async (wf, input) =>
        {
            await Throws<ActorException>("", () => wf.StepAsync("order", _ => throw thrown, options: new(new() { AttemptsMax = 1 })));
            return input;
        });
        await Run(node).ResultAsync();
        return await WarningsAsync(node);
    }
}

internal sealed class Shortage : Exception
{
    public int Missing { get; init; }
}

internal sealed class Refusal<T> : Exception;
