package settings_test

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/test/testkit/tier"
)

// oldStore responds with fixed documents.
type oldStore struct {
	*site.Link
	requests, failAt atomic.Int32 // the request with the number failAt gets a 503
	failing          atomic.Value // its URI: so do its repetitions
}

const buckets = `<ListAllMyBucketsResult><Buckets><Bucket><Name>photos</Name></Bucket></Buckets></ListAllMyBucketsResult>`

// old starts a store. docs contains its responses by path and query; "denied" is a 403.
func (b *bench) old(product string, docs map[string]string) *oldStore {
	o := &oldStore{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Server", product)
		fail := func(status int, code string) {
			w.WriteHeader(status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		}
		switch doc, there := docs[strings.TrimSuffix(r.RequestURI, "=")]; {
		case r.Method != http.MethodGet:
			b.Errorf("%s %s would change the old store", r.Method, r.RequestURI)
		case o.failing.Load() == r.RequestURI, o.requests.Add(1) == o.failAt.Load():
			o.failing.Store(r.RequestURI)
			fail(503, "SlowDown")
		case doc == "denied":
			fail(403, "AccessDenied")
		case there:
			fmt.Fprint(w, doc)
		case r.RequestURI == "/":
			fmt.Fprint(w, buckets)
		case strings.HasPrefix(r.URL.Path, "/photos/"):
			fail(404, "NoSuchKey")
		default:
			fail(404, "NoSuchConfiguration")
		}
	}))
	b.Cleanup(server.Close)
	o.Link = b.link(server.URL, oldRoot).WithPatience(100 * time.Millisecond) // a failure here lasts
	return o
}

// failsAtEachStep checks that a lasting failure of any request makes a call fail.
func (o *oldStore) failsAtEachStep(t *testing.T, call func() ([]settings.Item, error)) {
	t.Helper()
	for n := int32(1); ; n++ {
		o.requests.Store(0)
		o.failAt.Store(n)
		_, err := call()
		if o.failing.Store(""); err == nil {
			if o.failAt.Store(0); o.requests.Load() >= n {
				t.Errorf("the failure of request %d was ignored", n)
			}
			return
		} else if o.requests.Load() < n {
			t.Fatal(err)
		}
	}
}

func zipped(files map[string]string) string {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for name, text := range files {
		w, _ := z.Create("iam-assets/" + name + ".json")
		fmt.Fprint(w, quoted(text))
	}
	z.Close()
	return b.String()
}

func exported() map[string]string {
	user := func(name, status string) string {
		return fmt.Sprintf(`'%s':{'secretKey':'secret-of-%[1]s','status':'%s'}`, name, status)
	}
	service := func(name, parent, rest string) string {
		return fmt.Sprintf(`'%s':{'parent':'%s','secretKey':'secret-of-%[1]s','status':'on','expiration':'1970-01-01T00:00:00Z','sessionPolicy':null%[3]s}`, name, parent, rest)
	}
	all := document(`{'Effect':'Allow','Action':['s3:*'],'Resource':['@*']}`)
	return map[string]string{
		"policies": `{'readwrite':` + all + `,'home':` + document(`{'Effect':'Allow','Action':['s3:*'],'Resource':['@photos/${aws:username}/*']}`) +
			`,'taken':` + document(`{'Effect':'Allow','Action':['s3:GetObject'],'Resource':['@*']}`) + `,'future':{'Version':'2030-01-01'}}`,
		"users": "{" + strings.Join([]string{user("ann", "enabled"), user("bob", "disabled"), user("cat", "enabled"), user("dan", "enabled"), user("eve", "enabled"),
			user("fay", "enabled"), user("gus", "enabled"), user("a:b", "enabled")}, ",") + "}",
		"groups": `{'devs':{'status':'enabled','members':['fay']},'off':{'status':'disabled','members':['gus']}}`,
		"svcaccts": "{" + strings.Join([]string{service("app", "fay", `,'sessionPolicy':`+document(`{'Effect':'Allow','Action':'s3:ListBucket','Resource':'@*'}`)),
			service("ofroot", oldRoot, ""), service("ofeve", "eve", ""), service("ofcat", "cat", ""), service("ldap", "uid=x", ""), service("past", "fay", `,'expiration':'2001-01-01T00:00:00Z'`),
			service("lost", "fay", `,'claims':{'sa-policy':'embedded-policy'}`)}, ",") + "}",
		"user_mappings":  `{'ann':{'policy':'home,gone'},'bob':{'policy':'readwrite'},'cat':{'policy':'taken'},'gus':{'policy':'readwrite'},'dan':{'policy':'readwrite,future'}}`,
		"group_mappings": `{'devs':{'policy':'readwrite'},'off':{'policy':'readwrite'},'cn=x':{'policy':'readwrite'}}`,
	}
}

func TestQuotaIsSetAtTheEndAndReplacesNone(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	docs := settingsOf("photos")
	docs["/minio/admin/v3/get-bucket-quota?bucket=photos"] = `{"quota":5000,"size":1000,"quotatype":"hard"}`
	old := b.old("MinIO", docs)
	expect := func(want int64) {
		t.Helper()
		if got, err := b.cfg.Quotas.BucketSize(ctx, "photos"); got != want || err != nil {
			t.Errorf("the quota is %d (%v), want %d", got, err, want)
		}
	}
	items, err := b.Bucket(ctx, old.Link, "photos", true)
	b.lists()(settings.ExceededQuotas(items, 1000), err)
	b.lists("quota photos: changed: accepts no more")(settings.ExceededQuotas(items, 1001), err)
	expect(0)
	for range 2 {
		b.lists("quota photos: imported")(b.Quota(ctx, old.Link, "photos"))
		expect(1000)
	}
	b.must(b.cfg.Quotas.SetBucketSize(ctx, "photos", 7))
	b.lists("quota photos: kept")(b.Quota(ctx, old.Link, "photos"))
	docs["/minio/admin/v3/get-bucket-quota?bucket=photos"] = "denied"
	b.lists("quota photos: skipped: admin:GetBucketQuota")(b.Quota(ctx, b.old("MinIO", docs).Link, "photos"))
	docs["/minio/admin/v3/get-bucket-quota?bucket=photos"] = "<html>"
	b.lists("quota photos: skipped: does not understand")(b.Quota(ctx, b.old("MinIO", docs).Link, "photos"))
	b.lists("quota photos: skipped: does not offer")(b.Quota(ctx, b.old("MinIO", nil).Link, "photos"))
	b.lists()(b.Quota(ctx, b.old("RustFS", nil).Link, "photos"))
	expect(7)
}

// The plan, the import and its repetition say the same, and no user gains permissions from what cairn
// already has under the same name.
func TestUsersAreImportedAsPlannedAndGainNothing(t *testing.T) {
	tier.CI(t)
	t.Parallel() // it mostly waits between repeated requests
	b, ctx := newBench(t), t.Context()
	d, err := b.core.Identities.In(b.cfg.Account)
	b.must(err)
	_, err = d.CreatePolicy(ctx, "taken", "", "", document(`{'Effect':'Allow','Action':'*','Resource':'*'}`), nil)
	b.must(err)
	b.must(miniopolicy.NewDirectory(d).CreateUser(ctx, miniopolicy.User{Name: "eve", Secret: "another secret", Policies: []string{"taken"}}))
	b.gets(ownRoot, "PUT photos", 200)
	old := b.old("MinIO", map[string]string{"/minio/admin/v3/export-iam": zipped(exported())})
	expect := b.lists("policy readwrite: imported", "policy home: imported", "policy taken: kept", "policy future: skipped", "group devs: imported", "group off: imported", "group cn=x: skipped",
		"user ann: changed: gone does not exist", "user bob: imported", "user cat: changed: cairn user enable cat", "user dan: changed: disabled", "user eve: kept: another secret", "user fay: imported",
		"user gus: changed: group off is disabled", "user a:b: skipped", "user oldroot: imported", "service account app: imported", "service account ofroot: imported", "service account past: imported", "service account ofcat: imported",
		"service account ofeve: skipped", "service account ldap: skipped", "service account lost: skipped")
	old.failsAtEachStep(t, func() ([]settings.Item, error) { return b.Users(ctx, old.Link, false) })
	expect(b.Users(ctx, old.Link, false))
	if users, _, err := d.List(ctx, iam.KindUser, iam.Page{Max: 10}); err != nil || len(users) != 1 {
		t.Fatal("the plan has created users", users, err)
	}
	expect(b.Users(ctx, old.Link, true))
	expect(b.Users(ctx, old.Link, true))
	for key, allowed := range map[string]string{"ann": "own", "bob": "", "cat": "", "dan": "", "gus": "", "fay": "own list", "app": "list", "past": "", "ofeve": "", "ofcat": "", oldRoot: "own list", "ofroot": "own list"} {
		for what, request := range map[string]string{"own": "PUT photos/" + key + "/k", "list": "GET photos"} {
			b.gets(key, request, map[bool]int{true: 200, false: 403}[strings.Contains(allowed, what)])
		}
	}

	b.must(d.SetUserDisabled(ctx, "dan", false)) // as 'cairn user enable' does
	b.gets("dan", "GET photos", 200)

	b.must(d.SetKey(ctx, "app", "app", false))
	if items, err := b.Users(ctx, old.Link, true); err != nil || !slices.ContainsFunc(items, func(it settings.Item) bool { return it.Name == "app" && it.Outcome == settings.Kept }) {
		t.Errorf("got %v (%v), want app to be kept", items, err)
	}
	b.gets("app", "GET photos", 403)

	partial := exported()
	delete(partial, "group_mappings")
	if _, err := b.Users(ctx, b.old("MinIO", map[string]string{"/minio/admin/v3/export-iam": zipped(partial)}).Link, true); err == nil {
		t.Error("an incomplete export was accepted")
	}
	b.lists("users all: skipped: root key")(b.Users(ctx, b.old("RustFS", map[string]string{"/rustfs/admin/v3/export-iam": "denied"}).Link, true))
}

func TestUsersOfOtherProductsAreImportedOrReported(t *testing.T) {
	tier.Integration(t)
	t.Parallel() // it mostly waits between repeated requests
	b, ctx := newBench(t), t.Context()
	b.gets(ownRoot, "PUT photos", 200)
	b.gets(ownRoot, "PUT other", 200)
	ceph := b.old("Ceph Object Gateway (squid)", map[string]string{
		"/admin/metadata/user?format=json": `["ann","bob"]`,
		"/admin/user?format=json&uid=ann": quoted(`{'suspended':0,'op_mask':'read, write, delete','keys':[{'user':'ann','access_key':'ANN','secret_key':'secret-of-ANN'},
			{'user':'ann:sub','access_key':'SUB','secret_key':'secret-of-SUB'}]}`),
		"/admin/user?format=json&uid=bob":   quoted(`{'suspended':0,'op_mask':'read','keys':[{'user':'bob','access_key':'BOB','secret_key':'secret-of-BOB'}]}`),
		"/admin/bucket?format=json&uid=ann": `["photos"]`, "/admin/bucket?format=json&uid=bob": `["other"]`,
	})
	ceph.failsAtEachStep(t, func() ([]settings.Item, error) { return b.Users(ctx, ceph.Link, false) })
	b.lists("policy ceph-ann: imported", "policy ceph-bob: imported", "group ceph-ann: imported", "group ceph-bob: imported",
		"user ANN: changed", "user BOB: changed: only read", "user SUB: skipped")(b.Users(ctx, ceph.Link, true))
	b.gets("ANN", "PUT photos/k", 200)
	b.gets("ANN", "GET other", 403)
	b.gets("BOB", "GET other", 200)
	b.gets("BOB", "PUT other/k", 403)
	b.lists("users others: skipped: AWS", "policy imported-oldroot: imported", "user oldroot: changed: disabled")(b.Users(ctx, b.old("AmazonS3", nil).Link, false))
	b.lists("users others: skipped: weed shell", "policy imported-oldroot: imported", "user oldroot: changed: full access")(b.Users(ctx, b.old("SeaweedFS 3.9", nil).Link, true))
	b.gets(oldRoot, "PUT photos/k", 200)
	b.gets(oldRoot, "GET other", 403)
	if _, err := settings.Detect(ctx, b.old("nginx", map[string]string{"/": "<html></html>"}).Link); err == nil || !strings.Contains(err.Error(), "console") {
		t.Error(err)
	}
}

func TestTemporaryKeyBecomesNoUser(t *testing.T) {
	tier.CI(t)
	b := newBench(t)
	for product, docs := range map[string]map[string]string{"MinIO": {"/minio/admin/v3/export-iam": zipped(exported())}, "SeaweedFS": nil} {
		link := b.old(product, docs).Link
		link.Site.SessionToken = "token"
		_, err := b.Users(t.Context(), link, true)
		b.must(err)
		b.gets(oldRoot, "GET ", 403)
	}
}

func settingsOf(bucket string) map[string]string {
	rule := func(id, rest string) string {
		return "<Rule><ID>" + id + "</ID><Status>Enabled</Status>" + rest + "</Rule>"
	}
	queue := func(name string) string {
		return "<QueueConfiguration><Id></Id><Event>s3:ObjectCreated:*</Event><Filter><S3Key></S3Key></Filter><Queue>arn:minio:sqs::" + name + ":webhook</Queue></QueueConfiguration>"
	}
	docs := map[string]string{"/minio/admin/v3/get-bucket-quota?bucket=" + bucket: `{"quota":1000}`}
	docs["/"+bucket+"?encoding-type=url&max-keys=1&list-type=2&prefix"] = "<ListBucketResult/>" // it honors the ACL
	for query, doc := range map[string]string{
		"versioning":  `<VersioningConfiguration><Status>Enabled</Status><ExcludeFolders>true</ExcludeFolders></VersioningConfiguration>`,
		"object-lock": `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>`,
		"encryption": `<ServerSideEncryptionConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>
			<KMSMasterKeyID>mykey</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>`,
		"tagging":      `<Tagging><TagSet><Tag><Key>a</Key><Value>b c</Value></Tag></TagSet></Tagging>`,
		"policy":       document(`{'Effect':'Allow','Principal':{'AWS':['*']},'Action':['s3:GetObject'],'Resource':['@` + bucket + `/pub*']}`),
		"cors":         `<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>`,
		"website":      "denied",
		"logging":      `<BucketLoggingStatus><!-- none --></BucketLoggingStatus>`,
		"replication":  `<ReplicationConfiguration><Rule><Status>Enabled</Status></Rule></ReplicationConfiguration>`,
		"notification": "<NotificationConfiguration>" + queue("1") + "</NotificationConfiguration>",
		"acl": `<AccessControlPolicy><Owner><ID>o</ID></Owner><AccessControlList><Grant><Grantee><ID>o</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant>
			<Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`,
		"publicAccessBlock": `<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>`,
		"lifecycle": "<LifecycleConfiguration>" +
			rule("both", `<Prefix>x/</Prefix><Filter><Prefix></Prefix></Filter><Expiration><Days>30</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>`) +
			rule("surplus", `<Filter><Prefix></Prefix></Filter><NoncurrentVersionExpiration><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>`) +
			rule("tier", `<Filter></Filter><Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>`) +
			rule("odd", `<Filter><Colour>red</Colour></Filter><Expiration><Days>1</Days></Expiration>`) + "</LifecycleConfiguration>",
	} {
		docs["/"+bucket+"?"+query] = doc
	}
	return docs
}

// The plan, the import and its repetition say the same, whichever request has failed before.
func TestBucketIsImportedAsPlannedDespiteFailures(t *testing.T) {
	tier.Integration(t)
	t.Parallel() // it mostly waits between repeated requests
	b, ctx := newBench(t), t.Context()
	old := b.old("MinIO", settingsOf("photos"))
	expect := b.lists("bucket photos: imported", "versioning photos: changed: excluded", "object lock photos: imported", "encryption photos: changed: mykey", "bucket tags photos: imported",
		"bucket policy photos: imported", "bucket ACL photos: imported", "public access block photos: imported", "CORS photos: imported", "website photos: skipped: not allowed",
		"notifications photos: skipped: no event target 1", "replication photos: skipped", "lifecycle photos: changed: rule odd is left out", "quota photos: skipped: 1000")
	expect(b.Bucket(ctx, old.Link, "photos", false))
	b.gets(ownRoot, "GET photos", 404)
	for step, done := 1, false; !done; step++ { // as if the process were killed before each request to cairn
		cfg, left := b.cfg, step
		cfg.Do = func(ctx context.Context, r *site.Request) ([]byte, error) {
			if left--; left < 0 {
				return nil, errors.New("killed")
			}
			return b.cfg.Do(ctx, r)
		}
		_, err := settings.New(cfg).Bucket(ctx, old.Link, "photos", true)
		if done = err == nil; !done && err.Error() != "killed" {
			t.Fatal(err)
		}
	}
	old.failsAtEachStep(t, func() ([]settings.Item, error) { return b.Bucket(ctx, old.Link, "photos", true) })
	expect(b.Bucket(ctx, old.Link, "photos", true))
	for query, part := range map[string]string{"versioning": "Enabled", "object-lock": "GOVERNANCE", "encryption": "AES256", "tagging": "b c", "policy": "pub*", "acl": "AllUsers", "cors": "GET"} {
		b.gets(ownRoot, "GET photos?"+query+"=", 200, part)
	}
	b.gets(ownRoot, "GET photos?lifecycle=", 404)
	for range 2 {
		b.lists("lifecycle photos: changed: tier GLACIER")(b.Lifecycle(ctx, old.Link, "photos"))
	}
	b.gets(ownRoot, "GET photos?lifecycle=", 200, "<Prefix>x/</Prefix>", "<NoncurrentDays>1<", "!odd", "!GLACIER")
	b.lists("bucket A_B: skipped: cannot create")(b.Bucket(ctx, old.Link, "A_B", true))
}

// An import does not publish what cairn already has, and leaves its settings alone.
func TestBucketWithObjectsKeepsItsSettings(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	b.gets(ownRoot, "PUT photos", 200)
	b.gets(ownRoot, "PUT photos/public-by-name", 200)
	send(b.link(b.endpoint, ownRoot), "PUT photos?tagging=", `<Tagging><TagSet><Tag><Key>own</Key><Value>1</Value></Tag></TagSet></Tagging>`)
	docs := settingsOf("photos")
	b.addTarget(&metapb.SysTarget{Name: "hook", Kind: "log", MinioFormat: true})
	docs["/photos?notification"] = strings.ReplaceAll(docs["/photos?notification"], ":1:", ":hook:")
	items, err := b.Bucket(ctx, b.old("MinIO", docs).Link, "photos", false)
	b.must(err)
	want := map[string]settings.Outcome{"bucket": settings.Kept, "bucket tags": settings.Kept, "bucket policy": settings.Skipped, "bucket ACL": settings.Skipped, "notifications": settings.Imported}
	for _, it := range items {
		if want[it.Kind] == it.Outcome {
			delete(want, it.Kind)
		}
	}
	if len(want) > 0 {
		t.Errorf("want the outcomes %v among %v", want, items)
	}
}
