// Stands in for xUnit and its runner, so that the tests of the .NET library and its README run without packages from NuGet.

namespace Xunit;

[AttributeUsage(AttributeTargets.Method)]
sealed class FactAttribute : Attribute;

static class Assert
{
    public static void Equal<T>(T expected, T actual) => True(Equals(expected, actual), $"{actual} is not {expected}");

    public static T Single<T>(IEnumerable<T> items) => items.Single();

    public static void Empty<T>(IEnumerable<T> items) => Equal(0, items.Count());

    public static void True(bool condition, string message = "the condition is false")
    {
        if (!condition)
        {
            throw new InvalidOperationException(message);
        }
    }
}

static class Runner
{
    static async Task Main()
    {
        var methods = typeof(Runner).Assembly.GetExportedTypes().SelectMany(type => type.GetMethods());
        foreach (var test in methods.Where(method => method.IsDefined(typeof(FactAttribute), false)))
        {
            var instance = Activator.CreateInstance(test.DeclaringType!);
            using (instance as IDisposable)
            {
                await (test.Invoke(instance, null) as Task ?? Task.CompletedTask);
            }
            Console.WriteLine($"passed: {test.Name}");
        }
    }
}
