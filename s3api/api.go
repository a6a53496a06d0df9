// Package s3api implements the S3 protocol: everything between net/http and the meaning of the
// operations (package objects).
//
// Every request goes through one pipeline. It is parsed once into a typed request (operation,
// bucket, key, parameters) and authenticated, and its headers are checked against those that cairn
// supports. Then the operation's function returns a response or an error, which is encoded, counted
// and logged. Each step is in one place. Features of S3 that cairn does not support are rejected by
// name, never ignored.
//
// Keys are UTF-8 text. The path is taken from the request line as it arrived and decoded once, so
// http.ServeMux must not be in front of the handler.
//
// IAM and STS use the same pipeline. S3 has no POST request for /, so such a request is theirs. Its
// form must be read before the signature can be verified, and counts as anonymous until then.
//
// # Slow clients
//
// A request counts towards the limit of requests only while the store works on it. While its body
// arrives or its response leaves, it waits, and eight times as many may wait. A client that
// transfers nothing for a minute is disconnected, and the fields of a form have a minute in total.
// One that transfers less than 1 KiB per second is disconnected only if connections, requests or
// buffers run short, and the log says so.
package s3api

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"log/slog"
	mathrand "math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/rules/lifecycle"
	"cairn/s3api/wire/awsjson"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Backend implements the operations: objects.Store, or a fake in tests. It checks existence, ownership (AccessDenied)
// and conditions, resolves ranges and part numbers, and returns errors of package errs. It reads bodies only during the
// call.
type Backend interface {
	CreateBucket(ctx context.Context, acct objects.Account, name string, opt objects.BucketOptions) error
	HeadBucket(ctx context.Context, acct objects.Account, name string) (objects.Bucket, error)
	DeleteBucket(ctx context.Context, acct objects.Account, name string) error
	KeepsHistory(ctx context.Context, acct objects.Account, name string) (bool, error)
	// HasForeignIDs reports whether a bucket may have versions with IDs of another store. It needs no permission.
	HasForeignIDs(ctx context.Context, name string) bool
	ListBuckets(ctx context.Context, acct objects.Account, prefix, after string, max int) (buckets []objects.Bucket, truncated bool, err error)
	// PutBucketVersioning enables or suspends versioning. InvalidState: a bucket with object lock cannot suspend it.
	PutBucketVersioning(ctx context.Context, acct objects.Account, name string, enabled bool) error
	// PutBucketLock sets the default retention; cfg.Enabled is ignored. InvalidState: versioning is not enabled.
	PutBucketLock(ctx context.Context, acct objects.Account, name string, cfg objects.LockConfig) error
	// PutBucketLifecycle replaces the bucket's lifecycle rules, which must be valid; nil removes them.
	PutBucketLifecycle(ctx context.Context, acct objects.Account, bucket string, cfg *metapb.LifecycleConfig) error
	// PutBucketNotification replaces the bucket's notification configuration, which must be valid; nil removes it.
	// NotFound, with the ARN as its detail: the target does not exist.
	PutBucketNotification(ctx context.Context, acct objects.Account, bucket string, cfg *metapb.NotificationConfig) error
	// PutBucketReplication replaces the bucket's replication rules, which must be valid; nil removes them. InvalidState:
	// versioning is not enabled.
	PutBucketReplication(ctx context.Context, acct objects.Account, bucket string, cfg *metapb.ReplicationConfig) error
	// PutBucketTiering adds a valid tiering configuration, or replaces the one with the same ID. EntityTooLarge: the
	// bucket already has the maximum number.
	PutBucketTiering(ctx context.Context, acct objects.Account, bucket string, cfg *metapb.TieringConfig) error
	// DeleteBucketTiering removes the tiering configuration with that ID. NotFound: there is none.
	DeleteBucketTiering(ctx context.Context, acct objects.Account, bucket, id string) error
	PutBucketTags(ctx context.Context, acct objects.Account, name string, tags []*metapb.KV) error // nil: none
	// ChangeBucketTags adds single tags, which replace those with the same keys, and removes others. InvalidArgument: the
	// bucket would have too many tags.
	ChangeBucketTags(ctx context.Context, acct objects.Account, name string, put []*metapb.KV, remove []string) error
	PutBucketPublicAccessBlock(ctx context.Context, acct objects.Account, name string, p *objects.PublicAccessBlock) error // nil: none
	// AccountPublicAccessBlock returns what the account forbids the public in all its buckets; nil: nothing is set.
	AccountPublicAccessBlock(ctx context.Context, acct objects.Account) (*objects.PublicAccessBlock, error)
	PutAccountPublicAccessBlock(ctx context.Context, acct objects.Account, p *objects.PublicAccessBlock) error // nil: none
	// PutBucketOwnershipControls sets the owner of the bucket's objects, with S3's names; "" deletes the controls.
	// InvalidState: the change would disable ACLs, but the bucket has one.
	PutBucketOwnershipControls(ctx context.Context, acct objects.Account, name, ownership string) error
	// PutBucketACL and PutObjectACL replace an ACL. ACLsDisabledError: ACLs are disabled in the bucket. AccessDenied: the
	// ACL is public and the bucket blocks that, or it names another owner.
	PutBucketACL(ctx context.Context, acct objects.Account, name string, in *objects.ACLInput) error
	PutObjectACL(ctx context.Context, acct objects.Account, v objects.VersionRef, in *objects.ACLInput) (versionID string, err error)
	// PutBucketSetting stores a setting under its name; see objects.Bucket.Settings. DeleteBucketSetting removes it, if it
	// exists.
	PutBucketSetting(ctx context.Context, acct objects.Account, bucket, name string, value []byte) error
	DeleteBucketSetting(ctx context.Context, acct objects.Account, bucket, name string) error

	// LogTarget checks that access logs of source can be written to the target bucket. Errors: NoSuchBucket;
	// InvalidArgument with the reason.
	LogTarget(ctx context.Context, source objects.Bucket, target string) error

	// CORS returns what PutBucketSetting stores as objects.CORSSetting, without any permission; nil: there is nothing.
	// Errors: NoSuchBucket.
	CORS(ctx context.Context, bucket string) ([]byte, error)
	// Website is like CORS, for objects.WebsiteSetting.
	Website(ctx context.Context, bucket string) ([]byte, error)
	// ACLsEnabled reports whether ACLs take effect in the bucket, without any permission. Errors: NoSuchBucket.
	ACLsEnabled(ctx context.Context, bucket string) (bool, error)

	// Authorize returns AccessDenied if the account is not allowed to do what it requests with an object. The object need
	// not exist. Other errors: NoSuchBucket.
	Authorize(ctx context.Context, acct objects.Account, bucket string, key storage.Key) error
	// AuthorizeRule is Authorize for what a replication rule does with a version or, if that is nil, with all.
	AuthorizeRule(ctx context.Context, acct objects.Account, bucket string, rule *metapb.ReplicationRule, version *metapb.KeyedRow) error
	PutObject(ctx context.Context, acct objects.Account, in *objects.PutInput) (*objects.PutOutput, error)
	GetObject(ctx context.Context, acct objects.Account, in *objects.GetInput) (*objects.Object, error)
	HeadObject(ctx context.Context, acct objects.Account, in *objects.GetInput) (*objects.Object, error)
	DeleteObject(ctx context.Context, acct objects.Account, bucket string, item objects.DeleteItem) (objects.DeleteResult, error)
	DeleteObjects(ctx context.Context, acct objects.Account, bucket string, items []objects.DeleteItem) ([]objects.DeleteResult, error)
	CopyObject(ctx context.Context, acct objects.Account, in *objects.CopyInput) (*objects.PutOutput, error)
	ListObjects(ctx context.Context, acct objects.Account, in *objects.ListInput) (*objects.ListOutput, error)
	ListVersions(ctx context.Context, acct objects.Account, in *objects.ListVersionsInput) (*objects.ListVersionsOutput, error)
	// ObjectParts returns the parts of an object, read-only: o as HeadObject returns it, and up to max parts with numbers
	// above after. An object that is not multipart has none. Their Modified is not set.
	ObjectParts(ctx context.Context, acct objects.Account, in *objects.GetInput, after, max int) (o *objects.Object, parts []objects.Part, more bool, err error)

	// PutTags, DeleteTags, PutRetention and PutLegalHold change a version in place and return its ID, or "" for a bucket
	// that never was versioned. DeleteMarkerError: the version is a delete marker.
	PutTags(ctx context.Context, acct objects.Account, v objects.VersionRef, tags []*metapb.KV) (versionID string, err error)
	DeleteTags(ctx context.Context, acct objects.Account, v objects.VersionRef) (versionID string, err error)
	// PutRetention returns AccessDenied if the current retention forbids the change, and InvalidRequest if the bucket has
	// no object lock.
	PutRetention(ctx context.Context, acct objects.Account, v objects.VersionRef, r objects.Retention, bypass bool) (versionID string, err error)
	PutLegalHold(ctx context.Context, acct objects.Account, v objects.VersionRef, on bool) (versionID string, err error)
	// RestoreObject returns ArchivedError if the version is not archived, DaysError if the days of r are not valid for it
	// (0: none were requested), and RestoreInProgress if r does not accelerate a restore in progress.
	RestoreObject(ctx context.Context, acct objects.Account, v objects.VersionRef, r objects.RestoreRequest) (objects.RestoreResult, error)

	CreateUpload(ctx context.Context, acct objects.Account, in *objects.CreateUploadInput) (objects.Upload, error)
	UploadPart(ctx context.Context, acct objects.Account, in *objects.UploadPartInput) (*objects.PutOutput, error)
	UploadPartCopy(ctx context.Context, acct objects.Account, in *objects.UploadPartCopyInput) (*objects.PutOutput, error)
	// GetPart returns a part as GetObject returns an object. NoSuchUpload: the upload does not exist, or was completed
	// more than a day ago. NotFound: it does not have this part.
	GetPart(ctx context.Context, acct objects.Account, in *objects.GetPartInput) (o *objects.Object, completed bool, err error)
	CompleteUpload(ctx context.Context, acct objects.Account, in *objects.CompleteInput) (*objects.PutOutput, error)
	AbortUpload(ctx context.Context, acct objects.Account, bucket string, key storage.Key, uploadID string) error
	ListParts(ctx context.Context, acct objects.Account, in *objects.ListPartsInput) (*objects.ListPartsOutput, error)
	ListUploads(ctx context.Context, acct objects.Account, in *objects.ListUploadsInput) (*objects.ListUploadsOutput, error)
}

// Metrics is notified of every request when it ends. operation is the S3 name or "Unknown", in is the number of decoded
// body bytes read, and out is the number of bytes in the response body.
type Metrics interface {
	Request(operation string, status int, in, out int64, took time.Duration)
}

// Defaults of Config.
const (
	DefaultRegion      = "us-east-1"
	DefaultRequestsMax = 1024
	DefaultXMLBytesMax = 64 << 20
	DefaultIdleTimeout = routing.IdleTimeout
)

// Config contains the settings of a handler.
type Config struct {
	Region  string   // default us-east-1
	Domains []string // host names that can have a bucket as their first label (virtual-host style); no ports
	// AnyRegion accepts signatures and location constraints for every region. Buckets, events and policies still use
	// Region.
	AnyRegion bool
	// Accounts returns the account that an access key belongs to, and the key's secret. It is called for every request,
	// concurrently, and must be cheap.
	Accounts func(accessKey string) (secret string, acct objects.Account, ok bool)
	// Credentials finds the owners of access keys that Accounts does not know; nil: there are none.
	Credentials *credentials.Finder
	// Query handles requests for IAM and STS, which arrive as POST / on the same port; nil: not available.
	Query *query.Handler
	// JSON handles requests for KMS and other services with AWS's JSON protocol on the same port; nil: not available.
	JSON *awsjson.Handler
	// AccountExists reports whether an account with this ID exists, for grants; nil: only the caller's account is known.
	// It is called concurrently.
	AccountExists func(id string) bool
	// Principal finds the principal that a bucket policy names. An account is named by its number or the ARN of its root.
	// A user, a role or a role's session is named by its ARN, and Principal returns the unique ID of the user or role.
	// nil: only accounts are known, by their IDs. It is called concurrently.
	Principal func(ctx context.Context, name string) (uniqueID string, there bool, err error)
	// PolicyNow returns the policy of a bucket with the current ARNs of the users and roles in it. ids contains their
	// unique IDs by the ARNs in the document. nil: the policy is returned as it was set.
	PolicyNow func(ctx context.Context, doc string, ids map[string]string) (string, error)
	// AccountName returns the display name of an account, which need not be the caller's; "" or nil: unknown. It is called
	// concurrently.
	AccountName func(id string) string
	// ObjectOwnership is the ownership setting of buckets that are created without one, with S3's names; default
	// BucketOwnerEnforced.
	ObjectOwnership string
	// EncryptBuckets encrypts new objects in new buckets with SSE-S3.
	EncryptBuckets bool
	// StandardSHA256 turns off cairn's own assembly for the signatures of chunks.
	StandardSHA256 bool
	// CustomerKeysOverHTTP accepts SSE-C keys even if others could read them on the network: without TLS, from other
	// machines.
	CustomerKeysOverHTTP bool
	Now                  func() time.Time // for signatures; default time.Now
	// Proven is called with the date of each request that a client has signed and that Now agrees with; nil: not needed.
	// See SignedHere.
	Proven func(date time.Time)
	// Expiry returns which lifecycle rule of the bucket will remove a current version, for x-amz-expiration, or abort an
	// upload, for x-amz-abort-date, and when. nil: responses do not have these headers. It is called concurrently, and
	// only if there are rules. It must be cheap.
	Expiry func(rules *metapb.LifecycleConfig, o lifecycle.Object) (at time.Time, ruleID string, ok bool)
	// Destinations checks the targets of a notification configuration before it is stored; nil: they need only exist.
	Destinations Destinations
	// Replicas receives versions from other sites; nil: their calls are rejected.
	Replicas Replicas
	// Failover handles the calls of other sites about homes and whole stores; nil: they are rejected.
	Failover Failover
	// RemoteSites knows the destinations of replication rules; nil: PutBucketReplication is rejected.
	RemoteSites RemoteSites
	// MinIO enables the mode for programs that were written for MinIO; nil: cairn follows AWS.
	MinIO *MinIO
	// ConsoleHint returns a sentence about the web console, for a browser that opens S3 at host; nil: it gets none.
	ConsoleHint func(host string) string
	// RateLimiter enforces the rate limits of users, buckets and accounts; nil: they are ignored.
	RateLimiter RateLimiter

	// Refusals records requests that were denied; nil: they are not recorded.
	Refusals *Refusals
	// Audit is notified of every request; nil: there is no audit.
	Audit Audit
	// Tracer shows requests to operators; may be nil.
	Tracer Tracer

	RequestsMax int           // requests that the store works on at the same time; beyond that: 503 SlowDown. Eight times as many may wait for their clients; default 1024
	XMLBytesMax int64         // bytes of XML bodies and forms that all requests hold at the same time, and again of XML responses; default 64 MiB
	IdleTimeout time.Duration // how long a client can leave a body unsent or unread; default 1 minute
	// InProgressMax limits all requests, at work or waiting for their clients; default nine times RequestsMax.
	InProgressMax int
	// DecodedBytesMax is the memory for decoded documents; default 64 MiB.
	DecodedBytesMax int64
	// PageBytesMax is the memory for the rows that requests decode and the responses that they build from them. Further
	// requests wait for it. Default: PageBytes for each of RequestsMax.
	PageBytesMax int64
	// Dense reports whether other requests may soon be rejected because slow clients hold connections or buffers. nil:
	// never. It is called occasionally for each slow request, and must be cheap.
	Dense func() bool
	// Admit is called before each request, and may wait briefly. An error rejects the request with 503. It may be nil.
	Admit func(context.Context) error

	HostID  string       // x-amz-id-2; default random
	Logger  *slog.Logger // default none
	Metrics Metrics      // default none
	Usage   Usage        // default none
}

func (c *Config) setDefaults() {
	if c.Region == "" {
		c.Region = DefaultRegion
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.RequestsMax == 0 {
		c.RequestsMax = DefaultRequestsMax
	}
	if c.XMLBytesMax == 0 {
		c.XMLBytesMax = DefaultXMLBytesMax
	}
	c.InProgressMax = cmp.Or(c.InProgressMax, c.RequestsMax*(1+WaitingPerWorking))
	c.DecodedBytesMax = cmp.Or(c.DecodedBytesMax, DefaultXMLBytesMax)
	c.PageBytesMax = cmp.Or(c.PageBytesMax, int64(c.RequestsMax)*PageBytes)
	if c.IdleTimeout == 0 {
		c.IdleTimeout = DefaultIdleTimeout
	}
	if c.HostID == "" {
		var b [24]byte
		rand.Read(b[:])
		c.HostID = base64.StdEncoding.EncodeToString(b[:])
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

// Validate checks a configuration. Zero values mean the defaults.
func (c *Config) Validate() error {
	bad := func(subject, detail string) error {
		return errs.New(errs.InvalidArgument, "s3api config", subject, detail)
	}
	if c.Region != "" && !regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`).MatchString(c.Region) {
		return bad(c.Region, "a region is 1 to 63 lower-case letters, digits and hyphens")
	}
	for _, d := range c.Domains {
		if d == "" || d != strings.ToLower(d) || strings.ContainsAny(d, ":/ ") || strings.HasPrefix(d, ".") || strings.HasSuffix(d, ".") {
			return bad(d, "a domain is a lower-case host name without port")
		}
	}
	switch {
	case c.Accounts == nil:
		return bad("Accounts", "is required")
	case c.Query != nil && c.Credentials == nil:
		return bad("Query", "needs Credentials")
	case c.JSON != nil && c.Credentials == nil:
		return bad("JSON", "needs Credentials")
	case c.MinIO != nil && c.MinIO.Ready == nil:
		return bad("MinIO", "needs Ready")
	case c.MinIO != nil && c.MinIO.Admin != nil && c.Credentials == nil:
		return bad("MinIO.Admin", "needs Credentials")
	case c.ObjectOwnership != "" && !knownOwnership(c.ObjectOwnership):
		return bad(c.ObjectOwnership, "an object ownership is BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter")
	case c.RequestsMax < 0:
		return bad("RequestsMax", "must not be negative")
	case c.XMLBytesMax != 0 && c.XMLBytesMax < documentStepMax:
		return bad("XMLBytesMax", "must be at least 1 MiB")
	case c.IdleTimeout < 0:
		return bad("IdleTimeout", "must not be negative")
	case strings.ContainsFunc(c.HostID, func(r rune) bool { return r <= ' ' || r >= 0x7f }):
		return bad("HostID", "must be printable ASCII")
	}
	return nil
}

// handler serves S3. After New, only its counters and pools change.
type handler struct {
	cfg       Config
	backend   Backend
	verifier  *sigv4.Verifier
	routes    routes
	requests  sync.Pool // *request
	pages     sync.Pool // *[]byte, of long responses
	calls     sync.Pool // *Call
	idSeed    uint64
	idCount   atomic.Uint64
	admission *admission
	documents *routing.Budget // XML bodies and forms
	decoded   *routing.Budget // their decoded forms
	answers   *routing.Budget // XML responses that are being sent
	failures  iam.Failures
	ignored   struct{ headers, params, elements ignoredNames }

	pageMemory *semaphore.Weighted // see reservePage
}

// New returns the S3 handler. It serves every path and method: do not put it behind a mux that cleans paths.
func New(cfg Config, b Backend) (http.Handler, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if b == nil {
		return nil, errs.New(errs.InvalidArgument, "s3api config", "backend", "is required")
	}
	cfg.setDefaults()
	h := &handler{cfg: cfg, backend: b, verifier: sigv4.NewVerifier(), idSeed: mathrand.Uint64()}
	h.routes = newRoutes(append(operations(), controlOperations()...))
	h.admission, h.pageMemory = newAdmission(cfg.RequestsMax, cfg.InProgressMax), semaphore.NewWeighted(cfg.PageBytesMax)
	h.documents, h.answers = routing.NewMemoryBudget(cfg.XMLBytesMax), routing.NewMemoryBudget(cfg.XMLBytesMax)
	h.decoded = routing.NewMemoryBudget(cfg.DecodedBytesMax)
	h.requests.New = func() any { return new(request) }
	h.calls.New = func() any { return new(Call) }
	return h, nil
}

// requestID returns an ID that is unique in this process and unlikely to repeat in another.
func (h *handler) requestID() string {
	const digits = "0123456789ABCDEF"
	// Weyl sequence and a mix: consecutive IDs look unrelated.
	x := h.idSeed + h.idCount.Add(1)*0x9e3779b97f4a7c15
	x ^= x >> 31
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 29
	var raw [8]byte
	var out [16]byte
	binary.BigEndian.PutUint64(raw[:], x)
	for i, c := range raw {
		out[2*i], out[2*i+1] = digits[c>>4], digits[c&15]
	}
	return string(out[:])
}
