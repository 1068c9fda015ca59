package peer

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// ErrShutdown ends the calls of a client after its Shutdown.
var ErrShutdown = errors.New("the client is shut down")

// ErrLeaseLost says that the peer has not accepted the results of a batch, as after a failover.
var ErrLeaseLost = errors.New("the lease of a batch is lost, so its transactions may come again")

// RefusedError is an answer of the peer that a later attempt would not change.
type RefusedError struct {
	// Status is that of HTTP.
	Status int
	Reason string

	// field is the part of the request that is at fault, if the peer names one.
	field string
}

func (refused *RefusedError) Error() string { return refused.Reason }

// refusalOf returns the refusal that an error is, or one with the status 0.
func refusalOf(err error) *RefusedError {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused
	}
	return &RefusedError{}
}

// isFilterConflict says that other consumers of the cursor ask for other registers.
func isFilterConflict(err error) bool {
	refused := refusalOf(err)
	return refused.Status == http.StatusConflict && refused.field == "cursor"
}

// UnavailableError says that the peer cannot answer now.
type UnavailableError struct {
	Reason string
	// RetryAfter is the peer's advice, or 0.
	RetryAfter time.Duration
}

func (unavailable *UnavailableError) Error() string { return unavailable.Reason }

// CertificateError says that the server at an address has not proved to be the peer. It has got neither token nor request.
type CertificateError struct {
	Address string
	Cause   error
}

func (untrusted *CertificateError) Error() string {
	return fmt.Sprintf("the certificate of %s is not trusted: check the address and the root certificates (%v)",
		untrusted.Address, untrusted.Cause)
}

func (untrusted *CertificateError) Unwrap() error { return untrusted.Cause }
