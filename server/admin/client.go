package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// Client calls the admin API of a process.
type Client struct {
	Base      string // "http://127.0.0.1:9001"
	AccessKey string
	SecretKey string
	KeysFrom  string       // where the keys are configured, for messages
	HTTP      *http.Client // nil is http.DefaultClient
}

// responseBytesMax limits a response, or one line of a stream, such as a report with its list of problems.
const responseBytesMax = 64 << 20

// Ready returns nil if the process serves reads and writes, and otherwise the reason why it does not. It needs no
// credentials.
func (c *Client) Ready(ctx context.Context) error {
	return Command[None]{pattern: "GET /health/ready"}.Call(ctx, c, None{})
}

// send returns an error unless the status is 200.
func (c *Client) send(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.Base+path, body)
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth(c.AccessKey, c.SecretKey)
	client := c.HTTP
	if client == nil {
		client = http.DefaultClient
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, explainTransportError(c.Base, err)
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
		unknown := strings.TrimSpace(string(text)) == unknownRoute
		if other := describeOtherService(c.Base, resp, text); other != "" {
			text = []byte(other)
		}
		return nil, &RefusedError{Status: resp.StatusCode, Text: strings.TrimSpace(string(text)), NewNode: parseNewNode(resp.Header), unknown: unknown}
	}
	return resp, nil
}

// RefusedError is a response of the admin API with a status other than 200, so the server is reachable.
type RefusedError struct {
	Status  int
	Text    string
	NewNode *NewNode // nil unless the server says that it belongs to no cluster

	unknown bool // the server does not have the route
}

func (e *RefusedError) Error() string {
	if e.Text == "" {
		return fmt.Sprintf("the server responded with %d %s", e.Status, http.StatusText(e.Status))
	}
	return e.Text
}

// isUnknownRoute reports whether a request has failed because the server's release does not have its route.
func isUnknownRoute(err error) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.unknown
}
