package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

const holdersRoute = "/v1/holders"

type holderCount struct {
	Holders int
	Pending bool
}

// askHolders waits for the holders of stored transactions by their ids, so that no body is sent again. It returns neither answers
// nor an error if the transactions must be submitted: one has no id yet, or this peer cannot tell.
func (connection *connection) askHolders(ctx context.Context, stored []Receipt, options SubmitOptions, wait time.Duration) ([]submitted, error) {
	var ids []string
	for _, receipt := range stored {
		if receipt.ID == "" {
			return nil, nil
		}
		ids = append(ids, receipt.ID)
	}
	counts, err := connection.countHolders(ctx, ids, options, wait)
	if refusalOf(err).Status != 0 {
		return nil, nil
	}
	if err != nil || len(counts) != len(stored) {
		return nil, err
	}
	answers := make([]submitted, len(stored))
	for index, receipt := range stored {
		receipt.Holders = counts[index].Holders
		answers[index] = submitted{Receipt: receipt, Pending: counts[index].Pending}
	}
	return answers, nil
}

func (connection *connection) countHolders(ctx context.Context, ids []string, options SubmitOptions, wait time.Duration) ([]holderCount, error) {
	if len(ids) > 1 {
		// An older peer would close the connection during a long list of ids.
		err := connection.call(ctx, request{method: http.MethodGet, path: holdersRoute}, &struct{}{})
		if refusalOf(err).Status != http.StatusMethodNotAllowed {
			return nil, err
		}
	}
	body, err := json.Marshal(map[string][]string{"ids": ids})
	if err != nil {
		return nil, err
	}
	query := options.holdersQuery(wait)
	var answer struct{ Results []holderCount }
	err = connection.call(ctx, request{
		method: http.MethodPost, path: holdersRoute + "?" + query.Encode(), contentType: "application/json", body: bytes.NewReader(body), wait: wait,
	}, &answer)
	if refused := refusalOf(err); refused.Status != http.StatusNotFound || refused.field != "" || len(ids) > 1 || options.AckOutside != "" {
		return answer.Results, err
	}
	// A peer before 0.4.0 counts the holders of one transaction, if the application may read it.
	wanted := max(options.Ack, 1)
	path := fmt.Sprintf("/v1/transactions/%s/holders?wanted=%d&wait=%s", ids[0], wanted, query.Get("wait"))
	var count holderCount
	err = connection.call(ctx, request{method: http.MethodGet, path: path, wait: wait}, &count)
	return []holderCount{{count.Holders, count.Holders < wanted}}, err
}
