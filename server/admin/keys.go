package admin

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"crypto/hpke"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"cairn/s3api/routing"
	"cairn/storage/errs"
)

// Changes to a key.
const (
	KeyRotate  = "rotate"
	KeyEnable  = "enable"
	KeyDisable = "disable"
	KeyDelete  = "delete"
	KeyKeep    = "keep" // cancels its scheduled deletion
)

// Names that can only be rotated, like a key.
const (
	SealName     = "seal"     // the seal key: the first of the configured ones becomes the current one
	MetadataName = "metadata" // the keys of the encrypted metadata on the drives of the node that receives the request
)

// KeyList contains all keys.
type KeyList struct {
	Seal     SealState       `json:"seal"`
	Keys     []KeyState      `json:"keys"`
	Services []KeyServiceRow `json:"services,omitempty"`
}

// SealState describes the key that encrypts all other keys.
type SealState struct {
	Made        bool   `json:"made"`                  // keys exist
	Opens       bool   `json:"opens"`                 // this node has the key that they are encrypted with
	Operators   bool   `json:"operators,omitempty"`   // it is a key of the operator, not the store's own
	Current     bool   `json:"current,omitempty"`     // and it is the current one
	Fingerprint string `json:"fingerprint,omitempty"` // of that key

	Risks    []string   `json:"risks,omitempty"`    // sentences: risks of losing keys or exposing them, and how to prevent each
	Exported *time.Time `json:"exported,omitempty"` // when all keys were last exported
	Unsaved  []string   `json:"unsaved,omitempty"`  // IDs of keys that were created or rotated after that
}

// KeyState describes a key.
type KeyState struct {
	ID          string     `json:"id"`
	ARN         string     `json:"arn,omitempty"`
	Account     string     `json:"account,omitempty"`
	Aliases     []string   `json:"aliases,omitempty"`
	Description string     `json:"description,omitempty"`
	State       string     `json:"state"` // enabled, disabled, pending deletion (at DeleteAt), or damaged
	DeleteAt    *time.Time `json:"delete_at,omitempty"`
	Created     time.Time  `json:"created"`
	Rotated     *time.Time `json:"rotated,omitempty"`
	Next        *time.Time `json:"next_rotation,omitempty"`
	Versions    int        `json:"versions,omitempty"`
	Service     string     `json:"service,omitempty"` // the external key service that has the key
	Remote      string     `json:"remote,omitempty"`
	Buckets     []string   `json:"buckets,omitempty"` // that depend on it; only in a response about a single key
}

// KeySpec describes the key to create.
type KeySpec struct {
	Account     string `json:"account,omitempty"` // account name; empty: root
	Alias       string `json:"alias,omitempty"`
	Description string `json:"description,omitempty"`
	Service     string `json:"service,omitempty"`
	Remote      string `json:"remote,omitempty"`
}

// KeyChanged is the result of a change.
type KeyChanged struct {
	Rewrapped int        `json:"rewrapped,omitempty"` // envelopes encrypted again
	DeleteAt  *time.Time `json:"delete_at,omitempty"`
}

// KeysImported lists the results for the keys of a backup, by their IDs.
type KeysImported struct {
	Ring    bool     `json:"ring,omitempty"` // the store can open its keys again
	Added   []string `json:"added,omitempty"`
	There   []string `json:"there,omitempty"`
	Refused []string `json:"refused,omitempty"`
}

// KeyServiceRow describes a key service.
type KeyServiceRow struct {
	Name      string `json:"name"`
	Kind      string `json:"kind"`
	URL       string `json:"url"`
	Mount     string `json:"mount,omitempty"`
	Namespace string `json:"namespace,omitempty"`
	Region    string `json:"region,omitempty"`
	CA        string `json:"ca,omitempty"`
}

// KeyServiceSpec describes the key service to add.
type KeyServiceSpec struct {
	KeyServiceRow
	Secrets map[string]string `json:"secrets"`
	Probe   string            `json:"probe,omitempty"` // a key of the service that is tried first
}

// sealedDocument carries keys over a connection that others may be able to read. It uses HPKE with a key that the
// receiver generated.
type sealedDocument struct {
	Keys   []string `json:"keys,omitempty"` // requested keys
	To     []byte   `json:"to,omitempty"`   // public key of the receiver of the response
	Sealed []byte   `json:"sealed,omitempty"`
}

func sealTo(to, text []byte) ([]byte, error) {
	public, err := hpke.DHKEM(ecdh.X25519()).NewPublicKey(to)
	if err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, "", "the key to seal to", err)
	}
	return hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte("cairn keys"), text)
}

func openFrom(own hpke.PrivateKey, sealed []byte) ([]byte, error) {
	text, err := hpke.Open(own, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte("cairn keys"), sealed)
	return text, errs.Wrap(errs.InvalidArgument, "", "the sealed keys", err)
}

func (h *handler) handleKeys(mux *routing.Mux) {
	with := h.jsonRoutes(userCodes())
	mux.HandleFunc("GET /v1/keys", with(func(r *http.Request) (any, error) { return h.backend.Keys(r.Context()) }))
	mux.HandleFunc("POST /v1/keys", with(func(r *http.Request) (any, error) {
		return decoded(r, "the key", func(spec *KeySpec) (any, error) { return h.backend.AddKey(r.Context(), spec) })
	}))
	mux.HandleFunc("GET /v1/keys/{name}", with(func(r *http.Request) (any, error) { return h.backend.Key(r.Context(), r.PathValue("name")) }))
	mux.HandleFunc("POST /v1/keys/{name}/{change}", with(func(r *http.Request) (any, error) {
		days, _ := strconv.Atoi(r.URL.Query().Get("days"))
		return h.backend.ChangeKey(r.Context(), r.PathValue("name"), r.PathValue("change"), days)
	}))
	mux.HandleFunc("PUT /v1/keyservices", with(func(r *http.Request) (any, error) {
		return decoded(r, "the key service", func(spec *KeyServiceSpec) (any, error) { return struct{}{}, h.backend.PutKeyService(r.Context(), spec) })
	}))
	mux.HandleFunc("DELETE /v1/keyservices/{name}", with(func(r *http.Request) (any, error) {
		return struct{}{}, h.backend.RemoveKeyService(r.Context(), r.PathValue("name"))
	}))
	mux.HandleFunc("POST /v1/keysbackup", with(func(r *http.Request) (any, error) {
		return decoded(r, "the request", func(in *sealedDocument) (any, error) {
			text, err := h.backend.ExportKeys(r.Context(), in.Keys)
			if err != nil {
				return nil, err
			}
			sealed, err := sealTo(in.To, text)
			return sealedDocument{Sealed: sealed}, err
		})
	}))
	own, drawn := hpke.DHKEM(ecdh.X25519()).GenerateKey()
	mux.HandleFunc("GET /v1/keysbackup", with(func(*http.Request) (any, error) {
		if drawn != nil {
			return nil, drawn
		}
		return sealedDocument{To: own.PublicKey().Bytes()}, nil
	}))
	mux.HandleFunc("PUT /v1/keysbackup", with(func(r *http.Request) (any, error) {
		return decoded(r, "the backup", func(in *sealedDocument) (any, error) {
			if drawn != nil {
				return nil, drawn
			}
			text, err := openFrom(own, in.Sealed)
			if err != nil {
				return nil, err
			}
			return h.backend.ImportKeys(r.Context(), text)
		})
	}))
}

// decoded decodes a request's JSON and passes it to fn.
func decoded[T any](r *http.Request, what string, fn func(*T) (any, error)) (any, error) {
	in := new(T)
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	if err := dec.Decode(in); err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, "", what, err)
	}
	return fn(in)
}

// ---- the client ----

// sendJSON sends a document and decodes the response into out, or ignores its body if out is nil.
func (c *Client) sendJSON(ctx context.Context, method, path string, in, out any) error {
	b, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return c.askJSON(ctx, method, path, bytes.NewReader(b), out)
}

func keyPath(name string) string { return "/v1/keys/" + url.PathEscape(name) }

// Keys requests all keys.
func (c *Client) Keys(ctx context.Context) (l KeyList, err error) {
	return l, c.askJSON(ctx, http.MethodGet, "/v1/keys", nil, &l)
}

// Key requests one key.
func (c *Client) Key(ctx context.Context, name string) (k KeyState, err error) {
	return k, c.askJSON(ctx, http.MethodGet, keyPath(name), nil, &k)
}

// AddKey creates a key.
func (c *Client) AddKey(ctx context.Context, spec *KeySpec) (k KeyState, err error) {
	return k, c.sendJSON(ctx, http.MethodPost, "/v1/keys", spec, &k)
}

// ChangeKey applies one of the changes to a key.
func (c *Client) ChangeKey(ctx context.Context, name, change string, days int) (d KeyChanged, err error) {
	return d, c.askJSON(ctx, http.MethodPost, keyPath(name)+"/"+change+"?days="+strconv.Itoa(days), nil, &d)
}

// PutKeyService adds a key service or replaces it.
func (c *Client) PutKeyService(ctx context.Context, spec *KeyServiceSpec) error {
	return c.sendJSON(ctx, http.MethodPut, "/v1/keyservices", spec, nil)
}

// RemoveKeyService removes a key service.
func (c *Client) RemoveKeyService(ctx context.Context, name string) error {
	return c.askJSON(ctx, http.MethodDelete, "/v1/keyservices/"+url.PathEscape(name), nil, nil)
}

// ExportKeys requests some keys, or all of them. The result is unencrypted, and the caller encrypts it. On the network,
// the keys are encrypted.
func (c *Client) ExportKeys(ctx context.Context, names []string) ([]byte, error) {
	own, err := hpke.DHKEM(ecdh.X25519()).GenerateKey()
	if err != nil {
		return nil, err
	}
	var out sealedDocument
	if err := c.sendJSON(ctx, http.MethodPost, "/v1/keysbackup", sealedDocument{Keys: names, To: own.PublicKey().Bytes()}, &out); err != nil {
		return nil, err
	}
	return openFrom(own, out.Sealed)
}

// ImportKeys restores the keys of a result of ExportKeys.
func (c *Client) ImportKeys(ctx context.Context, backup []byte) (out KeysImported, err error) {
	var server sealedDocument
	if err := c.askJSON(ctx, http.MethodGet, "/v1/keysbackup", nil, &server); err != nil {
		return out, err
	}
	sealed, err := sealTo(server.To, backup)
	if err != nil {
		return out, err
	}
	return out, c.sendJSON(ctx, http.MethodPut, "/v1/keysbackup", sealedDocument{Sealed: sealed}, &out)
}
