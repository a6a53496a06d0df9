//go:build e2e

package e2e

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
)

// everything is a store with one of each thing that there can be, and what all of it looked like. Nothing in it changes
// by itself: rules match nothing, locks and restores end in years.
type everything struct {
	t    *testing.T
	p    *process // through which it is looked at
	open string   // id of an upload in progress
	user endpoint // with the keys of a user; the zero value if the store has none
	want map[string]string

	content       func(seed uint64, n int64) []byte // the bytes of objects
	encryptedSize int64                             // of the larger object with SSE-KMS
	frozen        bool                              // it is looked at on any later date
	small         bool                              // it has no large objects or uploads, because its archive cannot be compressed

	plain int // versions that are not encrypted, as look found them
}

const (
	plainBucket  = "plain"
	lockedBucket = "locked"

	// Only frozen stores have these.
	settingsBucket    = "settings"
	customerKeyObject = "sse-c"
)

// fillStore puts it into an empty store, whose restores must take no time.
func fillStore(t *testing.T, p *process) *everything {
	t.Helper()
	e := &everything{t: t, p: p, content: noiseBytes, encryptedSize: 200_000}
	e.fill()
	e.want = e.look()
	return e
}

func (e *everything) fill() {
	t, p := e.t, e.p
	t.Helper()
	if code, _, why := p.cairn("events", "target", "add", "kept", "log"); code != 0 {
		t.Fatalf("a target of events: %s", why)
	}
	e.buckets()
	e.objects()
	e.versions()
	e.locks()
	if !e.small {
		e.uploads()
	}
	e.configure()
	e.put(plainBucket, "told", 10, nil)
	if p.status().Format.Store >= 2 {
		e.secrets()
	}
	e.settled()
}

func (e *everything) must(err error) { e.t.Helper(); testkit.Must(e.t, err) }

func objectSeed(key string, size int64) uint64 { return uint64(len(key))<<32 + uint64(size) }

func (e *everything) put(bucket, key string, size int64, change func(*s3.PutObjectInput)) {
	e.t.Helper()
	in := &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: bytes.NewReader(e.content(objectSeed(key, size), size))}
	if change != nil {
		change(in)
	}
	if bucket == lockedBucket {
		in.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32 // a lock wants one
	}
	_, err := e.p.client().PutObject(e.t.Context(), in)
	e.must(err)
}

func (e *everything) buckets() {
	e.t.Helper()
	for _, b := range []string{plainBucket, "versions", "suspended", lockedBucket, "empty"} {
		_, err := e.p.client().CreateBucket(e.t.Context(), &s3.CreateBucketInput{Bucket: &b, ObjectLockEnabledForBucket: aws.Bool(b == lockedBucket)})
		e.must(err)
	}
}

// objects are of every size that is stored in its own way, of strange names, of every class and checksum, and with
// every header.
func (e *everything) objects() {
	e.t.Helper()
	for _, key := range []string{"a", "a/", "a/b", "//x", "..", "sp ace+%2F&<>\"'", "é中😀", strings.Repeat("k", 1024), "\x01control"} {
		e.put(plainBucket, key, 100, nil)
	}
	sizes, lines := []int64{0, 1, 1024, 1025, 8191, 131071, 131072}, 300
	if !e.small {
		sizes, lines = append(sizes, 1<<20, 3_000_001), 8000
	}
	for _, size := range sizes {
		e.put(plainBucket, fmt.Sprintf("size/%d", size), size, nil)
	}
	text := []byte(strings.Repeat("a line of a log that compresses well\n", lines))
	for _, class := range []types.StorageClass{types.StorageClassStandard, types.StorageClassReducedRedundancy, types.StorageClassStandardIa, types.StorageClassOnezoneIa,
		types.StorageClassIntelligentTiering, types.StorageClassGlacierIr, types.StorageClassGlacier, types.StorageClassDeepArchive} {
		for _, size := range []int{500, len(text)} {
			key := fmt.Sprintf("class/%s/%d", class, size)
			_, err := e.p.client().PutObject(e.t.Context(), &s3.PutObjectInput{Bucket: aws.String(plainBucket), Key: &key, Body: bytes.NewReader(text[:size]), StorageClass: class})
			e.must(err)
			if class == types.StorageClassGlacier {
				_, err := e.p.client().RestoreObject(e.t.Context(), &s3.RestoreObjectInput{
					Bucket: aws.String(plainBucket),
					Key:    &key,
					RestoreRequest: &types.RestoreRequest{
						Days: aws.Int32(36500), GlacierJobParameters: &types.GlacierJobParameters{Tier: types.TierStandard},
					},
				})
				e.must(err)
			}
		}
	}
	for _, a := range types.ChecksumAlgorithmCrc32.Values() {
		key := "sum/" + string(a)
		_, err := e.p.client().PutObject(e.t.Context(), &s3.PutObjectInput{Bucket: aws.String(plainBucket), Key: &key, Body: bytes.NewReader(text[:5000]), ChecksumAlgorithm: a})
		if err != nil && !strings.Contains(err.Error(), "unsupported") && !strings.Contains(err.Error(), "unknown checksum") { // by this client
			e.t.Fatal(err)
		}
	}
	e.put(plainBucket, "headers", 100, func(in *s3.PutObjectInput) {
		in.ContentType, in.CacheControl, in.ContentDisposition = aws.String("text/x"), aws.String("max-age=5"), aws.String("attachment")
		in.ContentEncoding, in.ContentLanguage, in.WebsiteRedirectLocation = aws.String("gzip"), aws.String("de"), aws.String("/elsewhere")
		in.Expires = aws.Time(time.Date(2036, 1, 1, 0, 0, 0, 0, time.UTC))
		in.Metadata, in.Tagging = map[string]string{"one": "1", "two": "x  y"}, aws.String("k=v&l=")
	})
	_, err := e.p.client().CopyObject(e.t.Context(), &s3.CopyObjectInput{Bucket: aws.String(plainBucket), Key: aws.String("copy"), CopySource: aws.String(plainBucket + "/headers")})
	e.must(err)
}

// versions are in a bucket with versioning, and in one where it was suspended again; both had objects before.
func (e *everything) versions() {
	e.t.Helper()
	for _, b := range []string{"versions", "suspended"} {
		remove := func(key string) {
			_, err := e.p.client().DeleteObject(e.t.Context(), &s3.DeleteObjectInput{Bucket: &b, Key: &key})
			e.must(err)
		}
		version := func(s types.BucketVersioningStatus) {
			_, err := e.p.client().PutBucketVersioning(e.t.Context(), &s3.PutBucketVersioningInput{Bucket: &b, VersioningConfiguration: &types.VersioningConfiguration{Status: s}})
			e.must(err)
		}
		e.put(b, "before", 100, nil)
		version(types.BucketVersioningStatusEnabled)
		for i := range int64(5) {
			e.put(b, "many", 2000+i, nil)
		}
		e.put(b, "gone", 100, nil)
		remove("gone")
		remove("before")
		if b == "suspended" {
			version(types.BucketVersioningStatusSuspended)
			e.put(b, "many", 9, nil)
			e.put(b, "null", 9, nil)
			remove("null")
		}
	}
}

func (e *everything) locks() {
	e.t.Helper()
	until := aws.Time(time.Date(2126, 1, 1, 0, 0, 0, 0, time.UTC))
	e.put(lockedBucket, "governed", 100, func(in *s3.PutObjectInput) {
		in.ObjectLockMode, in.ObjectLockRetainUntilDate = types.ObjectLockModeGovernance, until
	})
	e.put(lockedBucket, "complied", 100, func(in *s3.PutObjectInput) {
		in.ObjectLockMode, in.ObjectLockRetainUntilDate = types.ObjectLockModeCompliance, until
	})
	e.put(lockedBucket, "held", 100, func(in *s3.PutObjectInput) { in.ObjectLockLegalHoldStatus = types.ObjectLockLegalHoldStatusOn })
	_, err := e.p.client().PutObjectLockConfiguration(e.t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: aws.String(lockedBucket), ObjectLockConfiguration: &types.ObjectLockConfiguration{
		ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: aws.Int32(3)}},
	}})
	e.must(err)
	e.put(lockedBucket, "by default", 100, nil)
}

func partSizes() []int64 { return []int64{5 << 20, 5 << 20, 77} }

// uploadedBytes returns what an upload contains once it is complete.
func uploadedBytes(content func(seed uint64, n int64) []byte) (all []byte) {
	for i, size := range partSizes() {
		all = append(all, content(uint64(i), size)...)
	}
	return all
}

// uploads: one that is complete, and one in progress.
func (e *everything) uploads() {
	e.t.Helper()
	for _, key := range []string{"multi", "open"} {
		up, err := e.p.client().CreateMultipartUpload(e.t.Context(), &s3.CreateMultipartUploadInput{Bucket: aws.String(plainBucket), Key: &key, Metadata: map[string]string{"m": "p"}})
		e.must(err)
		for i, size := range partSizes() {
			_, err := e.p.client().UploadPart(e.t.Context(), &s3.UploadPartInput{Bucket: aws.String(plainBucket), Key: &key, UploadId: up.UploadId,
				PartNumber: aws.Int32(int32(i + 1)), Body: bytes.NewReader(e.content(uint64(i), size))})
			e.must(err)
		}
		e.open = *up.UploadId
		if key == "multi" {
			e.complete(key, e.open)
		}
	}
}

// complete ends an upload with the parts that are there.
func (e *everything) complete(key, id string) {
	e.t.Helper()
	list, err := e.p.client().ListParts(e.t.Context(), &s3.ListPartsInput{Bucket: aws.String(plainBucket), Key: &key, UploadId: &id})
	e.must(err)
	var parts []types.CompletedPart
	for _, p := range list.Parts {
		parts = append(parts, types.CompletedPart{PartNumber: p.PartNumber, ETag: p.ETag, ChecksumCRC32: p.ChecksumCRC32})
	}
	_, err = e.p.client().CompleteMultipartUpload(e.t.Context(), &s3.CompleteMultipartUploadInput{Bucket: aws.String(plainBucket), Key: &key, UploadId: &id, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}})
	e.must(err)
}

// configure gives buckets every configuration that there is.
func (e *everything) configure() {
	e.t.Helper()
	c, ctx := e.p.client(), e.t.Context()
	_, err := c.PutBucketTagging(ctx, &s3.PutBucketTaggingInput{Bucket: aws.String(plainBucket), Tagging: &types.Tagging{TagSet: []types.Tag{{Key: aws.String("team"), Value: aws.String("x")}}}})
	e.must(err)
	_, err = c.PutPublicAccessBlock(ctx, &s3.PutPublicAccessBlockInput{Bucket: aws.String(plainBucket), PublicAccessBlockConfiguration: &types.PublicAccessBlockConfiguration{BlockPublicAcls: aws.Bool(true)}})
	e.must(err)
	_, err = c.DeleteBucketOwnershipControls(ctx, &s3.DeleteBucketOwnershipControlsInput{Bucket: aws.String("empty")})
	e.must(err)
	_, err = c.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: aws.String("versions"), LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{{
		ID: aws.String("r"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: aws.String("nothing/")}, Expiration: &types.LifecycleExpiration{Days: aws.Int32(3650)},
		NoncurrentVersionExpiration:    &types.NoncurrentVersionExpiration{NoncurrentDays: aws.Int32(3000), NewerNoncurrentVersions: aws.Int32(4)},
		Transitions:                    []types.Transition{{Days: aws.Int32(90), StorageClass: types.TransitionStorageClassGlacier}},
		AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(3000)},
	}}}})
	e.must(err)
	_, err = c.PutBucketNotificationConfiguration(ctx, &s3.PutBucketNotificationConfigurationInput{Bucket: aws.String(plainBucket), NotificationConfiguration: &types.NotificationConfiguration{
		QueueConfigurations: []types.QueueConfiguration{{Id: aws.String("q"), QueueArn: aws.String("arn:aws:sqs:us-east-1:000000000000:kept"), Events: []types.Event{"s3:ObjectCreated:*"},
			Filter: &types.NotificationConfigurationFilter{Key: &types.S3KeyFilter{FilterRules: []types.FilterRule{{Name: types.FilterRuleNamePrefix, Value: aws.String("to")}}}}}},
	}})
	e.must(err)
	_, err = c.PutBucketIntelligentTieringConfiguration(ctx, &s3.PutBucketIntelligentTieringConfigurationInput{Bucket: aws.String(plainBucket), Id: aws.String("t"), IntelligentTieringConfiguration: &types.IntelligentTieringConfiguration{
		Id: aws.String("t"), Status: types.IntelligentTieringStatusEnabled, Filter: &types.IntelligentTieringFilter{Prefix: aws.String("nothing/")},
		Tierings: []types.Tiering{{Days: aws.Int32(180), AccessTier: types.IntelligentTieringAccessTierDeepArchiveAccess}},
	}})
	e.must(err)
}

// secrets are a user, a master key, and objects that are encrypted with that key and with one of the client's. Format 1
// has none of these.
func (e *everything) secrets() {
	e.t.Helper()
	if code, _, why := e.p.admins("keys", "create", "--alias", "photos"); code != 0 {
		e.t.Fatal(why)
	}
	for _, size := range []int64{10, e.encryptedSize} {
		e.put(plainBucket, fmt.Sprint("kms/", size), size, func(in *s3.PutObjectInput) {
			in.ServerSideEncryption, in.SSEKMSKeyId = types.ServerSideEncryptionAwsKms, aws.String("alias/photos")
		})
	}
	code, out, why := e.p.admins("user", "add", "reader", "--bucket", plainBucket, "--read-only", "--json")
	if code != 0 {
		e.t.Fatal(why)
	}
	var made struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	e.must(json.Unmarshal([]byte(out), &made))
	if made.Access == "" || made.Secret == "" {
		e.t.Fatalf("no keys in %s", out)
	}
	e.user = endpoint{access: made.Access, secret: made.Secret}
}

// lookUser reads as the user, who may not write.
func (e *everything) lookUser(out map[string]string) {
	e.t.Helper()
	if e.user.access == "" {
		return
	}
	u := e.user
	u.host = e.p.host
	got, err := u.client().GetObject(e.t.Context(), &s3.GetObjectInput{Bucket: aws.String(plainBucket), Key: aws.String("a/b")})
	if err != nil {
		out["user reads"] = said(nil, err)
	} else {
		hash, n, err := sum(got.Body)
		got.Body.Close()
		out["user reads"] = fmt.Sprintf("%d bytes %s %v", n, hash, err)
	}
	_, err = u.client().PutObject(e.t.Context(), &s3.PutObjectInput{Bucket: aws.String(plainBucket), Key: aws.String("a/b"), Body: strings.NewReader("x")})
	out["user writes"] = said(nil, err)
}

// settled waits until restores are done.
func (e *everything) settled() {
	e.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		why := ""
		for what, is := range e.look() {
			if strings.Contains(is, `ongoing-request=\"true`) {
				why = what
			}
		}
		if why == "" {
			return
		}
		if time.Now().After(end) {
			e.t.Fatalf("%s is still being restored", why)
		}
	}
}

// said is an answer in one line, or its error's code. Answers without content say nothing.
func said(out any, err error) string {
	if err != nil {
		if code := code(err); code != "" {
			return code
		}
		return err.Error()
	}
	text, err := json.Marshal(out)
	if err != nil {
		return err.Error()
	}
	return strings.ReplaceAll(emptyFields.ReplaceAllString(string(text), ""), ",}", "}")
}

// emptyFields matches the fields that a response did not contain. Frozen stores outlive the SDK's list of them.
var emptyFields = regexp.MustCompile(`"[A-Z]\w*":(null|""),?|"ResultMetadata":\{\},?`)

// look is all that the store says of itself: what it is about, and the answer.
func (e *everything) look() map[string]string {
	e.t.Helper()
	c, ctx, out := e.p.client(), e.t.Context(), map[string]string{}
	e.plain = 0
	list, err := c.ListBuckets(ctx, &s3.ListBucketsInput{})
	e.must(err)
	for _, row := range list.Buckets {
		b := row.Name
		if strings.HasPrefix(*b, "e2e-") {
			continue // where the test writes meanwhile
		}
		note := func(what string, answer any, err error) { out[*b+" "+what] = said(answer, err) }
		note("made", row.CreationDate, nil)
		versioning, err := c.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: b})
		note("versioning", versioning, err)
		lock, err := c.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: b})
		note("lock", lock, err)
		tags, err := c.GetBucketTagging(ctx, &s3.GetBucketTaggingInput{Bucket: b})
		note("tags", tags, err)
		lifecycle, err := c.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: b})
		note("lifecycle", lifecycle, err)
		told, err := c.GetBucketNotificationConfiguration(ctx, &s3.GetBucketNotificationConfigurationInput{Bucket: b})
		note("notification", told, err)
		block, err := c.GetPublicAccessBlock(ctx, &s3.GetPublicAccessBlockInput{Bucket: b})
		note("public access", block, err)
		owner, err := c.GetBucketOwnershipControls(ctx, &s3.GetBucketOwnershipControlsInput{Bucket: b})
		note("ownership", owner, err)
		tiering, err := c.ListBucketIntelligentTieringConfigurations(ctx, &s3.ListBucketIntelligentTieringConfigurationsInput{Bucket: b})
		note("tiering", tiering, err)
		if *b == settingsBucket {
			e.lookSettings(note)
		}
		e.lookVersions(*b, out)
		e.lookUploads(*b, out)
	}
	e.lookUser(out)
	if e.frozen { // delivered events expire within a year
		return out
	}
	code, events, why := e.p.cairn("events", "tail", plainBucket, "--no-follow")
	if code != 0 {
		e.t.Fatalf("the events: %s", why)
	}
	for i, line := range strings.Split(strings.TrimSpace(events), "\n") {
		var told struct{ Event json.RawMessage }
		e.must(json.Unmarshal([]byte(line), &told))
		out[fmt.Sprint("event ", i)] = string(told.Event)
	}
	return out
}

// lookSettings reads what bucketWithSettings has stored.
func (e *everything) lookSettings(note func(what string, answer any, err error)) {
	c, ctx, b := e.p.client(), e.t.Context(), aws.String(settingsBucket)
	encryption, err := c.GetBucketEncryption(ctx, &s3.GetBucketEncryptionInput{Bucket: b})
	note("encryption", encryption, err)
	policy, err := c.GetBucketPolicy(ctx, &s3.GetBucketPolicyInput{Bucket: b})
	note("policy", policy, err)
	cors, err := c.GetBucketCors(ctx, &s3.GetBucketCorsInput{Bucket: b})
	note("cors", cors, err)
	website, err := c.GetBucketWebsite(ctx, &s3.GetBucketWebsiteInput{Bucket: b})
	note("website", website, err)
	in := &s3.GetObjectInput{Bucket: b, Key: aws.String(customerKeyObject)}
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = customerKey()
	got, err := c.GetObject(ctx, in)
	hash := ""
	if err == nil {
		hash, _, err = sum(got.Body)
		got.Body.Close()
	}
	note("with the client's key", hash, err)
}

// customerKey returns the three headers of SSE-C.
func customerKey() (algorithm, key, keyMD5 *string) {
	secret := bytes.Repeat([]byte{'k'}, 32)
	digest := md5.Sum(secret)
	return aws.String(
			"AES256",
		), aws.String(
			base64.StdEncoding.EncodeToString(secret),
		), aws.String(
			base64.StdEncoding.EncodeToString(digest[:]),
		)
}

// lookVersions reads every version whole.
func (e *everything) lookVersions(b string, out map[string]string) {
	e.t.Helper()
	c, ctx := e.p.client(), e.t.Context()
	pages := s3.NewListObjectVersionsPaginator(c, &s3.ListObjectVersionsInput{Bucket: &b, EncodingType: types.EncodingTypeUrl, MaxKeys: aws.Int32(20)})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		e.must(err)
		for _, m := range page.DeleteMarkers {
			out[fmt.Sprintf("%s marker %s %s", b, *m.Key, *m.VersionId)] = said(m, nil)
		}
		for _, v := range page.Versions {
			key, err := url.QueryUnescape(*v.Key)
			e.must(err)
			head, err := c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b, Key: &key, VersionId: v.VersionId, ChecksumMode: types.ChecksumModeEnabled})
			if err == nil { // which may change under it
				if head.ServerSideEncryption == "" {
					e.plain++
				}
				head.ServerSideEncryption = ""
			}
			text := said(v, nil) + "\n" + said(head, err)
			tags, err := c.GetObjectTagging(ctx, &s3.GetObjectTaggingInput{Bucket: &b, Key: &key, VersionId: v.VersionId})
			text += "\n" + said(tags, err)
			got, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: &b, Key: &key, VersionId: v.VersionId})
			if err != nil {
				text += "\n" + said(nil, err)
			} else {
				hash, n, err := sum(got.Body)
				got.Body.Close()
				text += fmt.Sprintf("\n%d bytes %s %v", n, hash, err)
			}
			out[fmt.Sprintf("%s version %s %s", b, *v.Key, *v.VersionId)] = text
		}
	}
}

func (e *everything) lookUploads(b string, out map[string]string) {
	e.t.Helper()
	list, err := e.p.client().ListMultipartUploads(e.t.Context(), &s3.ListMultipartUploadsInput{Bucket: &b})
	e.must(err)
	for _, u := range list.Uploads {
		parts, err := e.p.client().ListParts(e.t.Context(), &s3.ListPartsInput{Bucket: &b, Key: u.Key, UploadId: u.UploadId})
		out[fmt.Sprintf("%s upload %s %s", b, *u.Key, *u.UploadId)] = said(u, nil) + "\n" + said(parts, err)
	}
}

// wholeSeconds cuts the fractions off the times in a response. Releases up to ecb5e3c list times with milliseconds, S3
// and later releases without.
func wholeSeconds(response string) string { return fractions.ReplaceAllString(response, "${1}Z") }

var fractions = regexp.MustCompile(`(T\d\d:\d\d:\d\d)\.\d+Z`)

// same looks at the store through p and compares all of it with what it was, but for things whose names contain one of
// these.
func (e *everything) same(p *process, when string, but ...string) {
	e.t.Helper()
	e.p = p
	got, bad := e.look(), 0
	keys := map[string]bool{}
	for _, m := range []map[string]string{e.want, got} {
		for k := range m {
			keys[k] = true
		}
	}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		if wholeSeconds(e.want[k]) == wholeSeconds(got[k]) || slices.ContainsFunc(but, func(s string) bool { return strings.Contains(k, s) }) {
			continue
		}
		if bad++; bad <= 10 {
			e.t.Errorf("%s, %s is\n%.1500s\nand was\n%.1500s", when, k, got[k], e.want[k])
		}
	}
	e.t.Logf("%s: %d things compared, %d differ", when, len(keys), bad)
}
