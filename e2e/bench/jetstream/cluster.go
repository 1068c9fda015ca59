// The processes of the servers: their addresses, their directory, and what they use of the machine.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// host is a loopback address that outgoing connections do not use, so that they cannot take a port that was found free.
	host = "127.0.0.2"
	// adminAddress has another host, so that the port that a peer chooses cannot be one of those either.
	adminAddress = "127.0.0.3:0"
	// startMax is how long each step of a start may take.
	startMax = time.Minute
	// tickUs is the unit of times in /proc: USER_HZ is 100.
	tickUs = 10_000
)

type cluster struct {
	directory string
	// Addresses of each server: for clients, and for the other servers.
	clientAddresses, serverAddresses []string

	processes []*os.Process
	running   sync.WaitGroup
	// fail ends the run.
	fail context.CancelCauseFunc
}

func newCluster(parent string, servers int, fail context.CancelCauseFunc) (*cluster, error) {
	var addresses []string
	for range 2 * servers {
		listener, err := net.Listen("tcp", host+":0")
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		addresses = append(addresses, listener.Addr().String())
	}
	directory, err := os.MkdirTemp(parent, "run-")
	return &cluster{
		directory: directory, clientAddresses: addresses[:servers], serverAddresses: addresses[servers:], fail: fail,
	}, err
}

func serverName(server int) string { return "server-" + strconv.Itoa(server) }

func (cluster *cluster) path(parts ...string) string {
	return filepath.Join(cluster.directory, filepath.Join(parts...))
}

// startServer writes a configuration as JSON, which both programs read, and appends its path to the command.
func (cluster *cluster) startServer(server int, config map[string]any, program string, args ...string) error {
	name := serverName(server)
	text, err := json.MarshalIndent(config, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(cluster.path(name+".json"), text, 0o600); err != nil {
		return err
	}
	output, err := os.Create(cluster.path(name + ".log"))
	if err != nil {
		return err
	}
	defer output.Close()
	command := exec.Command(program, append(args, cluster.path(name+".json"))...)
	command.Stdout, command.Stderr = output, output
	// No server outlives this program, and Ctrl-C reaches only this program.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if err := command.Start(); err != nil {
		return err
	}
	cluster.processes = append(cluster.processes, command.Process)
	cluster.running.Go(func() {
		status := command.Wait()
		written, _ := os.ReadFile(output.Name())
		cluster.fail(fmt.Errorf("%s has ended (%v); its log ends with:\n%s", name, status, written[max(0, len(written)-2000):]))
	})
	return nil
}

// remove kills the servers and deletes their files.
func (cluster *cluster) remove() {
	for _, process := range cluster.processes {
		_ = process.Kill() // fails if it has ended
	}
	cluster.running.Wait()
	if err := os.RemoveAll(cluster.directory); err != nil {
		log.Print(err)
	}
}

// retry repeats a step of the start until it succeeds.
func retry(ctx context.Context, step string, attempt func(context.Context) error) error {
	for deadline := time.Now().Add(startMax); ctx.Err() == nil; sleep(ctx, 20*time.Millisecond) {
		// JetStream does not answer requests that come before it has a leader.
		limited, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		err := attempt(limited)
		cancel()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("cannot %s within %s: %w", step, startMax, err)
		}
	}
	return context.Cause(ctx)
}

// usage is what processes have used since their start, and the memory that they use now.
type usage struct{ cpuUs, peakKiB, residentKiB, writtenBytes int64 }

// add adds the usage of a process, from the files that proc(5) describes.
func (usage *usage) add(pid int) error {
	var failure error
	read := func(file, after string, field int) int64 {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		_, rest, _ := strings.Cut(string(text), after)
		fields := strings.Fields(rest)
		if err != nil || len(fields) <= field {
			failure = errors.Join(fmt.Errorf("/proc/%d/%s lacks %q", pid, file, after), err)
			return 0
		}
		number, err := strconv.ParseInt(fields[field], 10, 64)
		failure = errors.Join(failure, err)
		return number
	}
	const userTime, systemTime = 11, 12
	usage.cpuUs += (read("stat", ") ", userTime) + read("stat", ") ", systemTime)) * tickUs
	usage.peakKiB += read("status", "\nVmHWM:", 0)
	usage.residentKiB += read("status", "\nVmRSS:", 0)
	usage.writtenBytes += read("io", "\nwrite_bytes:", 0)
	return failure
}
