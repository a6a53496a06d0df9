// Package objects implements the meaning of S3's operations on buckets and objects. It turns each
// into chunks in the data plane and one command or read in the metadata plane. It does not know
// HTTP: package s3api decodes and encodes.
//
// All errors are from package errs. Every method can be called concurrently, and ends when its ctx
// does.
//
// # What gateways remember
//
// A gateway remembers buckets with their compiled policies. Before it uses them, it compares a
// number: the newest configuration that the leader of the system group knows it to follow. No
// change is acknowledged before every gateway with a lease follows it. Without a lease, owners can
// continue in buckets that had no policy, and all other requests wait.
//
// ACLs cost nothing where they are disabled, which is the default: the bucket's owner then owns
// every object, whatever its row says. Only in a bucket with another ownership setting, the row of
// an object is read before a request is authorized. The system group checks ownership and ACL of a
// bucket together, so that no ACL can take effect later without notice.
package objects

import (
	"io"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/rules/limit"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/pins"
	"cairn/storage/codec/checksum"
)

// Account is the caller. authorize decides what it is allowed to do.
type Account struct {
	ID          string // canonical user id
	DisplayName string
	Identity    *policy.Identity // caller within the account; nil: the account itself, or an anonymous client if ID is ""
	Request     Request          // its request; the zero value if there is none
	// ConfiguredKey is the key of the server's configuration that a caller without an Identity has proved.
	ConfiguredKey *policy.ConfiguredKey

	internal  bool             // see Internal
	mirrored  storage.BucketID // see Mirroring
	noQuota   bool             // see WithoutQuota
	overdraft bool             // see QuotaWrite.Overdraft
}

// Request contains what authorization uses, and what events report about the request that caused them, in addition to
// its sender.
type Request struct {
	Action       string      // AWS's name of the requested action: s3:GetObject
	Also         []string    // additional requested actions, for example by headers
	GrantsTo     []string    // other accounts to which the ACL of a new object gives access. The bucket's owner can always get it
	PerKey       bool        // the request names several keys, and each is authorized separately
	Retry        bool        // the client repeats a request that may have succeeded; only set for replication rules
	SourceAction string      // action that a copy requests at its source
	Owner        string      // canonical user id that the bucket's owner must have, or ""
	SourceOwner  string      // the same for a copy's source
	VersionID    string      // of the requested version, or ""
	UploadID     string      // of the requested upload, or ""
	Keys         policy.Keys // condition keys, without those of the existing object; only valid while the request is served
	// ContinuesUpload means that the request adds a part to the upload UploadID, or completes it: see uploadKeys.
	ContinuesUpload bool
	// OnlyLocates means that the response shows only that the bucket exists, and its region: see mayLocate.
	OnlyLocates bool
	// ReadersSeeMissing means that the permission to read a key is enough to learn that it does not exist, as at MinIO.
	ReadersSeeMissing bool
	ID                string      // x-amz-request-id
	HostID            string      // x-amz-id-2
	SourceIP          string      // of the sender
	AccessKey         string      // with which it was signed, or ""
	JudgedAs          storage.Key // key that policies use instead of the object's, if it differs: see PutLog
	Seen              *Seen       // receives information about the bucket; nil: not needed
	SourceSeen        *Seen       // the same for a copy's source
	Throttle          Throttle    // nil: no rate limit applies

	copySource bool                    // see atSource
	allBelow   *metapb.LifecycleFilter // the request stands for all versions that this selects, and its key is the prefix
	undenied   []string                // actions that no statement may deny, although they need no Allow
}

// Seen contains what authorize has read about the bucket of a request.
type Seen struct {
	Owner   string // account id
	Logging string // see Bucket.Logging

	AllowedBucket, AllowedOwner string // the first existing bucket in which the request was allowed to do something
}

// allow records that the request was allowed to do something in a bucket. s may be nil.
func (s *Seen) allow(b *Bucket) {
	if s != nil && s.AllowedBucket == "" && b.ID != 0 {
		s.AllowedBucket, s.AllowedOwner = b.Name, b.Owner
	}
}

// Throttle applies rate limits to one request. Busy: a limit rejects the request.
type Throttle interface {
	// AdmitBucket is called each time that the request was authorized in its bucket, or at the source of its copy.
	AdmitBucket(b *Bucket, copySource bool) error
	// AwaitBytes waits until the request may copy n bytes.
	AwaitBytes(n int64) error
}

// Bucket is a bucket as clients see it.
type Bucket struct {
	Name    string
	ID      storage.BucketID
	Owner   string // account id
	Created time.Time
	Region  string

	Versioning metapb.Versioning
	Lock       LockConfig
	Tags       []*metapb.KV // read-only

	PublicAccessBlock *PublicAccessBlock // nil: not set
	AccountBlock      *PublicAccessBlock // of the owner's account; nil: not set. Only where requests are authorized
	OwnershipControls bool               // the bucket has ownership controls, with the value of Ownership
	Ownership         string             // of its objects: BucketOwnerPreferred or ObjectWriter; "" is BucketOwnerEnforced
	ACL               *metapb.ACL        // read-only; nil: only the owner has access. Not in lists of buckets

	Lifecycle  *metapb.LifecycleConfig // read-only; nil: not set. Only from HeadBucket
	Tiering    []*metapb.TieringConfig // read-only, ordered by ID; only from HeadBucket
	Generation uint64                  // counts the configuration changes of the bucket, including its rules

	Policy *policy.Policy // nil: not set. Only where requests are authorized

	Limits        *limit.Set // read-only; nil: none
	AccountLimits *limit.Set // the same of the owner's account. Only where requests are authorized

	HistoryDays uint32 // for how long removed versions are kept

	TagsCount bool // the tags are used for authorization: conditions of policies can refer to them

	DefaultClass string // storage class of objects that are created without one; "" is STANDARD

	Encryption *metapb.BucketEncryption // read-only; nil: objects are encrypted only if their requests specify it
	Logging    string                   // destination of the bucket's access logs, as PutBucketSetting stores it; "": none

	encryptsAll bool // it has EncryptAllSetting
	hasRules    bool // it has lifecycle rules, even if brief has removed them

	Settings map[string][]byte // read-only: what PutBucketSetting stores, by name. Only from HeadBucket

	Notification *metapb.NotificationConfig // read-only; nil: not set. Only from HeadBucket
	Replication  *metapb.ReplicationConfig  // read-only; nil: not set. Only from HeadBucket
	Home         *metapb.BucketHome         // read-only; nil: all sites accept writes

	Import     *metapb.BucketImport // read-only; nil: the bucket is not being imported
	ForeignIDs bool                 // see ForeignIDsSetting
}

// PublicAccessBlock is S3's configuration of that name.
type PublicAccessBlock = policy.PublicAccessBlock

// Forbids returns the combination of the bucket's public access block and that of its owner's account.
func (b *Bucket) Forbids() PublicAccessBlock { return b.PublicAccessBlock.With(b.AccountBlock) }

// BucketOptions contains the options of CreateBucket.
type BucketOptions struct {
	Origin     string // the value of MirrorSetting; not together with Encrypted
	Region     string
	ObjectLock bool      // also enables versioning
	Ownership  string    // of its objects; "" is BucketOwnerEnforced
	ACL        *ACLInput // nil: only the owner has access
	Encrypted  bool      // new objects are encrypted with SSE-S3
	Tags       []*metapb.KV
}

// LockConfig is a bucket's object lock, with the retention of new objects whose requests specify none.
type LockConfig struct {
	Enabled bool   // cannot be disabled again
	Mode    string // GOVERNANCE, COMPLIANCE, or "" for no default
	Days    uint32 // of the default; one of Days and Years is set with Mode
	Years   uint32
}

// Retention is the retention of one version.
type Retention struct {
	Mode  string    // GOVERNANCE, COMPLIANCE, or "" for none
	Until time.Time // UTC
}

// VersionRef names a version of a key.
type VersionRef struct {
	Bucket    string
	Key       storage.Key
	VersionID string // "" is the current version
}

// DeleteMarkerError is the error of GetObject, HeadObject and all other operations that need an object, if the version
// is a delete marker. It wraps an error of kind IsDeleteMarker.
type DeleteMarkerError struct {
	VersionID string // of the marker
	Modified  time.Time
	Err       error
}

func (e *DeleteMarkerError) Error() string { return e.Err.Error() }
func (e *DeleteMarkerError) Unwrap() error { return e.Err }

// ArchivedError is the error of operations that need the data of an archived version that cannot be read now, and of
// the restore of a version that is not archived. It wraps an error of kind InvalidObjectState.
type ArchivedError struct {
	Class storage.StorageClass // of the version
	Tier  metapb.Tiering_Tier  // of INTELLIGENT_TIERING; FREQUENT: the version is not in an archive tier
	Err   error
}

func (e *ArchivedError) Error() string { return e.Err.Error() }
func (e *ArchivedError) Unwrap() error { return e.Err }

// PartError is the error of a read of a part that the version does not have. It wraps an error of kind InvalidRange.
type PartError struct {
	Parts int // number of parts of the version; 1 if it is not multipart
	Err   error
}

func (e *PartError) Error() string { return e.Err.Error() }
func (e *PartError) Unwrap() error { return e.Err }

// DaysError is the error of a restore whose number of days is not valid for the version. It wraps an error of kind
// InvalidArgument.
type DaysError struct{ Err *errs.Error }

func (e *DaysError) Error() string { return e.Err.Error() }
func (e *DaysError) Unwrap() error { return e.Err }

// RestoreRequest is a request to make an archived version readable.
type RestoreRequest struct {
	Days int    // from the request to the next midnight UTC; at least 1, or 0 for INTELLIGENT_TIERING (no expiry)
	Tier string // Expedited, Standard or Bulk
}

// RestoreResult is the result of a RestoreRequest.
type RestoreResult struct {
	AlreadyRestored bool // the version was already readable: only its expiry has changed
	VersionID       string
}

// Conditions contains the If-* headers of a request. ETags have no quotes; "*" matches any.
type Conditions struct {
	IfMatch           []string
	IfNoneMatch       []string
	IfModifiedSince   time.Time // only for reads and copy sources; zero: absent
	IfUnmodifiedSince time.Time
	IfMatchModified   time.Time // only for DeleteObject: x-amz-if-match-last-modified-time
	IfMatchSize       *int64    // only for DeleteObject: x-amz-if-match-size
}

// Range is the requested range of bytes, as in the Range header, before it is resolved against a size.
type Range struct {
	First, Last int64 // inclusive; Last -1 is the end; with Suffix, Last bytes from the end
	Suffix      bool

	// If-Range: if the object has another ETag, or was modified at another second, the request is for the entire object.
	// "" and zero: the range always applies.
	ETag     string
	Modified time.Time
}

// Select sets in o which of its bytes the range requests (RFC 9110 14.1.2). o must have its Size, ETag and Modified.
// The last bytes of an empty object are the entire object. The error is a *RangeError.
func (r *Range) Select(o *Object) error {
	first, last := r.First, r.Last
	if r.Suffix {
		first, last = max(0, o.Size-r.Last), o.Size-1
	}
	if last < 0 || last >= o.Size {
		last = o.Size - 1
	}
	switch {
	case r.ETag != "" && r.ETag != o.ETag, !r.Modified.IsZero() && !r.Modified.Equal(o.Modified.Truncate(time.Second)), r.Suffix && r.Last > 0 && o.Size == 0:
		o.Length = o.Size
	case first > last:
		return &RangeError{o.Size, errs.Newf(errs.InvalidRange, "get", string(o.Key), "the range does not lie in an object of %d bytes", o.Size)}
	default:
		o.Offset, o.Length, o.Partial = first, last-first+1, true
	}
	return nil
}

// RangeError is the error of a read of bytes that the version does not have. It wraps an error of kind InvalidRange.
type RangeError struct {
	Size int64 // of the version
	Err  error
}

func (e *RangeError) Error() string { return e.Err.Error() }
func (e *RangeError) Unwrap() error { return e.Err }

// Body is the data of an object that a client sends. Read returns io.EOF only when the entire body has arrived and
// everything that the client promised about it was verified: signatures, Content-MD5, x-amz-content-sha256, checksums,
// trailers and length. After a mismatch, Read returns an error of package errs instead (BadDigest, IncompleteBody,
// ...), and nothing must be stored.
type Body interface {
	io.Reader
	// Size returns the decoded length in bytes, which is always known.
	Size() int64
	// Checksums returns the checksums to store and return for the object, at least one (CRC64NVME if the client sent
	// none). They are valid after Read has returned io.EOF.
	Checksums() []*metapb.Checksum
	// Algorithm returns the algorithm of one of the later Checksums. It is known before the first Read, so that callers do
	// not compute the same checksum. NONE promises none.
	Algorithm() metapb.ChecksumAlgorithm
}

// DeferringBody is a Body whose hashes the store may compute instead. The store hashes many bodies or signed chunks in
// parallel, which costs a fraction: see checksum.Digests.
type DeferringBody interface {
	Body
	// Defer returns what Read does not verify itself from now on. hasDigest means that the caller computes the MD5 in any
	// case. Later calls return the same result.
	Defer(hasDigest bool) Deferred
}

// Deferred is the work that a body has left to the store. The zero value means none.
type Deferred struct {
	// Tee, if not nil, must receive everything that Read returns, in order, before the end of the body is read.
	Tee func([]byte)
	// Verify, if not nil, must accept the digest of everything that Read has returned before any metadata refers to the data.
	Verify func(*checksum.Digest) error
	// SHA256 means that Verify needs a digest with the SHA-256.
	SHA256 bool
}

// LateBody is a Body whose size is known only near its end, such as the file of a form (POST Object). Size returns an
// upper limit.
type LateBody interface {
	Body
	// MinSize returns how many bytes will certainly arrive; 0 if Size is exact.
	MinSize() int64
	// Rest returns how many bytes remain after the first MinSize bytes, which must have been read. io.EOF follows after
	// exactly that many.
	Rest() (int64, error)
}

// PutInput is the input of PutObject.
type PutInput struct {
	Bucket     string
	Key        storage.Key
	Body       Body
	Attributes *metapb.Attributes
	Conditions Conditions
	Form       bool // uploaded by an HTML form (POST Object)
	// DefaultClass means that the request specified no storage class. Then the object gets the bucket's.
	DefaultClass bool
	ACL          *ACLInput        // nil: only the owner has access
	Encryption   *EncryptionInput // nil: the bucket's default
}

// PutOutput is the result of PutObject, CopyObject and CompleteMultipartUpload.
type PutOutput struct {
	ETag      string // without quotes
	VersionID string // "" on a bucket that never was versioned
	// SourceVersionID is the version that a copy was made from; "" if its bucket never was versioned.
	SourceVersionID string
	Checksums       []*metapb.Checksum
	Modified        time.Time
	Size            int64
	// Attributes are the object's, read-only; nil if they are unknown: for a part, and for a repeated Complete.
	Attributes *metapb.Attributes
	Encryption *metapb.Encryption // read-only; nil: the object is not encrypted, or this is unknown, as for Attributes
	// Lifecycle contains the bucket's rules, read-only; nil: there are none, or they are unknown. For a part, they are
	// unknown.
	Lifecycle *metapb.LifecycleConfig
}

// GetInput is the input of GetObject and HeadObject.
type GetInput struct {
	Bucket     string
	Key        storage.Key
	VersionID  string // "" is the current version
	Range      *Range
	PartNumber int // the position of a part; 0 is none; excludes Range
	Conditions Conditions
	Customer   *CustomerKey // key that the object was encrypted with; nil: none

	forCopy bool // the object gets its known digests
}

// Object is a version's metadata and, from GetObject, access to its data.
type Object struct {
	Key          storage.Key
	Size         int64 // of the whole object
	ETag         string
	VersionID    string // "" on a bucket that never was versioned
	DeleteMarker bool
	Modified     time.Time
	Attributes   *metapb.Attributes // read-only
	Checksums    []*metapb.Checksum // of the whole object
	Owner        string
	ACL          *metapb.ACL              // nil: only the owner has access; read-only. Not in listings
	Parts        int                      // number of parts of a multipart object, otherwise 0
	Restore      *metapb.Restore          // last requested restore, if the version is archived; read-only
	Tiering      *metapb.Tiering          // of INTELLIGENT_TIERING, may be nil; read-only. Not in listings
	Lifecycle    *metapb.LifecycleConfig  // the bucket's rules, if GetObject or HeadObject returned the current version; read-only
	Replication  metapb.ReplicationStatus // not in listings
	HoldChanged  bool                     // the legal hold was set or removed after the upload
	// PartChecksums contains the checksums of the requested part, read-only, with the algorithm of Checksums.
	PartChecksums []*metapb.Checksum
	Offset        int64 // first requested byte
	Length        int64 // number of requested bytes
	Partial       bool  // a range or part was requested: 206
	NotModified   bool  // 304: only the metadata is used

	// send writes the Length bytes from Offset on to w, verified, and can be called once. It is set only by GetObject; see
	// Send. It is nil for HeadObject and for 304.
	send  func(w io.Writer) error
	close func()
	pin   *pins.Pin    // nil if the object does not depend on a session
	known knownDigests // only of the source of a copy
}

// Lost reports whether the session in which the object was found has ended. Then Send writes no more data, and another
// GetObject finds the current state.
func (o *Object) Lost() bool { return o.pin != nil && lost(o.pin) }

// Send writes the requested bytes to w. It can be called once. If an error occurs after the first byte, the client must
// see a broken connection.
func (o *Object) Send(w io.Writer) error { return o.send(w) }

// Attach sets the functions that send the data of o and release it. close may be nil. It is for implementations of the
// operations other than Store.
func (o *Object) Attach(send func(w io.Writer) error, close func()) { o.send, o.close = send, close }

// Close releases the data. Until then, the chunks of a removed object are kept. Close must be called once for every
// Object from GetObject.
func (o *Object) Close() {
	if o.close != nil {
		o.close()
	}
}

// DeleteItem is one object to delete.
type DeleteItem struct {
	Key        storage.Key
	VersionID  string // "" is the current version
	Conditions Conditions
	Bypass     bool // bypass governance retention
}

// DeleteResult is the result of one DeleteItem.
type DeleteResult struct {
	Err             error // nil even if there was nothing to delete
	VersionID       string
	DeleteMarker    bool
	MarkerVersionID string
}

// CopyInput is the input of CopyObject.
type CopyInput struct {
	SourceBucket      string
	SourceKey         storage.Key
	SourceVersionID   string
	SourceConditions  Conditions
	Bucket            string
	Key               storage.Key
	Conditions        Conditions         // on the destination
	Attributes        *metapb.Attributes // REPLACE; nil: COPY. In both cases, tags and lock are in the fields below
	StorageClass      string             // of the copy when Attributes is nil; "" is STANDARD
	Redirect          *metapb.KV         // x-amz-website-redirect-location of the copy when Attributes is nil; the source's is never copied
	AsItIs            bool               // no change is requested: a copy onto itself can only change the encryption
	DefaultClass      bool               // as in PutInput, of the destination's bucket
	ACL               *ACLInput          // as in PutInput; the source's is never copied
	ReplaceTags       bool               // the copy gets Tags, otherwise the source's tags
	Tags              []*metapb.KV
	Retention         Retention // of the copy; none: the bucket's default
	LegalHold         bool
	LegalHoldOff      bool                     // the client has set it to OFF
	ChecksumAlgorithm metapb.ChecksumAlgorithm // requested algorithm; NONE keeps the source's
	Checksum          *metapb.Checksum         // that the client expects of the copied bytes; nil: none
	SourceCustomer    *CustomerKey             // key that the source is encrypted with; nil: none
	Encryption        *EncryptionInput         // of the copy; nil: the default of the destination's bucket, regardless of the source
}

// ListInput is the decoded input of ListObjects and ListObjectsV2.
type ListInput struct {
	Bucket    string
	Prefix    string
	Delimiter string
	After     string // only keys > After (marker, start-after or the decoded continuation token); with a delimiter, prefixes <= After are skipped
	Max       int    // 0 to 1000
}

// ListOutput is one page of a listing in UTF-8 binary order.
type ListOutput struct {
	Objects        []*Object
	CommonPrefixes []string
	Truncated      bool
	Next           string // last key or prefix of the page: After for the next page
}

// ListVersionsInput is the input of ListObjectVersions.
type ListVersionsInput struct {
	Bucket        string
	Prefix        string
	Delimiter     string
	KeyMarker     string // the listing begins after this key or, with VersionMarker, with older versions of it
	VersionMarker string // only with KeyMarker; "null" is the null version
	Max           int    // 0 to 1000
}

// ListVersionsOutput is one page of a listing of versions: keys in UTF-8 binary order, the newest version of each
// first.
type ListVersionsOutput struct {
	Versions       []Version
	CommonPrefixes []string
	Truncated      bool
	NextKey        string
	NextVersion    string // "" after a common prefix
}

// Version is a version or delete marker in a listing. Its Object always has a VersionID, "null" on buckets that never
// were versioned.
type Version struct {
	Object
	Latest bool
}

// CreateUploadInput is the input of CreateMultipartUpload.
type CreateUploadInput struct {
	Bucket     string
	Key        storage.Key
	Attributes *metapb.Attributes // with ChecksumAlgorithm and ChecksumFullObject
	// DefaultClass is as in PutInput. The upload uses the bucket's class at its start, not at its end.
	DefaultClass bool
	ACL          *ACLInput        // as in PutInput
	Encryption   *EncryptionInput // as in PutInput; all parts have the same encryption
}

// UploadPartInput is the input of UploadPart.
type UploadPartInput struct {
	Bucket   string
	Key      storage.Key
	UploadID string
	Number   int // 1 to 10,000
	Body     Body
	Customer *CustomerKey // key of the upload; nil: none
	Repeated RepeatedSettings
}

// GetPartInput is the input of GetPart.
type GetPartInput struct {
	Bucket   string
	Key      storage.Key
	UploadID string
	Number   int // 1 to 10,000
	Range    *Range
	Customer *CustomerKey // key of the upload; nil: none
}

// UploadPartCopyInput is the input of UploadPartCopy.
type UploadPartCopyInput struct {
	SourceBucket     string
	SourceKey        storage.Key
	SourceVersionID  string
	SourceConditions Conditions
	SourceRange      *Range
	Bucket           string
	Key              storage.Key
	UploadID         string
	Number           int
	SourceCustomer   *CustomerKey     // as in CopyInput
	Customer         *CustomerKey     // key of the upload; nil: none
	Checksum         *metapb.Checksum // as in CopyInput
	Repeated         RepeatedSettings
}

// Part is a part as ListParts shows it.
type Part struct {
	Number    int
	ETag      string
	Size      int64
	Modified  time.Time
	Checksums []*metapb.Checksum
}

// CompletePart names a part in CompleteMultipartUpload.
type CompletePart struct {
	Number    int
	ETag      string             // without quotes
	Checksums []*metapb.Checksum // from the client; they must match
}

// CompleteInput is the input of CompleteMultipartUpload.
type CompleteInput struct {
	Bucket     string
	Key        storage.Key
	UploadID   string
	Parts      []CompletePart
	Conditions Conditions
	Checksums  []*metapb.Checksum // of the entire object, from the client; verified
	Size       *int64             // x-amz-mp-object-size
	// ChecksumType is COMPOSITE or FULL_OBJECT if the client specifies which it expects, otherwise "".
	ChecksumType string
	Customer     *CustomerKey // key of the upload; nil: none, which is enough if the upload declared no checksum
	Repeated     RepeatedSettings
}

// Upload is an upload in progress.
type Upload struct {
	Key        storage.Key
	ID         string
	Initiated  time.Time
	Owner      string
	Attributes *metapb.Attributes
	Lifecycle  *metapb.LifecycleConfig // the bucket's rules, as in PutOutput; not in listings of uploads
}

// ListUploadsInput is the input of ListMultipartUploads.
type ListUploadsInput struct {
	Bucket         string
	Prefix         string
	Delimiter      string
	KeyMarker      string
	UploadIDMarker string // only with KeyMarker
	Max            int
}

// ListUploadsOutput is one page of uploads, ordered by key and then by start.
type ListUploadsOutput struct {
	Uploads        []Upload
	CommonPrefixes []string
	Truncated      bool
	NextKey        string
	NextUploadID   string
}

// ListPartsInput is the input of ListParts.
type ListPartsInput struct {
	Bucket   string
	Key      storage.Key
	UploadID string
	After    int // part-number-marker
	Max      int
}

// ListPartsOutput is one page of parts.
type ListPartsOutput struct {
	Upload    Upload
	Parts     []Part
	Truncated bool
	Next      int
}
