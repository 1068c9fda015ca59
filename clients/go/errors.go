package peer

import (
	"fmt"
	"time"
)

// RefusedError is an answer of the peer that a later attempt would not change.
type RefusedError struct {
	// Status is that of HTTP.
	Status int
	Reason string
}

func (refused *RefusedError) Error() string { return refused.Reason }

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
