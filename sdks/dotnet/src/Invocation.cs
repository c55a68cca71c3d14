using System.Linq.Expressions;
using System.Reflection;

namespace Callboard;

/// <summary>The name of an action and its encoded argument.</summary>
internal readonly record struct Invocation(string Action, JsonElement Argument, bool IsExplicitNull = false)
{
    /// <summary>The metadata entry that distinguishes null from an omitted argument, which the HTTP API also delivers as null.</summary>
    public const string ExplicitNullEntry = "explicit-null";

    public static Invocation Of(string action, object? argument)
    {
        ArgumentException.ThrowIfNullOrEmpty(action);
        return new(action, argument is null ? default : JsonCodec.Write(argument, typeof(object), "argument"));
    }

    public static Invocation Of(LambdaExpression call)
    {
        if (call.Body is not MethodCallExpression { Object: ParameterExpression } body)
        {
            throw new ArgumentException("The expression must be one call of an action, such as cart => cart.Add(item).", nameof(call));
        }
        var action = ActionMethod.Of(body.Method);
        if (action.Parameter is not { } parameter)
        {
            return new(action.Name, default(JsonElement));
        }
        var argument = JsonCodec.Write(Evaluate(body.Arguments[parameter.Position]), parameter.ParameterType, "argument");
        return new(action.Name, argument, argument.ValueKind == JsonValueKind.Null && DeclaredDefaults.Of(parameter) is not null);
    }

    /// <summary>Returns the metadata for a call that does not come from an actor.</summary>
    public Metadata? Mark(Metadata? metadata) =>
        IsExplicitNull ? new Dictionary<string, string>(metadata?.AsEnumerable() ?? []) { [ExplicitNullEntry] = "true" } : metadata;

    private static object? Evaluate(Expression argument) => argument switch
    {
        ConstantExpression constant => constant.Value,
        MemberExpression { Member: FieldInfo field, Expression: ConstantExpression closure } => field.GetValue(closure.Value),
        _ => Expression.Lambda<Func<object?>>(Expression.Convert(argument, typeof(object))).Compile(preferInterpretation: true)(),
    };
}
