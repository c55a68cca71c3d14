// Runs every public static method of the classes named *Tests. An argument selects the tests whose names contain it.
using System.Reflection;
using Callboard.Tests;

var tests = Assembly.GetExecutingAssembly().GetTypes().Where(type => type.Name.EndsWith("Tests", StringComparison.Ordinal))
    .SelectMany(type => type.GetMethods(BindingFlags.Public | BindingFlags.Static).Select(method => (Name: $"{type.Name}.{method.Name}", method)))
    .Where(test => args.All(test.Name.Contains)).ToList();
await using var node = await TestNode.StartAsync(Account.Host().Add<Examples.Incrementor>().Add<Lot>().Add<Seller>());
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
