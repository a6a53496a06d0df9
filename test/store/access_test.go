package store

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/sdktest"
)

// asked lists requests for the bucket shared and its object key, each with the actions that AWS documents for it. A
// header follows the path. No request changes anything that others use.
const asked = `
GET /                                       s3:ListAllMyBuckets
PUT /other                                  s3:CreateBucket
GET /v20180820/configuration/publicAccessBlock x-amz-account-id:ANN s3:GetAccountPublicAccessBlock
GET /v20180820/tags/arn:aws:s3:::shared x-amz-account-id:ANN s3:ListTagsForResource
POST /v20180820/tags/arn:aws:s3:::shared x-amz-account-id:ANN s3:TagResource
DELETE /v20180820/tags/arn:aws:s3:::shared?tagKeys=b x-amz-account-id:ANN s3:UntagResource
HEAD /shared                                s3:ListBucket
GET /shared                                 s3:ListBucket
GET /shared?list-type=2                     s3:ListBucket
GET /shared?versions                        s3:ListBucketVersions
GET /shared?uploads                         s3:ListBucketMultipartUploads
GET /shared?location                        s3:GetBucketLocation
GET /shared?acl                             s3:GetBucketAcl
GET /shared?policy                          s3:GetBucketPolicy
PUT /shared?policy                          s3:PutBucketPolicy
GET /shared?policyStatus                    s3:GetBucketPolicyStatus
GET /shared?cors                            s3:GetBucketCORS
PUT /shared?cors                            s3:PutBucketCORS
DELETE /shared?cors                         s3:PutBucketCORS
GET /shared?tagging                         s3:GetBucketTagging
PUT /shared?tagging                         s3:PutBucketTagging
DELETE /shared?tagging                      s3:PutBucketTagging
GET /shared?lifecycle                       s3:GetLifecycleConfiguration
PUT /shared?lifecycle                       s3:PutLifecycleConfiguration
DELETE /shared?lifecycle                    s3:PutLifecycleConfiguration
GET /shared?notification                    s3:GetBucketNotification
PUT /shared?notification                    s3:PutBucketNotification
GET /shared?versioning                      s3:GetBucketVersioning
PUT /shared?versioning                      s3:PutBucketVersioning
GET /shared?object-lock                     s3:GetBucketObjectLockConfiguration
GET /shared?abac                            s3:GetBucketAbac
GET /shared?publicAccessBlock               s3:GetBucketPublicAccessBlock
GET /shared?ownershipControls               s3:GetBucketOwnershipControls
GET /shared?encryption                      s3:GetEncryptionConfiguration
GET /shared?website                         s3:GetBucketWebsite
GET /shared?replication                     s3:GetReplicationConfiguration
GET /shared?intelligent-tiering             s3:GetIntelligentTieringConfiguration
GET /shared?inventory                       s3:GetInventoryConfiguration
DELETE /shared?metrics&id=a                 s3:PutMetricsConfiguration
DELETE /shared                              s3:DeleteBucket
POST /shared?delete                         s3:DeleteObject
GET /shared/key                             s3:GetObject
HEAD /shared/key                            s3:GetObject
GET /shared/key?versionId=null              s3:GetObjectVersion
GET /shared/key?attributes x-amz-object-attributes:ETag s3:GetObjectAttributes s3:GetObject
GET /shared/key?acl                         s3:GetObjectAcl
GET /shared/key?annotation                  s3:ListObjectAnnotations
GET /shared/key?annotation&versionId=null   s3:ListObjectVersionAnnotations
GET /shared/key?annotation&annotationName=a s3:GetObjectAnnotation
DELETE /shared/key?annotation&annotationName=a s3:DeleteObjectAnnotation
GET /shared/key?tagging                     s3:GetObjectTagging
GET /shared/key?tagging&versionId=null      s3:GetObjectVersionTagging
PUT /shared/key?tagging                     s3:PutObjectTagging
DELETE /shared/key?tagging                  s3:DeleteObjectTagging
GET /shared/key?retention                   s3:GetObjectRetention
PUT /shared/key?retention                   s3:PutObjectRetention
GET /shared/key?legal-hold                  s3:GetObjectLegalHold
PUT /shared/key?legal-hold                  s3:PutObjectLegalHold
POST /shared/key?restore                    s3:RestoreObject
PUT /shared/new                             s3:PutObject
PUT /shared/new x-amz-tagging:a=b           s3:PutObject s3:PutObjectTagging
PUT /shared/new x-amz-copy-source:/shared/key s3:PutObject s3:GetObject
DELETE /shared/none                         s3:DeleteObject
DELETE /shared/none?versionId=null          s3:DeleteObjectVersion
POST /shared/new?uploads                    s3:PutObject
PUT /shared/new?uploadId=ID&partNumber=1     s3:PutObject
PUT /shared/new?uploadId=ID&partNumber=1 x-amz-copy-source:/shared/key s3:PutObject s3:GetObject
GET /shared/new?uploadId=ID&part=1&partNumber=1    s3:GetObject
POST /shared/new?uploadId=ID                 s3:PutObject
GET /shared/new?uploadId=ID                  s3:ListMultipartUploadParts
DELETE /shared/new?uploadId=ID               s3:AbortMultipartUpload`

// bodies returns the bodies of the requests that would be invalid without one, by the method and the subresource.
func bodies() map[string]string {
	return map[string]string{
		"PUT policy": `{}`, "PUT cors": `<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>`,
		"PUT tagging":      `<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>`,
		"PUT lifecycle":    `<LifecycleConfiguration><Rule><Status>Disabled</Status><Filter/><Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>`,
		"PUT notification": `<NotificationConfiguration/>`, "PUT versioning": `<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>`,
		"POST delete": `<Delete><Object><Key>none</Key></Object></Delete>`, "PUT retention": `<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>`,
		"PUT legal-hold": `<LegalHold><Status>ON</Status></LegalHold>`, "POST restore": `<RestoreRequest><Days>1</Days></RestoreRequest>`,
		"POST ":         `<TagResourceRequest><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></TagResourceRequest>`,
		"POST uploadId": `<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>x</ETag></Part></CompleteMultipartUpload>`,
	}
}

// someone is a kind of principal, with the permissions from its own policies.
type someone struct {
	name    string
	account string // "": anonymous
	id      *policy.Identity
	may     func(action string) bool
}

func anyAction(string) bool         { return true }
func noAction(string) bool          { return false }
func readAction(action string) bool { return action == "s3:GetObject" }

func everybody(t *testing.T) []someone {
	own := func(action string) *policy.Policy {
		p, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"` + action + `","Resource":"*"}}`))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	user := func(account, name string, policies ...*policy.Policy) *policy.Identity {
		n := policy.AccountNumber(account)
		return &policy.Identity{Account: account, Number: n, ARN: "arn:aws:iam::" + n + ":user/" + name, UserID: "AIDA" + name, Name: name, Type: "User", Policies: policies}
	}
	bounded := user("ann-id", "bounded", own("s3:*"))
	bounded.Boundary = own("s3:GetObject")
	n := policy.AccountNumber("ann-id")
	session := &policy.Identity{Account: "ann-id", Number: n, ARN: "arn:aws:sts::" + n + ":assumed-role/r/s", RoleARN: "arn:aws:iam::" + n + ":role/r", UserID: "AROA:s", Type: "AssumedRole",
		Policies: []*policy.Policy{own("s3:*")}, Session: []*policy.Policy{own("s3:GetObject")}}
	return []someone{
		{"nobody", "", nil, noAction},
		{"ann", "ann-id", nil, anyAction},
		{"bob", "bob-id", nil, anyAction},
		{"plain", "ann-id", user("ann-id", "plain"), noAction},
		{"able", "ann-id", user("ann-id", "able", own("s3:*")), anyAction},
		{"damaged", "ann-id", user("ann-id", "damaged", own("s3:*"), policy.Broken()), nil},
		{"bounded", "ann-id", bounded, readAction},
		{"session", "ann-id", session, readAction},
		{"bobs", "bob-id", user("bob-id", "bobs", own("s3:*")), anyAction},
		{"bobs-plain", "bob-id", user("bob-id", "bobs-plain"), noAction},
	}
}

// given is a kind of bucket policy.
type given struct {
	name, doc string
	public    bool // all users can read with it, unless that is restricted
	bob       bool // it allows bob's account everything that can be granted
	denies    bool
	restrict  bool // a public access block keeps others out
	account   bool // the block is that of the account, not of the bucket
}

func policies() []given {
	const open = `{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::shared/*"}}`
	const all = `"Action":"s3:*","Resource":["arn:aws:s3:::shared","arn:aws:s3:::shared/*"]}}`
	return []given{
		{name: "none"},
		{name: "open", doc: open, public: true},
		{name: "open but restricted", doc: open, public: true, restrict: true},
		{name: "open but restricted by the account", doc: open, public: true, restrict: true, account: true},
		{name: "to bob", doc: `{"Statement":{"Effect":"Allow","Principal":{"AWS":"` + policy.AccountNumber("bob-id") + `"},` + all, bob: true},
		{name: "to bob, others restricted", doc: `{"Statement":{"Effect":"Allow","Principal":{"AWS":"bob-id"},` + all, bob: true, restrict: true},
		{name: "closed", doc: `{"Statement":{"Effect":"Deny","Principal":"*",` + all, denies: true},
		{name: "damaged", doc: `{"Statement`, denies: true},
	}
}

// allowed reports whether the action must be allowed.
func allowed(who *someone, p *given, action string) bool {
	switch {
	case who.may == nil:
		return false
	case action == "s3:ListAllMyBuckets", action == "s3:CreateBucket": // no bucket's policy applies
		return who.may(action)
	case action == "s3:GetAccountPublicAccessBlock":
		return who.account == "ann-id" && who.may(action)
	case action == "s3:GetBucketPolicy" || action == "s3:PutBucketPolicy":
		return who.name == "ann" || who.account == "ann-id" && !p.denies && who.may(action)
	case p.denies:
		return false
	}
	open := p.public && action == "s3:GetObject"
	switch who.account {
	case "ann-id":
		return open || who.may(action)
	case "bob-id":
		return (open && !p.restrict || p.bob) && who.may(action)
	}
	return open && !p.restrict
}

// TestWhoMayDoWhat sends all requests as all principals, under every kind of policy. A request must be denied if the
// principal lacks permission, and only then.
func TestWhoMayDoWhat(t *testing.T) {
	c, _ := open(t)
	people := everybody(t)
	h, err := s3api.New(s3api.Config{Accounts: func(key string) (string, objects.Account, bool) {
		i := slices.IndexFunc(people, func(p someone) bool { return p.name == key })
		if i < 0 {
			return "", objects.Account{}, false
		}
		return "secret", objects.Account{ID: people[i].account, DisplayName: key, Identity: people[i].id}, true
	}}, c.Objects)
	if err != nil {
		t.Fatal(err)
	}
	d := door{t: t, h: h, bodies: bodies()}
	for _, line := range []string{"PUT /shared", "PUT /shared/key"} {
		if d.ask("ann", line) {
			t.Fatal(line, " is denied")
		}
	}
	count := map[bool]int{}
	for _, p := range policies() {
		configure(t, c, &given{})
		lines := requests(t, c)
		configure(t, c, &p)
		for _, line := range lines {
			request, actions, _ := strings.Cut(line, " s3:")
			for i := range people {
				want := true
				for action := range strings.SplitSeq("s3:"+actions, " ") {
					want = want && allowed(&people[i], &p, action)
				}
				if denied := d.ask(people[i].name, strings.TrimSpace(request)); denied == want {
					t.Errorf("policy %s: %s asks for %s: denied %t", p.name, people[i].name, line, denied)
				}
				count[want]++
			}
		}
	}
	if count[true] < 500 || count[false] < 500 {
		t.Error(count)
	}
	configure(t, c, &given{})
	for who, want := range map[string]bool{"ann": false, "able": false, "bounded": true, "session": true} { // only callers that can list the bucket learn that the object does not exist
		if d.ask(who, "GET /shared/nowhere") != want {
			t.Errorf("%s asks for what is not there: denied %t", who, !want)
		}
	}
}

// sendable lists the condition keys that a client can send with every request, and how: as a query parameter or as a
// header.
const sendable = `s3:prefix ?prefix=a
s3:delimiter ?delimiter=a
s3:max-keys ?max-keys=7
s3:x-amz-acl X-Amz-Acl:private
s3:x-amz-storage-class X-Amz-Storage-Class:STANDARD
s3:x-amz-metadata-directive X-Amz-Metadata-Directive:COPY
s3:x-amz-website-redirect-location X-Amz-Website-Redirect-Location:/a
s3:x-amz-server-side-encryption X-Amz-Server-Side-Encryption:AES256`

// withKey returns the actions for which AWS's Service Authorization Reference lists a condition key of S3.
func withKey(t *testing.T, key string) map[string]bool {
	text, err := os.ReadFile(testkit.RepoPath("s3api/auth/policy/testdata/reference.tsv"))
	if err != nil {
		t.Fatal(err)
	}
	with := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if rest, is := strings.CutPrefix(line, key+"\tof\t"); is {
			for name := range strings.FieldsSeq(rest) {
				with["s3:"+name] = true
			}
		}
	}
	if len(with) == 0 {
		t.Fatalf("no action has the key %s", key)
	}
	if key == "s3:prefix" {
		with["s3:ListBucketMultipartUploads"] = true // only in cairn
	}
	return with
}

// TestWhoMayDoWhatByCondition checks a user who is allowed everything under a condition. The user can send only
// requests whose action has the condition key, although every request sends it.
func TestWhoMayDoWhatByCondition(t *testing.T) {
	c, _ := open(t)
	users := map[string]*policy.Identity{"ann": nil}
	n := policy.AccountNumber("ann-id")
	for line := range strings.SplitSeq(sendable, "\n") {
		key, how, _ := strings.Cut(line, " ")
		value := how[strings.IndexAny(how, ":=")+1:]
		p, err := policy.ParseIdentity([]byte(`{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*","Condition":{"StringEquals":{"` + key + `":"` + value + `"}}}}`))
		if err != nil {
			t.Fatal(err)
		}
		users[key] = &policy.Identity{Account: "ann-id", Number: n, ARN: "arn:aws:iam::" + n + ":user/u", UserID: "AIDAU", Name: "u", Type: "User", Policies: []*policy.Policy{p}}
	}
	h, err := s3api.New(s3api.Config{Accounts: func(key string) (string, objects.Account, bool) {
		id, there := users[key]
		return "secret", objects.Account{ID: "ann-id", DisplayName: key, Identity: id}, there
	}}, c.Objects)
	if err != nil {
		t.Fatal(err)
	}
	d := door{t: t, h: h, bodies: bodies(), wrong: true}
	if d.ask("ann", "PUT /shared") || d.ask("ann", "PUT /shared/key") {
		t.Fatal("ann may not begin")
	}
	count := map[bool]int{}
	for line := range strings.SplitSeq(sendable, "\n") {
		key, how, _ := strings.Cut(line, " ")
		with := withKey(t, key)
		for _, line := range requests(t, c) {
			request, actions, _ := strings.Cut(line, " s3:")
			has := true
			for action := range strings.SplitSeq("s3:"+actions, " ") {
				has = has && with[action]
			}
			part := strings.Fields(request)
			if param, is := strings.CutPrefix(how, "?"); !is {
				part = append(part, how)
			} else if strings.Contains(part[1], "?") {
				part[1] += "&" + param
			} else {
				part[1] += "?" + param
			}
			count[has]++
			switch denied := d.ask(key, strings.Join(part, " ")); {
			case has && denied:
				t.Errorf("%s is denied by a condition on %s that it meets", strings.Join(part, " "), key)
			case !has && !denied && d.code < 400:
				t.Errorf("%s is allowed by a condition on %s, which it does not have: %d", strings.Join(part, " "), key, d.code)
			}
		}
	}
	if count[true] < 15 || count[false] < 400 {
		t.Error(count)
	}
}

// TestTagsCount checks that conditions can refer to a bucket's tags once the bucket enables that, and that a change of
// either takes effect immediately.
func TestTagsCount(t *testing.T) {
	c, b := open(t)
	ctx := t.Context()
	testkit.Must(t, b.Put(ctx, "key", []byte("body")))
	may, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*","Condition":{"StringEquals":{"aws:ResourceTag/team":"${aws:PrincipalTag/team}"}}}}`))
	testkit.Must(t, err)
	ann := objects.Account{ID: acct.ID, Request: objects.Request{Action: "s3:GetObject"}, Identity: &policy.Identity{
		Account: acct.ID, Number: policy.AccountNumber(acct.ID), ARN: "arn:aws:iam::1:user/ann", UserID: "AIDAANN", Name: "ann", Type: "User", Policies: []*policy.Policy{may}, Tags: []policy.Tag{{Key: "team", Value: "red"}}}}
	reads := func(want bool) {
		t.Helper()
		_, err := c.Objects.HeadObject(ctx, ann, &objects.GetInput{Bucket: b.Name, Key: "key"})
		if got := !errs.Is(err, errs.AccessDenied); got != want {
			t.Errorf("she reads: %t, %v", got, err)
		}
	}
	testkit.Must(t, c.Objects.PutBucketTags(ctx, acct, b.Name, []*metapb.KV{{Name: "team", Value: "red"}}))
	reads(false)
	testkit.Must(t, c.Objects.PutBucketSetting(ctx, acct, b.Name, objects.TagsCountSetting, []byte("Enabled")))
	reads(true)
	testkit.Must(t, c.Objects.ChangeBucketTags(ctx, acct, b.Name, []*metapb.KV{{Name: "team", Value: "blue"}, {Name: "a", Value: "b"}}, nil))
	reads(false)
	testkit.Must(t, c.Objects.ChangeBucketTags(ctx, acct, b.Name, []*metapb.KV{{Name: "team", Value: "red"}}, []string{"a", "none"}))
	reads(true)
	if now, err := c.Objects.HeadBucket(ctx, acct, b.Name); err != nil || len(now.Tags) != 1 {
		t.Error(now.Tags, err)
	}
	testkit.Must(t, c.Objects.DeleteBucketSetting(ctx, acct, b.Name, objects.TagsCountSetting))
	reads(false)
}

// requests returns the requests in asked, with the ID of an existing upload.
func requests(t *testing.T, c *core.Core) []string {
	t.Helper()
	up, err := c.Objects.CreateUpload(t.Context(), objects.Account{ID: "ann-id"}, &objects.CreateUploadInput{Bucket: "shared", Key: "new",
		Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}}) // its parts are judged by this
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(strings.NewReplacer("uploadId=ID", "uploadId="+up.ID, ":ANN ", ":"+policy.AccountNumber("ann-id")+" ").Replace(asked)), "\n")
}

// configure gives the bucket a policy as any version may have stored it, readable or not.
func configure(t *testing.T, c *core.Core, p *given) {
	t.Helper()
	ann := objects.Account{ID: "ann-id", Request: objects.Request{Action: "s3:PutBucketPolicy"}}
	err := c.Objects.DeleteBucketSetting(t.Context(), ann, "shared", objects.PolicySetting)
	if err == nil {
		err = c.Objects.PutBucketPublicAccessBlock(t.Context(), ann, "shared", &objects.PublicAccessBlock{RestrictPublicBuckets: p.restrict && !p.account})
	}
	if err == nil {
		err = c.Objects.PutAccountPublicAccessBlock(t.Context(), ann, &objects.PublicAccessBlock{RestrictPublicBuckets: p.restrict && p.account})
	}
	if err == nil && p.doc != "" {
		err = c.Objects.PutBucketSetting(t.Context(), ann, "shared", objects.PolicySetting, []byte(p.doc))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// door is the S3 API without a network.
type door struct {
	t      *testing.T
	h      http.Handler
	bodies map[string]string
	code   int  // status of the last response
	wrong  bool // requests contain things that their operations may not support
}

// send sends a request with headers in the form NAME:VALUE. It does not sign the request of "nobody".
func (d *door) send(who, method, target, body string, headers ...string) *httptest.ResponseRecorder {
	d.t.Helper()
	r := httptest.NewRequest(method, "http://s3.test"+target, strings.NewReader(body))
	sum := md5.Sum([]byte(body))
	r.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ":")
		r.Header.Set(name, value)
	}
	if who != "nobody" {
		sdktest.Signer{Key: who, Secret: "secret"}.Sign(d.t, r, sdktest.UnsignedPayload)
	}
	r.RequestURI = target
	w := httptest.NewRecorder()
	d.h.ServeHTTP(w, r)
	for name, values := range w.Result().Header { // the handler writes some names as S3 does, and reuses the memory of the values
		w.Header()[http.CanonicalHeaderKey(name)] = values
	}
	return w
}

// ask sends a request, "METHOD PATH HEADER:VALUE ...", and reports whether it is denied.
func (d *door) ask(who, request string) (denied bool) {
	d.t.Helper()
	part := strings.Fields(request)
	_, about, _ := strings.Cut(part[1], "?")
	if i := strings.IndexAny(about, "=&"); i >= 0 {
		about = about[:i]
	}
	w := d.send(who, part[0], part[1], d.bodies[part[0]+" "+about], part[2:]...)
	d.code = w.Code
	switch text := w.Body.String(); {
	case d.wrong && (w.Code == http.StatusNotImplemented || w.Code == http.StatusBadRequest):
	case strings.Contains(text, "<Code>AccessDenied</Code>"), strings.Contains(text, "<Code>MethodNotAllowed</Code>"), part[0] == "HEAD" && w.Code == http.StatusForbidden:
		return true
	case w.Code == http.StatusForbidden && !strings.Contains(text, "InvalidObjectState"), w.Code >= 500, strings.Contains(text, "Malformed") && about != "policy":
		d.t.Error(fmt.Sprint(who, " ", request, ": ", w.Code, " ", text))
	}
	return false
}
