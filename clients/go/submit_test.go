package peer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestAReusedKeyIsRefusedAlsoAfterAnUncertainAttempt(t *testing.T) {
	var attempts atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		status := http.StatusUnprocessableEntity
		if request.Method == http.MethodPost && attempts.Add(1) == 1 {
			status = http.StatusServiceUnavailable
		}
		answer.Header().Set("Content-Type", "application/problem+json")
		answer.WriteHeader(status)
		fmt.Fprintf(answer, `{"status": %d, "detail": "refused by the test"}`, status)
	}))
	defer server.Close()
	t.Setenv("SORCHA_API", server.Listener.Addr().String())
	client, err := FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = client.Submit(t.Context(), strings.NewReader("x"), SubmitOptions{Register: "orders", Key: "1001"})
	if refusalOf(err).Status != http.StatusUnprocessableEntity {
		t.Error(err)
	}
}
