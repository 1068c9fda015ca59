package peer

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"unicode/utf8"
)

// headersBytesMax is the peer's limit, which also counts a few bytes for the encoding of each pair.
const headersBytesMax = 1024

// headerName matches a token of RFC 9110, section 5.6.2.
var headerName = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")

// Headers are text pairs that are signed with a transaction, such as its content type: at most 1 KiB when encoded. The peer
// turns names into lower case. An erasure removes the body, but cannot remove the headers.
type Headers map[string]string

// check refuses what would not reach the peer unchanged. The peer checks the rest.
func (headers Headers) check() error {
	size, reason := 0, ""
	for name, value := range headers {
		size += len(name) + len(value)
		if !headerName.MatchString(name) {
			reason = fmt.Sprintf("the header name %q is not valid: use letters, digits and dashes", name)
		} else if !utf8.ValidString(value) {
			reason = fmt.Sprintf("the value of the header %q is not UTF-8: encode it, for example in base64", name)
		}
	}
	if size > headersBytesMax {
		reason = fmt.Sprintf("the headers have %d bytes, and the limit is 1 KiB: move large values into the body", size)
	}
	if reason == "" {
		return nil
	}
	return &RefusedError{Status: http.StatusBadRequest, Reason: reason, field: "header"}
}

// pairs returns the values of the parameter header.
func (headers Headers) pairs() []string {
	var pairs []string
	for name, value := range headers {
		pairs = append(pairs, name+":"+value)
	}
	slices.Sort(pairs)
	return pairs
}
