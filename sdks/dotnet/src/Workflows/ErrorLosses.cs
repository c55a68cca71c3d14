namespace Callboard;

/// <summary>Reports the parts of an operation's stored error that a replay cannot restore.</summary>
internal sealed class ErrorLosses(ReplayGuard guard, Operation operation)
{
    public void OnFields(string fields) => guard.OnLostFields(operation.Name, fields);

    public void OnRenamedField(string field) => guard.OnChangedError(operation.Name, $"the field {field}");

    /// <summary>A child may belong to another application, whose classes this one has never had.</summary>
    public void OnMissingClass(string name, string? assembly)
    {
        if (operation.Kind == "step" || AppDomain.CurrentDomain.GetAssemblies().Any(it => it.GetName().Name == assembly))
        {
            guard.OnChangedError(operation.Name, $"the class {name}");
        }
    }
}
