package admin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"cairn/s3api/routing"
	"cairn/server/status"
	"cairn/storage/errs"
)

// ReplicationBackend is the part of Backend for sites and replication. Errors: NotFound, NoSuchBucket, InvalidArgument;
// InvalidState: the current state does not allow it; InvalidRequest: the test of a site has failed, and why.
type ReplicationBackend interface {
	Sites(ctx context.Context) ([]status.Site, error)
	// PutSite tests a site, and registers it if it works.
	PutSite(ctx context.Context, name string, spec *SiteSpec) (status.SiteTest, error)
	// TestSite tests a registered site. One of kind s3 is tested with a bucket; "" means that of a rule.
	TestSite(ctx context.Context, name, bucket string) (status.SiteTest, error)
	// RemoveSite removes a site that no rule names.
	RemoveSite(ctx context.Context, name string) error
	// Replication returns the destinations of a bucket, or of all buckets if bucket is "".
	Replication(ctx context.Context, bucket string) ([]status.Replication, error)
	// ReplicationGaps asks other sites what the queues of a bucket, or of all buckets, do not show.
	ReplicationGaps(ctx context.Context, bucket string) ([]status.ReplicationGap, error)
	// PlanReplication returns the effects of AddReplication on the keys that the destination has.
	PlanReplication(ctx context.Context, bucket, to string) (status.MergePlan, error)
	// AddReplication adds a rule for everything in a bucket. to is SITE or SITE/BUCKET.
	AddReplication(ctx context.Context, bucket, to string, deletes, allowLoss bool) error
	// ReplicateDeletes turns the replication of deletes of versions on or off.
	ReplicateDeletes(ctx context.Context, bucket string, on bool) error
	// Resync starts to send what the destinations of a bucket lack, and returns their names. site may be "".
	Resync(ctx context.Context, bucket, site string, deletes bool) ([]string, error)
	// VerifyReplication compares a bucket, or all, with their destinations, and calls fn with progress and results.
	VerifyReplication(ctx context.Context, bucket, site string, fn func(ComparisonLine)) error
}

// SiteSpec is the body of PUT /v1/sites/NAME.
type SiteSpec struct {
	Kind             string `json:"kind,omitempty"` // cairn (also if empty) or s3
	Endpoint         string `json:"endpoint"`
	Region           string `json:"region,omitempty"` // empty: the site is asked
	AccessKey        string `json:"access_key"`
	SecretKey        string `json:"secret_key"`
	CA               string `json:"ca,omitempty"` // PEM
	NoTLS            bool   `json:"no_tls,omitempty"`
	VirtualHost      bool   `json:"virtual_host,omitempty"`
	AllowUnencrypted bool   `json:"allow_unencrypted,omitempty"`
	BytesPerSecond   int64  `json:"bytes_per_second,omitempty"`
	Bucket           string `json:"bucket,omitempty"` // with which a site of kind s3 is tested
	Replace          bool   `json:"replace,omitempty"`

	// Without lists features of an S3 store that the credentials need not be allowed to use.
	Without []string `json:"without,omitempty"`
}

// ResyncAnswer is the response to /v1/replication/resync.
type ResyncAnswer struct {
	Destinations []string `json:"destinations"`
}

// ComparisonLine is one line of the response to /v1/replication/verify.
type ComparisonLine struct {
	Progress *status.ReplicationReport `json:"progress,omitempty"`
	Report   *status.ReplicationReport `json:"report,omitempty"` // one for each destination that could be compared
	End      bool                      `json:"end,omitempty"`    // the last line, if all could be compared
	Error    string                    `json:"error,omitempty"`  // otherwise
}

// siteCodes returns the statuses of routes for sites and replication.
func siteCodes() codes {
	c := userCodes()
	c[errs.InvalidRequest], c[errs.EntityTooLarge] = http.StatusBadGateway, http.StatusBadRequest
	return c
}

func (h *handler) handleReplication(mux *routing.Mux) {
	with := h.jsonRoutes(siteCodes())
	mux.HandleFunc("GET /v1/sites", with(func(r *http.Request) (any, error) {
		return h.backend.Sites(r.Context())
	}))
	mux.HandleFunc("PUT /v1/sites/{name}", with(func(r *http.Request) (any, error) {
		spec, d := &SiteSpec{}, json.NewDecoder(r.Body)
		d.DisallowUnknownFields()
		if err := d.Decode(spec); err != nil {
			return nil, errs.Wrap(errs.InvalidArgument, "site", r.PathValue("name"), err)
		}
		return h.backend.PutSite(r.Context(), r.PathValue("name"), spec)
	}))
	mux.HandleFunc("DELETE /v1/sites/{name}", with(func(r *http.Request) (any, error) {
		return struct{}{}, h.backend.RemoveSite(r.Context(), r.PathValue("name"))
	}))
	mux.HandleFunc("POST /v1/sites/{name}/test", with(func(r *http.Request) (any, error) {
		return h.backend.TestSite(r.Context(), r.PathValue("name"), r.URL.Query().Get("bucket"))
	}))
	mux.HandleFunc("GET /v1/replication", with(func(r *http.Request) (any, error) {
		all, err := h.backend.Replication(r.Context(), r.URL.Query().Get("bucket"))
		return append([]status.Replication{}, all...), err // never null
	}))
	mux.HandleFunc("GET /v1/replication/gaps", with(func(r *http.Request) (any, error) {
		all, err := h.backend.ReplicationGaps(r.Context(), r.URL.Query().Get("bucket"))
		return append([]status.ReplicationGap{}, all...), err // never null
	}))
	mux.HandleFunc("GET /v1/replication/plan", with(ofBucket(func(ctx context.Context, bucket string, q url.Values) (any, error) {
		return h.backend.PlanReplication(ctx, bucket, q.Get("to"))
	})))
	mux.HandleFunc("POST /v1/replication/rules", with(ofBucket(func(ctx context.Context, bucket string, q url.Values) (any, error) {
		deletes, err := strconv.ParseBool(q.Get("deletes"))
		if err != nil && q.Has("deletes") {
			return nil, errs.New(errs.InvalidArgument, "replication", bucket, "deletes must be true or false")
		}
		allowLoss, err := strconv.ParseBool(q.Get("allow-loss"))
		if err != nil && q.Has("allow-loss") {
			return nil, errs.New(errs.InvalidArgument, "replication", bucket, "allow-loss must be true or false")
		}
		return struct{}{}, h.backend.AddReplication(ctx, bucket, q.Get("to"), deletes, allowLoss)
	})))
	mux.HandleFunc("POST /v1/replication/deletes", with(ofBucket(func(ctx context.Context, bucket string, q url.Values) (any, error) {
		on, err := strconv.ParseBool(q.Get("on"))
		if err != nil {
			return nil, errs.New(errs.InvalidArgument, "replication", bucket, "on must be true or false")
		}
		return struct{}{}, h.backend.ReplicateDeletes(ctx, bucket, on)
	})))
	mux.HandleFunc("POST /v1/replication/resync", with(ofBucket(func(ctx context.Context, bucket string, q url.Values) (any, error) {
		deletes, err := strconv.ParseBool(q.Get("deletes"))
		if err != nil && q.Has("deletes") {
			return nil, errs.New(errs.InvalidArgument, "replication", bucket, "deletes must be true or false")
		}
		all, err := h.backend.Resync(ctx, bucket, q.Get("site"), deletes)
		return ResyncAnswer{all}, err
	})))
	mux.HandleFunc("POST /v1/replication/verify", h.verifyReplication)
}

// ofBucket returns a route that requires the parameter bucket.
func ofBucket(fn func(ctx context.Context, bucket string, q url.Values) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		q := r.URL.Query()
		if q.Get("bucket") == "" {
			return nil, errs.New(errs.InvalidArgument, "replication", "", "specify a bucket")
		}
		return fn(r.Context(), q.Get("bucket"), q)
	}
}

// verifyReplication streams its response because a comparison may take hours. It ends when the client disconnects.
func (h *handler) verifyReplication(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	out, last, q := lines{w: w}, time.Now(), r.URL.Query()
	err := h.backend.VerifyReplication(ctx, q.Get("bucket"), q.Get("site"), func(l ComparisonLine) {
		if l.Progress != nil && time.Since(last) < time.Second {
			return
		}
		if last = time.Now(); out.send(l) != nil {
			cancel()
		}
	})
	switch {
	case err != nil && !out.begun:
		siteCodes().refuse(w, err)
		return
	case err != nil:
		err = out.send(ComparisonLine{Error: errs.Message(err)})
	default:
		err = out.send(ComparisonLine{End: true})
	}
	if err != nil {
		h.cfg.Logger.Debug("comparison of sites not sent", "error", err)
	}
}

// ---- the client ----

// Sites requests the registered sites.
func (c *Client) Sites(ctx context.Context) (out []status.Site, err error) {
	return out, c.askJSON(ctx, http.MethodGet, "/v1/sites", nil, &out)
}

// PutSite tests and registers a site.
func (c *Client) PutSite(ctx context.Context, name string, spec *SiteSpec) (out status.SiteTest, err error) {
	b, err := json.Marshal(spec)
	if err != nil {
		return out, err
	}
	return out, c.askJSON(ctx, http.MethodPut, "/v1/sites/"+url.PathEscape(name), bytes.NewReader(b), &out)
}

// TestSite tests a registered site.
func (c *Client) TestSite(ctx context.Context, name, bucket string) (out status.SiteTest, err error) {
	return out, c.askJSON(ctx, http.MethodPost, "/v1/sites/"+url.PathEscape(name)+"/test?bucket="+url.QueryEscape(bucket), nil, &out)
}

// RemoveSite removes a site.
func (c *Client) RemoveSite(ctx context.Context, name string) error {
	return c.askJSON(ctx, http.MethodDelete, "/v1/sites/"+url.PathEscape(name), nil, nil)
}

// Replication requests the state of a bucket's destinations, or of all if bucket is "".
func (c *Client) Replication(ctx context.Context, bucket string) (out []status.Replication, err error) {
	return out, c.askJSON(ctx, http.MethodGet, "/v1/replication?bucket="+url.QueryEscape(bucket), nil, &out)
}

// ReplicationGaps requests what the queues of a bucket, or of all buckets, do not show.
func (c *Client) ReplicationGaps(ctx context.Context, bucket string) (out []status.ReplicationGap, err error) {
	err = c.askJSON(ctx, http.MethodGet, "/v1/replication/gaps?bucket="+url.QueryEscape(bucket), nil, &out)
	return out, unlessOlder(err)
}

// PlanReplication requests the effects of AddReplication on the keys that the destination has.
func (c *Client) PlanReplication(ctx context.Context, bucket, to string) (out status.MergePlan, err error) {
	err = c.askJSON(ctx, http.MethodGet, "/v1/replication/plan?"+url.Values{"bucket": {bucket}, "to": {to}}.Encode(), nil, &out)
	if err != nil && unlessOlder(err) == nil {
		return status.MergePlan{Unknown: []string{"The server runs an older release, which cannot list the keys that the destination already has."}}, nil
	}
	return out, err
}

// unlessOlder returns nil if the server's release does not have the route.
func unlessOlder(err error) error {
	if e := (*RefusedError)(nil); errors.As(err, &e) && e.unknown {
		return nil
	}
	return err
}

// AddReplication adds a rule for everything in a bucket. to is SITE or SITE/BUCKET.
func (c *Client) AddReplication(ctx context.Context, bucket, to string, deletes, allowLoss bool) error {
	q := url.Values{"bucket": {bucket}, "to": {to}, "deletes": {strconv.FormatBool(deletes)}, "allow-loss": {strconv.FormatBool(allowLoss)}}
	return c.askJSON(ctx, http.MethodPost, "/v1/replication/rules?"+q.Encode(), nil, nil)
}

// ReplicateDeletes turns the replication of deletes of versions on or off.
func (c *Client) ReplicateDeletes(ctx context.Context, bucket string, on bool) error {
	q := url.Values{"bucket": {bucket}, "on": {strconv.FormatBool(on)}}
	return c.askJSON(ctx, http.MethodPost, "/v1/replication/deletes?"+q.Encode(), nil, nil)
}

// Resync starts to send what the destinations of a bucket lack. site may be "".
func (c *Client) Resync(ctx context.Context, bucket, site string, deletes bool) (out ResyncAnswer, err error) {
	q := url.Values{"bucket": {bucket}, "site": {site}, "deletes": {strconv.FormatBool(deletes)}}
	return out, c.askJSON(ctx, http.MethodPost, "/v1/replication/resync?"+q.Encode(), nil, &out)
}

// VerifyReplication compares a bucket, or all, with their destinations, and calls fn with each line but the last.
func (c *Client) VerifyReplication(ctx context.Context, bucket, site string, fn func(*ComparisonLine)) error {
	resp, err := c.call(ctx, http.MethodPost, "/v1/replication/verify?"+url.Values{"bucket": {bucket}, "site": {site}}.Encode())
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, reportBytesMax)
	for lines.Scan() {
		l := &ComparisonLine{}
		switch err := json.Unmarshal(lines.Bytes(), l); {
		case err != nil:
			return &StreamCutError{err}
		case l.Error != "":
			return &StreamError{l.Error}
		case l.End:
			return nil
		}
		fn(l)
	}
	return &StreamCutError{errors.Join(lines.Err(), io.ErrUnexpectedEOF)}
}
