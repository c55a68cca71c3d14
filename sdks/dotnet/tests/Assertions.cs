namespace Callboard.Tests;

internal static class Assertions
{
    public static void Equal<T>(T expected, T actual) => Require(Equals(expected, actual), $"Expected {expected}, but got {actual}");

    public static void Contains(string expected, string actual) => Require(actual.Contains(expected), $"Expected {expected} in {actual}");

    public static Task<T> Throws<T>(string text, Action action) where T : Exception => Throws<T>(text, () => Task.Run(action));

    public static async Task<T> Throws<T>(string text, Func<Task> action) where T : Exception
    {
        try
        {
            await action();
        }
        catch (T error)
        {
            Contains(text, $"{(error as CallboardException)?.Reason} {(error as CallboardException)?.Code} {error.Message}");
            return error;
        }
        throw new InvalidOperationException($"Expected a {typeof(T).Name} with {text}");
    }

    private static void Require(bool condition, string message)
    {
        if (!condition)
        {
            throw new InvalidOperationException(message);
        }
    }
}
