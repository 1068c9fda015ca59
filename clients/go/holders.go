package peer

import (
	"context"
	"time"
)

// askHolders waits for the holders of stored transactions by their ids, so that no body is sent again. It returns neither answers
// nor an error if the transactions must be submitted: one has no id yet, or this peer cannot tell.
func (connection *connection) askHolders(ctx context.Context, stored []Receipt, options SubmitOptions, wait time.Duration) ([]itemAnswer, error) {
	var ids []string
	for _, receipt := range stored {
		if receipt.ID == "" {
			return nil, nil
		}
		ids = append(ids, receipt.ID)
	}
	var answer struct{ Results []itemAnswer }
	err := connection.postJSON(ctx, "/v1/holders?"+options.holdersQuery(wait).Encode(), wait, map[string]any{"ids": ids}, &answer)
	if refusalOf(err).Status != 0 {
		return nil, nil
	}
	if err != nil || len(answer.Results) != len(stored) {
		return nil, err
	}
	for index, receipt := range stored {
		receipt.Holders = answer.Results[index].Holders
		answer.Results[index].Receipt = receipt
	}
	return answer.Results, nil
}
