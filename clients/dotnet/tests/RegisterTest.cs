using System.Diagnostics;
using Xunit;

namespace Sorcha.PeerNetwork;

/// <summary>Needs <c>sorcha-peer</c> on the PATH.</summary>
public sealed class RegisterTest : IDisposable
{
    private readonly Process process = Process.Start(new ProcessStartInfo("sorcha-peer", "dev") { RedirectStandardOutput = true })!;

    [Fact]
    public async Task APrivateRegisterIsCreatedAndItsCursorIsDeleted()
    {
        using var stop = new CancellationTokenSource(TimeSpan.FromMinutes(2));
        var address = await process.StandardOutput.ReadLineAsync(stop.Token);
        using var peer = new PeerClient(address ?? throw new IOException("the peer has not started"));
        var register = await peer.CreateRegisterAsync("payroll", stop.Token);
        Assert.Equal("sorcha.local/payroll", register);
        await peer.SubmitAsync("wage", new() { Register = register, Private = true }, stop.Token);
        await (await peer.FetchAsync("bank", new() { Registers = [register] }, stop.Token)).DisposeAsync();

        await peer.DeleteCursorAsync("bank", stop.Token);
        var second = peer.DeleteCursorAsync("bank", stop.Token);
        await second.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.True(second.Exception?.InnerException is RefusedException { Status: 404 }, "the cursor still exists");
    }

    public void Dispose()
    {
        // Unlike Process.Kill, SIGTERM lets the peer delete its store.
        using var signal = Process.Start("sh", ["-c", $"kill {process.Id}"]);
        process.WaitForExit();
        process.Dispose();
    }
}
