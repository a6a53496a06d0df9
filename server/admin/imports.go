package admin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"cairn/s3api/routing"
	"cairn/server/migration/importer"
	"cairn/storage/errs"
)

// PlanLine is one line of the response to /v1/import/plan. Exactly one field is set.
type PlanLine struct {
	Progress *importer.Count `json:"progress,omitempty"`
	Plan     *importer.Plan  `json:"plan,omitempty"` // the last line
	Error    string          `json:"error,omitempty"`
}

// importLine is a PlanLine, or a line of the response to /v1/import/compare, which ends with a report instead of a
// plan.
type importLine struct {
	PlanLine
	Report *importer.Report `json:"report,omitempty"`
}

func (h *handler) handleImport(mux *routing.Mux) {
	imports := h.cfg.Imports
	routes := h.jsonRoutes(siteCodes())
	with := func(fn func(*http.Request) (any, error)) http.HandlerFunc {
		if imports == nil {
			fn = func(*http.Request) (any, error) { return nil, noImports() }
		}
		return routes(fn)
	}
	mux.HandleFunc("GET /v1/import", with(func(r *http.Request) (any, error) { return imports.Status(r.Context()) }))
	mux.HandleFunc("GET /v1/import/report", with(func(r *http.Request) (any, error) { return imports.Report(r.Context()) }))
	mux.HandleFunc("POST /v1/import/plan", h.planImport)
	mux.HandleFunc("POST /v1/import/compare", h.compareImport)
	mux.HandleFunc("POST /v1/import/start", with(func(r *http.Request) (any, error) {
		o, err := importOptions(r.Body)
		if err != nil {
			return nil, err
		}
		return struct{}{}, imports.Start(r.Context(), o)
	}))
	mux.HandleFunc("POST /v1/import/switched", with(func(r *http.Request) (any, error) { return struct{}{}, imports.Switched(r.Context()) }))
	// The options are in the query, so that the audit trail shows who has accepted problems.
	mux.HandleFunc("POST /v1/import/finish", with(func(r *http.Request) (any, error) {
		var o importer.FinishOptions
		flags := map[string]*bool{"remove-deleted": &o.RemoveDeleted, "merge-late": &o.MergeLate, "accept-problems": &o.AcceptProblems}
		for name, values := range r.URL.Query() {
			if flags[name] == nil || values[0] != "true" && values[0] != "false" {
				return nil, errs.New(errs.InvalidArgument, "import", name, "the parameters are remove-deleted, merge-late and accept-problems, each true or false")
			}
			*flags[name] = values[0] == "true"
		}
		return struct{}{}, imports.Finish(r.Context(), o)
	}))
	mux.HandleFunc("POST /v1/import/cancel", with(func(r *http.Request) (any, error) { return struct{}{}, imports.Cancel(r.Context()) }))
}

func noImports() error {
	return errs.New(errs.NotImplemented, "import", "", "this server cannot import")
}

func importOptions(body io.Reader) (o importer.Options, err error) {
	d := json.NewDecoder(body)
	d.DisallowUnknownFields()
	return o, errs.Wrap(errs.InvalidArgument, "import", "", d.Decode(&o))
}

func (h *handler) planImport(w http.ResponseWriter, r *http.Request) {
	h.streamImport(w, r, func(ctx context.Context, progress func(importer.Count)) (last importLine, err error) {
		o, err := importOptions(r.Body)
		if err == nil {
			last.Plan, err = h.cfg.Imports.Plan(ctx, o, progress)
		}
		return last, err
	})
}

func (h *handler) compareImport(w http.ResponseWriter, r *http.Request) {
	h.streamImport(w, r, func(ctx context.Context, progress func(importer.Count)) (last importLine, err error) {
		last.Report, err = h.cfg.Imports.Compare(ctx, progress)
		return last, err
	})
}

// streamImport streams a response because listing the old store may take hours. It ends when the client disconnects.
func (h *handler) streamImport(w http.ResponseWriter, r *http.Request, run func(context.Context, func(importer.Count)) (importLine, error)) {
	if h.cfg.Imports == nil {
		siteCodes().refuse(w, noImports())
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	var mu sync.Mutex // buckets can be listed concurrently
	out, last := lines{w: w}, time.Now()
	result, err := run(ctx, func(c importer.Count) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last) < time.Second {
			return
		}
		if last = time.Now(); out.send(PlanLine{Progress: &c}) != nil {
			cancel()
		}
	})
	switch {
	case err != nil && !out.begun:
		siteCodes().refuse(w, err)
		return
	case err != nil:
		err = out.send(PlanLine{Error: errs.Message(err)})
	default:
		err = out.send(result)
	}
	if err != nil {
		h.cfg.Logger.Debug("import result not sent", "error", err)
	}
}

// ---- the client ----

// PlanImport requests what an import would do, and calls progress with the totals so far.
func (c *Client) PlanImport(ctx context.Context, o *importer.Options, progress func(importer.Count)) (*importer.Plan, error) {
	b, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	last, err := c.streamImport(ctx, "/v1/import/plan", bytes.NewReader(b), progress)
	return last.Plan, err
}

// CompareImport requests a comparison of both stores that changes nothing, and calls progress with the totals so far.
func (c *Client) CompareImport(ctx context.Context, progress func(importer.Count)) (*importer.Report, error) {
	last, err := c.streamImport(ctx, "/v1/import/compare", nil, progress)
	return last.Report, err
}

// streamImport returns the last line of a response.
func (c *Client) streamImport(ctx context.Context, path string, body io.Reader, progress func(importer.Count)) (none importLine, err error) {
	resp, err := c.send(ctx, http.MethodPost, path, body)
	if err != nil {
		return none, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, reportBytesMax)
	for lines.Scan() {
		var l importLine
		switch err := json.Unmarshal(lines.Bytes(), &l); {
		case err != nil:
			return none, &StreamCutError{err}
		case l.Error != "":
			return none, &StreamError{l.Error}
		case l.Plan != nil, l.Report != nil:
			return l, nil
		case l.Progress != nil:
			progress(*l.Progress)
		}
	}
	return none, &StreamCutError{errors.Join(lines.Err(), io.ErrUnexpectedEOF)}
}

// StartImport starts an import.
func (c *Client) StartImport(ctx context.Context, o *importer.Options) error {
	b, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return c.askJSON(ctx, http.MethodPost, "/v1/import/start", bytes.NewReader(b), nil)
}

// ImportStatus requests the state of the running import, or of the last one.
func (c *Client) ImportStatus(ctx context.Context) (*importer.Status, error) {
	out := &importer.Status{}
	return out, c.askJSON(ctx, http.MethodGet, "/v1/import", nil, out)
}

// ImportSwitched records that no client writes to the old store any more.
func (c *Client) ImportSwitched(ctx context.Context) error {
	return c.askJSON(ctx, http.MethodPost, "/v1/import/switched", nil, nil)
}

// FinishImport begins to finish the import.
func (c *Client) FinishImport(ctx context.Context, o importer.FinishOptions) error {
	path := fmt.Sprintf("/v1/import/finish?remove-deleted=%t&accept-problems=%t", o.RemoveDeleted, o.AcceptProblems)
	if o.MergeLate { // older servers reject the parameter
		path += "&merge-late=true"
	}
	return c.askJSON(ctx, http.MethodPost, path, nil, nil)
}

// ImportReport requests the result of the last comparison of both stores.
func (c *Client) ImportReport(ctx context.Context) (*importer.Report, error) {
	out := &importer.Report{}
	return out, c.askJSON(ctx, http.MethodGet, "/v1/import/report", nil, out)
}

// CancelImport begins to cancel the import.
func (c *Client) CancelImport(ctx context.Context) error {
	return c.askJSON(ctx, http.MethodPost, "/v1/import/cancel", nil, nil)
}
