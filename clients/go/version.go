package peer

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// minorVersionMin is that of the oldest peer that this library works with. Its major version is 0.
const minorVersionMin = 4

// checkVersion refuses a peer that is too old for this library. It accepts an answer to GET /v1/status that has no version,
// because a proxy may hide the peer's status.
func checkVersion(address string, status []byte) error {
	var fields struct{ Version string }
	_ = json.Unmarshal(status, &fields)
	var minor int
	if _, err := fmt.Sscanf(fields.Version, "0.%d.", &minor); err != nil || minor >= minorVersionMin {
		return nil
	}
	reason := fmt.Sprintf("the peer at %s runs %s: upgrade it to 0.%d.0 first", address, fields.Version, minorVersionMin)
	return &RefusedError{Status: http.StatusUpgradeRequired, Reason: reason}
}
