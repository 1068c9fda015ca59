using System.Diagnostics;
using System.Threading.Channels;
using Xunit;

namespace Sorcha.PeerNetwork;

/// <summary>Needs <c>sorcha-peer</c> on the PATH.</summary>
public sealed class WarningsTest : IDisposable
{
    private readonly Process process = Process.Start(new ProcessStartInfo("sorcha-peer", "dev") { RedirectStandardOutput = true })!;
    private readonly CancellationTokenSource stop = new(TimeSpan.FromMinutes(2));
    private readonly Channel<string> warnings = Channel.CreateUnbounded<string>();

    [Fact]
    public async Task APausePastTheLeaseCausesAWarning()
    {
        using var peer = await ConnectAsync();
        await using var batch = await peer.FetchAsync("billing", new() { Lease = TimeSpan.FromSeconds(1) }, stop.Token);
        using var pause = Process.Start("sh", ["-c", $"kill -STOP {Environment.ProcessId}; sleep 1.5; kill -CONT {Environment.ProcessId}"]);
        await pause.WaitForExitAsync(stop.Token);
        await warnings.Reader.ReadAllAsync(stop.Token).FirstAsync(text => text.Contains("the process was paused"));
    }

    [Fact]
    public async Task OnlyAnEmptyListOfRegistersIsAnError()
    {
        using var peer = await ConnectAsync();
        await using var all = await peer.FetchAsync("all", new(), stop.Token);
        Task empty = peer.FetchAsync("empty", new() { Registers = [] }, stop.Token);
        await empty.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        Assert.True(empty.Exception?.InnerException is ArgumentException error && error.Message.Contains("the list of registers is empty"));
    }

    public void Dispose()
    {
        // Unlike Process.Kill, SIGTERM lets the peer delete its store.
        using var signal = Process.Start("sh", ["-c", $"kill {process.Id}"]);
        process.WaitForExit();
        process.Dispose();
        stop.Dispose();
    }

    private async Task<PeerClient> ConnectAsync()
    {
        var address = await process.StandardOutput.ReadLineAsync(stop.Token) ?? throw new IOException("the peer has not started");
        var peer = new PeerClient(address, new() { OnWarning = text => warnings.Writer.TryWrite(text) });
        await peer.SubmitAsync("x", new() { Register = "orders" }, stop.Token);
        return peer;
    }
}
