// Package minioapi serves the part of MinIO's admin API that scripts use to prepare a store: users, groups, policies,
// service accounts and the server's state. For all other calls, UnsupportedHint names the command of cairn to use.
// Package s3api receives the requests on the S3 port and authenticates them, and package miniopolicy gives them their
// meaning.
//
// A call needs the IAM permissions of the changes that it makes, in the caller's own account. So it allows nothing that
// the caller could not do with IAM. Unlike at MinIO, users need permissions even for their own keys.
package minioapi

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/minio/miniocrypt"
	"cairn/s3api/minio/miniopolicy"
	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// BytesMax limits the body of a call, whose largest part is a policy.
const BytesMax = 256 << 10

// Config contains the parts of a Handler. All are required, and functions are called concurrently.
type Config struct {
	Identities *iam.Service
	// AccessKey returns the access key of an account itself, which is MinIO's name for it.
	AccessKey func(account string) string
	Owner     string // canonical user ID of the account that owns the store
	Describe  func(context.Context) (Store, error)
	Quotas    Quotas
	Logger    *slog.Logger
	// ListBytesMax limits a list of all users or policies; 0: no limit.
	ListBytesMax int64
}

// Handler carries out calls. It can be used concurrently.
type Handler struct {
	cfg     Config
	actions map[string]action // by method and path
}

// action is a call that cairn implements.
type action struct {
	name    string // for audit records, which take Get and List for reads
	missing string // the error code for something that does not exist
	do      func(*Call) (any, error)
}

// Error codes that MinIO's clients compare.
const (
	noSuchUser    = "XMinioAdminNoSuchUser"
	noSuchGroup   = "XMinioAdminNoSuchGroup"
	noSuchPolicy  = "XMinioAdminNoSuchPolicy"
	noSuchService = "XMinioInvalidIAMCredentials"
	invalid       = "XMinioAdminInvalidArgument"
)

// New returns a handler.
func New(cfg Config) *Handler {
	return &Handler{cfg: cfg, actions: map[string]action{
		"GET info": {"GetServerInfo", invalid, serverInfo},

		"GET get-bucket-quota": {"GetBucketQuota", invalid, getQuota},
		"PUT set-bucket-quota": {"SetBucketQuota", invalid, setQuota},

		"PUT add-user":        {"AddUser", noSuchUser, addUser},
		"DELETE remove-user":  {"RemoveUser", noSuchUser, removeUser},
		"PUT set-user-status": {"SetUserStatus", noSuchUser, setUserStatus},
		"GET user-info":       {"GetUser", noSuchUser, userInfo},
		"GET list-users":      {"ListUsers", noSuchUser, listUsers},

		"PUT update-group-members": {"UpdateGroupMembers", noSuchUser, updateGroup},
		"PUT set-group-status":     {"SetGroupStatus", noSuchGroup, setGroupStatus},
		"GET group":                {"GetGroup", noSuchGroup, groupInfo},
		"GET groups":               {"ListGroups", noSuchGroup, listGroups},

		"PUT add-canned-policy":           {"AddPolicy", noSuchPolicy, addPolicy},
		"DELETE remove-canned-policy":     {"RemovePolicy", noSuchPolicy, removePolicy},
		"GET info-canned-policy":          {"GetPolicy", noSuchPolicy, policyInfo},
		"GET list-canned-policies":        {"ListPolicies", noSuchPolicy, listPolicies},
		"POST idp/builtin/policy/attach":  {"AttachPolicies", noSuchPolicy, attachPolicies},
		"POST idp/builtin/policy/detach":  {"DetachPolicies", noSuchPolicy, detachPolicies},
		"PUT set-user-or-group-policy":    {"SetPolicies", noSuchPolicy, setPolicies},
		"GET idp/builtin/policy-entities": {"ListPolicyEntities", noSuchPolicy, policyEntities},

		"PUT add-service-account":       {"AddServiceAccount", noSuchUser, addService},
		"POST update-service-account":   {"UpdateServiceAccount", noSuchService, updateService},
		"DELETE delete-service-account": {"RemoveServiceAccount", noSuchService, removeService},
		"GET info-service-account":      {"GetServiceAccount", noSuchService, serviceInfo},
		"GET info-access-key":           {"GetAccessKey", noSuchService, serviceInfo},
		"GET list-service-accounts":     {"ListServiceAccounts", noSuchUser, listServices},
		"GET list-access-keys-bulk":     {"ListAccessKeys", noSuchUser, listAccessKeys},

		// mc needs these to list, change and remove replication rules. Rules name sites, so no bucket has targets of its own.
		"GET list-remote-targets":     {"ListRemoteTargets", invalid, func(*Call) (any, error) { return []struct{}{}, nil }},
		"DELETE remove-remote-target": {"RemoveRemoteTarget", invalid, func(*Call) (any, error) { return noContent{}, nil }},
	}}
}

// Body returns the limits of a call's body, which is often encrypted.
func Body() routing.Body { return routing.Body{Format: routing.Opaque, BytesMax: BytesMax} }

// Routes returns a row for each call. The IAM actions that a call needs depend on the changes that it makes.
func (h *Handler) Routes() (routes []routing.Route) {
	for _, call := range slices.Sorted(maps.Keys(h.actions)) {
		r := routing.Route{API: routing.MinIO, Pattern: strings.Replace(call, " ", " /minio/admin/v3/", 1), Resource: routing.Account, Audit: h.actions[call].name, Body: Body()}
		if strings.Contains(call, "remote-target") { // they read and change nothing
			r.Access = routing.SignedIn
		}
		routes = append(routes, r)
	}
	return routes
}

// Call is a request. Find creates it, and the caller of Respond sets the exported fields after authentication.
type Call struct {
	Query  url.Values
	Body   []byte
	Caller *policy.Identity
	Secret string      // of the access key that has signed the request; it encrypts bodies
	Keys   policy.Keys // condition keys of the request

	h      *Handler
	action action
	ctx    context.Context
	iam    *iam.Directory // of the caller's account
	dir    miniopolicy.Directory
	params map[string]string
}

// Find returns the call for a path after /minio/; nil if cairn does not implement it.
func (h *Handler) Find(method, path string) *Call {
	name, is := strings.CutPrefix(path, "admin/v3/")
	a, known := h.actions[method+" "+name]
	if !is || !known {
		return nil
	}
	return &Call{h: h, action: a, params: map[string]string{}}
}

// Action returns the name of the call for audit records.
func (c *Call) Action() string { return "minio:" + c.action.name }

// Params returns the parameters that Respond has read, for audit records. They contain no secrets.
func (c *Call) Params() map[string]string { return c.params }

// Error is an error response. Its JSON is the body.
type Error struct {
	Status  int `json:"-"`
	Code    string
	Message string
}

func (e *Error) Error() string { return e.Message }

func badRequest(message string) error { return &Error{http.StatusBadRequest, invalid, message} }

// Results of actions other than plain JSON. nil is 200 without a body.
type (
	encrypted struct{ value any }
	noContent struct{}
)

// Respond carries out a call. An error is an *Error if the request is at fault, and otherwise one of package errs.
func (c *Call) Respond(ctx context.Context) (status int, body []byte, err error) {
	if c.Caller.OfSession() { // as in IAM: otherwise, a stolen session could create a permanent key
		return 0, nil, &Error{http.StatusForbidden, "AccessDenied", "Sessions of GetSessionToken and GetFederationToken cannot use the admin API: use the keys of the user"}
	}
	if c.iam, err = c.h.cfg.Identities.In(c.Caller.Account); err != nil {
		return 0, nil, err
	}
	c.iam = c.iam.As(c.Caller)
	c.ctx, c.dir = ctx, miniopolicy.NewDirectory(c.iam).Within(c.h.cfg.ListBytesMax)
	result, err := c.action.do(c)
	if err != nil {
		return 0, nil, refusal(err, c.action.missing)
	}
	switch r := result.(type) {
	case nil:
	case noContent:
		return http.StatusNoContent, nil, nil
	case encrypted:
		if body, err = json.Marshal(r.value); err == nil {
			body, err = miniocrypt.Encrypt(c.Secret, body)
		}
	default:
		body, err = json.Marshal(r)
	}
	return http.StatusOK, body, err
}

// refusal converts the errors of IAM for which the request is at fault. missing is the code for NotFound.
func refusal(err error, missing string) error {
	var e *errs.Error
	if !errors.As(err, &e) {
		return err
	}
	message := strings.TrimSuffix(e.Detail, ".")
	if e.Subject != "" {
		message = e.Subject + ": " + message
	}
	switch e.Kind {
	case errs.NotFound:
		return &Error{http.StatusNotFound, missing, message}
	case errs.InvalidArgument, errs.InvalidState, errs.InvalidRequest:
		return badRequest(message)
	}
	return err
}

// param returns a query parameter and notes it for the audit record.
func (c *Call) param(name string) string { return c.auditParam(name, c.Query.Get(name)) }

// auditParam adds a parameter to the audit record, and returns its value.
func (c *Call) auditParam(name, value string) string {
	if value != "" {
		c.params[name] = value
	}
	return value
}

// decrypt reads an encrypted body. That is expensive, so it first rejects callers whose policies allow none of the
// actions on any resource.
func (c *Call) decrypt(into any, actions ...string) error {
	if err := c.authorizeAny(actions); err != nil {
		return err
	}
	var text []byte
	var damaged error
	open := func() { text, damaged = miniocrypt.Decrypt(c.Secret, c.Body) }
	if err := c.h.cfg.Identities.Hash(c.ctx, miniocrypt.BytesToDecrypt(c.Body), open); err != nil {
		return err
	}
	if damaged != nil {
		return badRequest("The request cannot be decrypted: " + damaged.Error())
	}
	return decode(text, into)
}

func decode(text []byte, into any) error {
	limits := routing.Body{Format: routing.JSON, ItemsMax: 10_000}
	if _, err := limits.Measure(text); err != nil {
		return badRequest(err.Error())
	}
	if json.Unmarshal(text, into) != nil { // the error could quote a secret
		return badRequest("The body is not the JSON document that this call expects")
	}
	return nil
}

// parseDisabled reads a status that is one of two words.
func parseDisabled(status, on, off string) (bool, error) {
	if status != on && status != off {
		return false, badRequest("The status must be " + on + " or " + off)
	}
	return status == off, nil
}

// formatStatus is the reverse of parseDisabled.
func formatStatus(disabled bool, on, off string) string {
	if disabled {
		return off
	}
	return on
}

// logTranslationNotes tells the operator where a policy has lost something in its translation. MinIO's protocol has no
// warnings, so only cairn's own mc shows them: see Warning.
func (c *Call) logTranslationNotes(name string, notes []string) {
	if text := c.auditParam("notes", strings.Join(notes, "; ")); text != "" {
		c.h.cfg.Logger.Warn("policy allows less than at MinIO", "name", name, "differences", text)
	}
}

// WarningHeader is the header of a response that contains Call.Warning.
const WarningHeader = "X-Cairn-Warning"

// warningBytesMax keeps the headers of a response within the buffer of a proxy.
const warningBytesMax = 1000

// Warning returns a sentence for the caller after Respond, escaped like a query; "": there is none.
func (c *Call) Warning() string {
	notes := c.params["notes"]
	if notes == "" {
		return ""
	}
	if len(notes) > warningBytesMax {
		notes = strings.ToValidUTF8(notes[:warningBytesMax], "") + "..."
	}
	return url.QueryEscape("The policy allows less than at MinIO: " + notes)
}
