package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// This file increments the counter of the live page's write buttons through the JSON gateway, like an ordinary client.

// counterKey is the only key that the buttons write. Its value is the number of their successful writes.
const counterKey = "raftsman-local/counter"

// errCounterUnread marks an error after which the counter is known not to have been incremented.
var errCounterUnread = errors.New("cannot read the counter")

// object is a JSON object in a request.
type object = map[string]any

// incrementCounter adds 1 to the stored counter through the member at address, and returns the new value. The write is
// a compare-and-swap, so that neither a concurrent write nor a delayed write can set the counter back.
func incrementCounter(ctx context.Context, address string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()

	key := []byte(counterKey)
	for {
		n, revision, err := readCounter(ctx, address)
		if err != nil {
			return 0, err
		}

		request := object{
			"compare": []object{{"key": key, "target": "MOD", "mod_revision": revision}},
			"success": []object{{"request_put": object{"key": key, "value": fmt.Append(nil, n+1)}}},
		}
		var response struct{ Succeeded bool }
		if err := callGateway(ctx, address, "/v3/kv/txn", request, &response); err != nil {
			return 0, err
		}
		if response.Succeeded {
			return n + 1, nil
		}
	}
}

// readCounter returns the counter and the revision of its last change. Both are 0 if the key does not exist.
func readCounter(ctx context.Context, address string) (n uint64, revision int64, err error) {
	var response struct {
		Kvs []struct {
			Value       []byte
			ModRevision int64 `json:"mod_revision,string"`
		}
	}
	if err := callGateway(ctx, address, "/v3/kv/range", object{"key": []byte(counterKey)}, &response); err != nil {
		return 0, 0, fmt.Errorf("%w: %w", errCounterUnread, err)
	}
	if len(response.Kvs) == 0 {
		return 0, 0, nil
	}

	// 63 bits leave room for the increment. A value that was piped into etcdctl ends with a newline.
	stored := response.Kvs[0]
	n, err = strconv.ParseUint(string(bytes.TrimSpace(stored.Value)), 10, 63)
	if err != nil {
		return 0, 0, fmt.Errorf("the value of %s is not a counter: delete the key to count from 1 again", counterKey)
	}
	return n, stored.ModRevision, nil
}

// callGateway sends one request to the member at address, and decodes the response.
func callGateway(ctx context.Context, address, path string, request object, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+path, bytes.NewReader(body))
	if err != nil {
		return err
	}

	reply, err := http.DefaultClient.Do(post)
	if err != nil {
		return err
	}
	defer reply.Body.Close()

	text, err := io.ReadAll(reply.Body)
	if err != nil {
		return err
	}
	if reply.StatusCode == http.StatusOK {
		return json.Unmarshal(text, response)
	}

	refusal := struct{ Message string }{Message: reply.Status}
	_ = json.Unmarshal(text, &refusal) // if the body has no message, keep the HTTP status
	if refusal.Message == rpctypes.ErrUserEmpty.Error() {
		return rpctypes.ErrUserEmpty
	}
	return errors.New(refusal.Message)
}
