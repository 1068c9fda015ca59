package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"
)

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
	body, err := json.Marshal(map[string][]string{"ids": ids})
	if err != nil {
		return nil, err
	}
	var answer struct{ Results []holderCount }
	err = connection.call(ctx, request{
		method: http.MethodPost, path: "/v1/holders?" + options.holdersQuery(wait).Encode(),
		contentType: "application/json", body: bytes.NewReader(body), wait: wait,
	}, &answer)
	return answer.Results, err
}
