using System.Linq.Expressions;
using System.Reflection;

namespace Callboard;

/// <summary>The name of an action and its encoded argument.</summary>
internal readonly record struct Invocation(string Action, JsonElement Argument, bool OmitsArgument = false)
{
    /// <summary>The metadata entry that distinguishes an omitted argument from null, which the HTTP API delivers for an empty body.</summary>
    public const string OmittedEntry = "argument-omitted";

    public static Invocation Of(string action, object? argument)
    {
        ArgumentException.ThrowIfNullOrEmpty(action);
        return new(action, argument is null ? default : JsonCodec.Write(argument, typeof(object), "argument"), argument is null);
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
        return new(action.Name, JsonCodec.Write(Evaluate(body.Arguments[parameter.Position]), parameter.ParameterType, "argument"));
    }

    private static object? Evaluate(Expression argument) => argument switch
    {
        ConstantExpression constant => constant.Value,
        MemberExpression { Member: FieldInfo field, Expression: ConstantExpression closure } => field.GetValue(closure.Value),
        _ => Expression.Lambda<Func<object?>>(Expression.Convert(argument, typeof(object))).Compile(preferInterpretation: true)(),
    };
}
