package peer

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestAPrivateRegisterIsCreatedAndItsCursorIsDeleted(t *testing.T) {
	client := startPeer(t)
	ctx := t.Context()
	register, err := client.CreateRegister(ctx, "payroll")
	if err != nil || register != "sorcha.local/payroll" {
		t.Fatalf("created %q: %v", register, err)
	}
	if _, err := client.Submit(ctx, strings.NewReader("wage"), SubmitOptions{Register: register, Private: true}); err != nil {
		t.Fatal(err)
	}
	batch, err := client.Fetch(ctx, "bank", FetchOptions{Registers: []string{register}, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(batch.Close(), client.DeleteCursor(ctx, "bank")); err != nil {
		t.Fatal(err)
	}
	refused, ok := errors.AsType[*RefusedError](client.DeleteCursor(ctx, "bank"))
	if !ok || refused.Status != http.StatusNotFound {
		t.Fatalf("the cursor still exists: %v", refused)
	}
}
