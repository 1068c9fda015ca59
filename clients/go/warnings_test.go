package peer

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// logLines gets what the default logger writes.
type logLines chan string

func (lines logLines) Write(line []byte) (int, error) {
	select {
	case lines <- string(line):
	default:
	}
	return len(line), nil
}

func captureLog(t *testing.T) logLines {
	lines := make(logLines, 100)
	log.SetOutput(lines)
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	return lines
}

func (lines logLines) await(t *testing.T, text string) string {
	for timeout := time.After(time.Minute); ; {
		select {
		case line := <-lines:
			if strings.Contains(line, text) {
				return line
			}
		case <-timeout:
			t.Fatalf("no warning has %q", text)
		}
	}
}

func fetchOrder(t *testing.T, client *Client, cursor string, options FetchOptions) {
	if _, err := client.Submit(t.Context(), strings.NewReader("x"), SubmitOptions{Register: "orders"}); err != nil {
		t.Fatal(err)
	}
	batch, err := client.Fetch(t.Context(), cursor, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { batch.Close() })
}

func TestAPausePastTheLeaseCausesAWarning(t *testing.T) {
	lines := captureLog(t)
	fetchOrder(t, startPeer(t), "billing", FetchOptions{Lease: time.Second})
	pause := fmt.Sprintf("kill -STOP %[1]d; sleep 1.5; kill -CONT %[1]d", os.Getpid())
	if err := exec.Command("sh", "-c", pause).Run(); err != nil {
		t.Fatal(err)
	}
	lines.await(t, "cursor billing has expired, because the process was paused")
}

type missingDatabase struct{ driver.Connector }

func (missingDatabase) Connect(context.Context) (driver.Conn, error) {
	return nil, errors.New(`database "shop" does not exist`)
}

func TestAMissingDatabaseIsReportedAsUnreachable(t *testing.T) {
	client := startPeer(t)
	fetchOrder(t, client, "billing", FetchOptions{})
	_, err := client.Prune(t.Context(), sql.OpenDB(missingDatabase{}), "billing", 45*24*time.Hour)
	if err == nil || !strings.HasPrefix(err.Error(), "the database cannot be reached") || !strings.Contains(err.Error(), `"shop"`) {
		t.Error(err)
	}
}
