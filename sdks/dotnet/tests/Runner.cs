using System.Reflection;

namespace Callboard.Tests;

internal static class Runner
{
    /// <summary>Runs every public static method of the classes named *Tests whose name contains all filters. Returns the exit code.</summary>
    public static async Task<int> RunAsync(string[] filters, TestNode? node)
    {
        var tests = Assembly.GetExecutingAssembly().GetTypes().Where(type => type.Name.EndsWith("Tests", StringComparison.Ordinal))
            .SelectMany(type => type.GetMethods(BindingFlags.Public | BindingFlags.Static).Select(method => (Name: $"{type.Name}.{method.Name}", method)))
            .Where(test => filters.All(test.Name.Contains)).ToList();
        var failed = 0;
        foreach (var (name, method) in tests)
        {
            try
            {
                var running = method.Invoke(null, BindingFlags.DoNotWrapExceptions, null, method.GetParameters() is [] ? [] : [node], null);
                await (running as Task ?? Task.CompletedTask).WaitAsync(TimeSpan.FromMinutes(2));
                Console.WriteLine($"ok {name}");
            }
            catch (Exception error)
            {
                failed++;
                Console.WriteLine($"FAILED {name}\n{error}");
            }
        }
        Console.WriteLine($"{tests.Count - failed} passed, {failed} failed");
        return failed == 0 && tests.Count > 0 ? 0 : 1;
    }
}
