package peer

import (
	"errors"
	"net/http"
)

// serviceConnections is how many connections to a single address are tried, because each may lead to another peer. With one
// unfit peer of three behind a Service, all of them lead there once in 243 times.
const serviceConnections = 5

// isUnfit says that another peer may accept what this one has refused: it may have another certificate, tokens, registers or version.
func isUnfit(err error) bool {
	switch refused := refusalOf(err); refused.Status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusUpgradeRequired:
		return true
	case http.StatusConflict:
		return refused.field == "register"
	}
	_, isUntrusted := errors.AsType[*CertificateError](err)
	return isUntrusted
}

// refusalRound counts the peers that a request has tried since one was unfit. Its methods return whether to give up.
type refusalRound struct {
	// best is the refusal of the peer at which the request got furthest.
	best  error
	tried int
	// isInconclusive says that a peer which may be fit has not answered in this round.
	isInconclusive bool
	isRepeated     bool
}

func (round *refusalRound) noteRefusal(connection *connection, err error) bool {
	// A higher status says more: certificate (none), token (401), rights (403), register (404, 409), version (426).
	if round.best == nil || refusalOf(err).Status > refusalOf(round.best).Status {
		round.best = err
	}
	return connection.redirect == "" && round.count(connection.client)
}

func (round *refusalRound) noteUnavailable(connection *connection) bool {
	if connection.last.status != 0 {
		// This peer accepts the client, and is only busy or names another one.
		round.tried = 0
	}
	if round.tried == 0 {
		return false
	}
	// The first timeout for connecting is short, so a slow peer gets a second round.
	if connection.isEstablished || connection.last.hasTimedOut && !round.isRepeated {
		round.isInconclusive = true
	}
	return round.count(connection.client)
}

func (round *refusalRound) count(client *Client) bool {
	peers := len(client.addresses)
	if peers == 1 {
		peers = serviceConnections
	}
	if round.tried++; round.tried >= peers && round.isInconclusive {
		round.tried, round.isInconclusive, round.isRepeated = 0, false, true
	}
	return round.tried >= peers
}
