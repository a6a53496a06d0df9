package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"cairn/server/status"
)

// Client calls the admin API of a process.
type Client struct {
	Base      string // "http://127.0.0.1:9001"
	AccessKey string
	SecretKey string
	KeysFrom  string       // where the keys are configured, for messages
	HTTP      *http.Client // nil is http.DefaultClient
}

// reportBytesMax limits one line of a verification: a report with its list of problems.
const reportBytesMax = 64 << 20

// Status requests the status.
func (c *Client) Status(ctx context.Context) (s status.Status, err error) {
	resp, err := c.call(ctx, http.MethodGet, "/v1/status")
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(&s); err != nil {
		return s, fmt.Errorf("status from %s: %w", c.Base, err)
	}
	return s, nil
}

// NewToken requests a token that lets one node join within valid.
func (c *Client) NewToken(ctx context.Context, valid time.Duration) (string, error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/cluster/token?valid="+valid.String())
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var a TokenAnswer
	if err := json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&a); err != nil || a.Token == "" {
		return "", fmt.Errorf("join token from %s: %w", c.Base, cmp.Or(err, errors.New("the response has none")))
	}
	return a.Token, nil
}

// Ready returns nil if the process serves reads and writes, and otherwise the reason why it does not. It needs no
// credentials.
func (c *Client) Ready(ctx context.Context) error {
	resp, err := c.call(ctx, http.MethodGet, "/health/ready")
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Verify starts a verification on the server and waits for its report.
func (c *Client) Verify(ctx context.Context, progress func(status.Progress)) (status.Report, error) {
	return c.verify(ctx, "/v1/verify", progress)
}

// VerifyAndMend is like Verify, but also repairs missing and corrupt shards.
func (c *Client) VerifyAndMend(ctx context.Context, progress func(status.Progress)) (status.Report, error) {
	return c.verify(ctx, "/v1/verify?repair=true", progress)
}

func (c *Client) verify(ctx context.Context, path string, progress func(status.Progress)) (status.Report, error) {
	resp, err := c.call(ctx, http.MethodPost, path)
	if err != nil {
		return status.Report{}, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, reportBytesMax)
	for lines.Scan() {
		var l Line
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return status.Report{}, fmt.Errorf("verify at %s: %w", c.Base, err)
		}
		switch {
		case l.Report != nil:
			return *l.Report, nil
		case l.Error != "":
			return status.Report{}, errors.New(l.Error)
		case l.Progress != nil && progress != nil:
			progress(*l.Progress)
		}
	}
	if err := lines.Err(); err != nil {
		return status.Report{}, fmt.Errorf("verify at %s: %w", c.Base, err)
	}
	return status.Report{}, fmt.Errorf("verify at %s: the connection ended before the report: check that the server is still running", c.Base)
}

// call returns an error unless the status is 200.
func (c *Client) call(ctx context.Context, method, path string) (*http.Response, error) {
	return c.send(ctx, method, path, nil)
}

// send is like call, but with a body.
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
		return nil, otherEnd(c.Base, err)
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
		unknown := strings.TrimSpace(string(text)) == unknownRoute
		if other := otherAddress(c.Base, resp, text); other != "" {
			text = []byte(other)
		}
		return nil, &RefusedError{Status: resp.StatusCode, Text: strings.TrimSpace(string(text)), unknown: unknown}
	}
	return resp, nil
}

// RefusedError is a response of the admin API with a status other than 200, so the server is reachable.
type RefusedError struct {
	Status int
	Text   string

	unknown bool // the server does not have the route
}

func (e *RefusedError) Error() string {
	if e.Text == "" {
		return fmt.Sprintf("the server responded with %d %s", e.Status, http.StatusText(e.Status))
	}
	return e.Text
}
