package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"cairn/server/status"
	"cairn/storage/errs"
)

// EncryptAnswer is the response to POST /v1/encrypt.
type EncryptAnswer struct {
	Buckets int `json:"buckets"`
}

func (h *handler) encrypt(w http.ResponseWriter, r *http.Request) {
	var answer any
	if r.Method == http.MethodPost {
		bucket, off := r.FormValue("bucket"), r.FormValue("off") == "true"
		if all := r.FormValue("all") == "true"; all == (bucket != "") {
			http.Error(w, "specify a bucket, or all=true", http.StatusBadRequest)
			return
		}
		n, err := h.backend.EncryptAll(r.Context(), bucket, off)
		if err != nil {
			codes{errs.NoSuchBucket: http.StatusNotFound, errs.NotImplemented: http.StatusConflict}.refuse(w, err)
			return
		}
		answer = EncryptAnswer{n}
	} else {
		answer = append([]status.Encrypting{}, h.backend.Encrypting(r.Context())...)
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		h.cfg.Logger.Debug("encryption response not sent", "error", err)
	}
}

// EncryptAll starts to encrypt all existing objects in a bucket, or in all buckets if bucket is "". If off is true, it
// stops that instead. It returns the number of buckets concerned.
func (c *Client) EncryptAll(ctx context.Context, bucket string, off bool) (int, error) {
	q := url.Values{"off": {strconv.FormatBool(off)}}
	if bucket == "" {
		q.Set("all", "true")
	} else {
		q.Set("bucket", bucket)
	}
	var answer EncryptAnswer
	err := c.decode(ctx, http.MethodPost, "/v1/encrypt?"+q.Encode(), &answer)
	return answer.Buckets, err
}

// Encrypting requests the progress of all buckets whose existing objects are to be encrypted.
func (c *Client) Encrypting(ctx context.Context) (out []status.Encrypting, err error) {
	return out, c.decode(ctx, http.MethodGet, "/v1/encrypt", &out)
}

func (c *Client) decode(ctx context.Context, method, path string, into any) error {
	resp, err := c.call(ctx, method, path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, reportBytesMax)).Decode(into); err != nil {
		return fmt.Errorf("response from %s: %w", c.Base, err)
	}
	return nil
}
