using System.Diagnostics;
using Xunit;

namespace Sorcha.PeerNetwork;

/// <summary>Needs <c>sorcha-peer</c> on the PATH.</summary>
public sealed class PatternsTest : IDisposable
{
    private readonly Process process = Process.Start(new ProcessStartInfo("sorcha-peer", "dev") { RedirectStandardOutput = true })!;

    [Fact]
    public async Task AConsumerGetsTheNamedRegistersAndThoseThatMatchAPattern()
    {
        using var stop = new CancellationTokenSource(TimeSpan.FromMinutes(2));
        var address = await process.StandardOutput.ReadLineAsync(stop.Token);
        using var peer = new PeerClient(address ?? throw new IOException("the peer has not started"));
        foreach (var register in new[] { "sales.berlin", "salesman", "stock", "news", "paris.returns" })
        {
            await peer.SubmitAsync("x", new() { Register = register }, stop.Token);
        }

        await using var single = await peer.FetchAsync("single", new() { RegisterPatterns = ["sales.*"] }, stop.Token);
        Assert.Equal("sales.berlin", Assert.Single(single).Register);
        var options = new FetchOptions { Registers = ["stock"], RegisterPatterns = ["sales.*", "*.returns"] };
        await using var combined = await peer.FetchAsync("combined", options, stop.Token);
        Assert.Equal("sales.berlin stock paris.returns", string.Join(' ', combined.Select(transaction => transaction.Register)));
    }

    public void Dispose()
    {
        // Unlike Process.Kill, SIGTERM lets the peer delete its store.
        using var signal = Process.Start("sh", ["-c", $"kill {process.Id}"]);
        process.WaitForExit();
        process.Dispose();
    }
}
