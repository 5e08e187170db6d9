package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// Client sends requests to members' admin ports. Each method takes the base URL of one member, such as
// http://10.0.0.7:2382. If the member rejects a request, the error is an *Error. Any other error means that the outcome
// is unknown.
type Client struct {
	// HTTP sends the requests; nil means http.DefaultClient. Deadlines come from the context.
	HTTP *http.Client
}

// Status returns a member's status. base may also be the URL of its metrics port, unless options.Hash is set.
func (c Client) Status(ctx context.Context, base string, options StatusOptions) (Status, error) {
	query := url.Values{}
	if options.Hash {
		query.Set("hash", "1")
	}
	if options.Quorum {
		query.Set("quorum", "1")
	}

	path := "/v1/status"
	if len(query) > 0 {
		path += "?" + query.Encode()
	}

	var status Status
	err := c.do(ctx, http.MethodGet, base, path, nil, &status)
	return status, err
}

// Bootstrap creates a single-member cluster on the member, whose ID must match request.MemberID.
func (c Client) Bootstrap(ctx context.Context, base string, request BootstrapRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/form", request, nil)
}

// Change requests one membership change from the leader.
func (c Client) Change(ctx context.Context, base string, request ChangeRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/change", request, nil)
}

// Transfer requests a leadership transfer from the leader.
func (c Client) Transfer(ctx context.Context, base string, request TransferRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/transfer", request, nil)
}

// Open asks the leader to open the cluster to clients.
func (c Client) Open(ctx context.Context, base string, request OpenRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/open", request, nil)
}

// Finalize raises the cluster version.
func (c Client) Finalize(ctx context.Context, base string, request FinalizeRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/finalize", request, nil)
}

// SetAccess sets the users that the operator manages.
func (c Client) SetAccess(ctx context.Context, base string, request AccessRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/access", request, nil)
}

// Migrate gives a member the source of a migration.
func (c Client) Migrate(ctx context.Context, base string, request MigrateRequest) error {
	return c.do(ctx, http.MethodPost, base, "/v1/migrate", request, nil)
}

// do sends request, if it is not nil, as JSON. It decodes the response into into, if that is not nil.
func (c Client) do(ctx context.Context, method, base, path string, request, into any) error {
	var body io.Reader
	if request != nil {
		text, err := json.Marshal(request)
		if err != nil {
			return fmt.Errorf("encode %s %s: %w", method, path, err)
		}
		body = bytes.NewReader(text)
	}

	r, err := http.NewRequestWithContext(ctx, method, base+path, body)
	if err != nil {
		return fmt.Errorf("%s %s%s: %w", method, base, path, err)
	}
	if request != nil {
		r.Header.Set("Content-Type", "application/json")
	}

	response, err := cmp.Or(c.HTTP, http.DefaultClient).Do(r)
	if err != nil {
		return err // the error already includes the method and the URL
	}
	defer response.Body.Close()

	text, err := io.ReadAll(io.LimitReader(response.Body, maxBody+1))
	if err != nil || len(text) > maxBody {
		return fmt.Errorf("%s %s%s: the response is incomplete or larger than %d bytes: %w",
			method, base, path, maxBody, errors.Join(io.ErrUnexpectedEOF, err))
	}

	if response.StatusCode/100 != 2 {
		refusal := &Error{}
		if err := json.Unmarshal(text, refusal); err != nil || refusal.Reason == "" {
			return fmt.Errorf("%s %s%s: %s: %.200q", method, base, path, response.Status, bytes.TrimSpace(text))
		}
		return refusal
	}

	if into == nil {
		return nil
	}

	// Unknown fields are ignored, because members and the operator are not upgraded at the same time.
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%s %s%s: cannot decode the response: %w", method, base, path, err)
	}
	return nil
}
