//go:build stores

package settings_test

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/s3api/minio/miniocrypt"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/test/testkit/seed"
)

type object = map[string]any

// dice generates policies and requests. They share few names, so that they often meet.
type dice struct{ *rand.Rand }

func pick[T any](d dice, list ...T) T { return list[d.IntN(len(list))] }

func (d dice) word(words string) string { return pick(d, strings.Fields(words)...) }

func (d dice) words(most int, words string) (list []string) {
	for range 1 + d.IntN(most) {
		list = append(list, d.word(words))
	}
	return list
}

const (
	randomBuckets = "photos photos-old logs"
	randomKeys    = "k dir/k dir/ dir/tagged tagged pub/k"
	randomActions = `* Get* Put* List* Delete* *Object *Version *Tagging GetObject* GetObjectV* *Bucket GetBucket* GetObject GetObject PutObject PutObject DeleteObject ListBucket ListBucket
		GetObjectVersion DeleteObjectVersion ListBucketVersions GetBucketLocation ListAllMyBuckets HeadBucket GetObjectTagging PutObjectTagging DeleteObjectTagging
		GetObjectVersionTagging PutObjectVersionTagging DeleteObjectVersionTagging GetObjectAttributes GetObjectVersionAttributes GetBucketPolicy PutBucketPolicy
		ListBucketMultipartUploads ListMultipartUploadParts AbortMultipartUpload GetBucketTagging PutBucketTagging GetBucketVersioning PutBucketVersioning PutLifecycleConfiguration
		GetObjectRetention PutObjectRetention GetObjectLegalHold PutObjectLegalHold`
)

func (d dice) condition() (operator, key string, values []string) {
	text := d.word("StringEquals StringNotEquals StringLike StringNotLike StringEqualsIgnoreCase StringNotEqualsIgnoreCase")
	if d.IntN(3) == 0 {
		text = d.word("ForAllValues: ForAnyValue:") + text
	}
	key, choices, _ := strings.Cut(pick(d, "s3:prefix=dir/,dir/*,,*,${aws:username}/*", "s3:prefix=dir/,", "s3:delimiter=/,", "s3:versionid=,*,null", "aws:Referer=app,a*,*,", "aws:username=u01,u1*,,*",
		"aws:userid=u02,u0*", "s3:ExistingObjectTag/a=b,c,*", "s3:RequestObjectTag/a=b,c", "s3:RequestObjectTagKeys=a,z", "s3:x-amz-server-side-encryption=AES256", "s3:authType=REST-HEADER,",
		"s3:x-amz-storage-class=STANDARD,REDUCED_REDUNDANCY", "s3:x-amz-copy-source=photos/*,/photos/*", "s3:x-amz-metadata-directive=REPLACE", "s3:signatureversion=AWS4-HMAC-SHA256",
		"s3:object-lock-mode=GOVERNANCE", "s3:object-lock-legal-hold=OFF", "aws:principaltype=User", "s3:LocationConstraint=eu"), "=")
	switch d.IntN(12) {
	case 0:
		return "Null", key, []string{d.word("true false")}
	case 1:
		return "Numeric" + d.word("Equals NotEquals LessThanEquals GreaterThan"), "s3:max-keys", []string{d.word("10 1000")}
	case 2:
		return d.word("IpAddress NotIpAddress"), "aws:SourceIp", []string{d.word("127.0.0.0/8 192.0.2.0/24")}
	case 3:
		return "Bool", "aws:SecureTransport", []string{d.word("true false")}
	case 4:
		return "Date" + d.word("LessThan GreaterThan NotEquals"), d.word("aws:CurrentTime s3:object-lock-retain-until-date"), []string{"2020-01-01T00:00:00Z"}
	}
	for range 1 + d.IntN(2) {
		values = append(values, pick(d, strings.Split(choices, ",")...))
	}
	return text, key, values
}

// policy returns a policy of users, or of a bucket. MinIO rejects some of them.
func (d dice) policy(bucket string) string {
	var list []object
	for i := range 1 + d.IntN(3) {
		s, actions := object{"Effect": "Allow"}, d.words(4, randomActions)
		if i > 0 && d.IntN(2) == 0 {
			s["Effect"] = "Deny"
		} else if d.IntN(3) == 0 {
			actions = []string{"*"}
		}
		for i := range actions {
			actions[i] = "s3:" + actions[i]
		}
		resources := d.words(3, `* * * B B B/* B/* B/* B/dir/* B/dir B/ B/*k B/?/* B/${aws:username}/* B* B? B?* pho* ph*/* p*s p*k */dir/* */* *-old/* *o*`)
		for i := range resources {
			name := bucket
			if name == "" {
				name = d.word(randomBuckets)
			}
			resources[i] = "arn:aws:s3:::" + strings.Replace(resources[i], "B", name, 1)
		}
		s["Action"], s[pick(d, "Resource", "Resource", "Resource", "Resource", "Resource", "NotResource")] = actions, resources
		conditions := map[string]object{}
		for range pick(d, 0, 0, 0, 1, 1, 2) {
			operator, key, values := d.condition()
			conditions[operator] = object{key: values}
		}
		if len(conditions) > 0 {
			s["Condition"] = conditions
		}
		if bucket != "" {
			s["Principal"] = pick[any](d, "*", "*", object{"AWS": []string{"*"}}, object{"AWS": []string{"*"}}, object{"AWS": []string{"u01"}})
		}
		list = append(list, s)
	}
	return jsonOf(object{"Version": "2012-10-17", "Statement": list})
}

func jsonOf(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

// trial is a request. In it, @ stands for the bucket and key, # for the bucket, and V and U for a version and an upload
// of that key.
type trial struct {
	request, body string
	header        []string
	bucket, key   string
}

func (d dice) trial(user string) trial {
	const tags = `<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>`
	until := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	with := func(request string, header ...string) trial { return trial{request: request, header: header} }
	body := func(request, body string) trial { return trial{request: request, body: body} }
	var r trial
	switch version := pick(d, "", "&versionId=V"); d.IntN(5) {
	case 0:
		r.request = pick(d, "GET ", "GET ", "HEAD #", "GET #", "GET #?prefix=dir%2F", "GET #?delimiter=%2F&list-type=2&prefix=", "GET #?max-keys=10", "GET #?max-keys=1000", "GET #?versions=",
			"GET #?prefix=dir%2F&versions=", "GET #?uploads=", "GET #?prefix=dir%2F&uploads=")
	case 1:
		r = pick(d, with("GET #?"+d.word("location policy acl versioning tagging lifecycle object-lock encryption notification")+"="), with("GET #?location="), body("PUT #?tagging=", tags),
			with("DELETE #?"+d.word("lifecycle tagging encryption")+"="), body("PUT #?versioning=", `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`),
			with("PUT #?acl=", "X-Amz-Acl", "private"))
	case 2:
		r = pick(d, with(d.word("GET HEAD")+" @?"+version), with("GET @?"+version), with("GET @?"+d.word("tagging acl retention legal-hold")+"="+version),
			with("GET @?attributes="+version, "X-Amz-Object-Attributes", "ETag"))
	case 3:
		r = pick(d, with("PUT @"), with("PUT @", "X-Amz-Tagging", d.word("a=b a=c z=1 a=b&z=1")), with("PUT @", "X-Amz-Server-Side-Encryption", "AES256"), with("POST @?uploads="),
			with("PUT @", "X-Amz-Storage-Class", "REDUCED_REDUNDANCY"), with("PUT @", "X-Amz-Copy-Source", d.word("#/source /#/source #/dir/source")),
			with("PUT @", "X-Amz-Object-Lock-Mode", "GOVERNANCE", "X-Amz-Object-Lock-Retain-Until-Date", until), with("PUT @?partNumber=1&uploadId=U"))
	default:
		r = pick(d, with("DELETE @?"+version), with("DELETE @?"+version), body("PUT @?tagging="+version, tags), with("DELETE @?tagging="+version), with(d.word("GET DELETE")+" @?uploadId=U"),
			body("POST #?delete=", "<Delete><Object><Key>KEY</Key>"+pick(d, "", "<VersionId>=V</VersionId>")+"</Object></Delete>"), with("PUT @?acl=", "X-Amz-Acl", "private"),
			body("PUT @?legal-hold=", "<LegalHold><Status>OFF</Status></LegalHold>"),
			body("PUT @?retention=", "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>"+until+"</RetainUntilDate></Retention>"))
	}
	if r.bucket, r.key = d.word(randomBuckets), d.word(randomKeys+" "+user+"/k"); d.IntN(3) == 0 {
		r.header = append(r.header, "Referer", d.word("app other"))
	}
	if r.key == "dir/" && !slices.Contains([]string{"GET @?", "HEAD @?", "PUT @"}, r.request) { // MinIO keeps no versions of folders
		r.key = "dir/k"
	}
	r.request = strings.Replace(strings.TrimSuffix(r.request, "?"), "?&", "?", 1)
	return r
}

// store is one of the two stores.
type store struct {
	*bench
	endpoint string
	root     *site.Link
}

func (s store) do(request, body string, header ...string) string {
	s.Helper()
	text, status := send(s.root, request, body, header...)
	if status != 200 {
		s.Fatalf("%s: got %s, want 200", request, text)
	}
	return text
}

// put writes an object, and returns its version.
func (s store) put(bucket, key string) string {
	r := &site.Request{Method: "PUT", Bucket: bucket, Key: key, Header: http.Header{}}
	if strings.Contains(key, "tagged") || key == "dir/source" {
		r.Header.Set("X-Amz-Tagging", "a=b")
	}
	header, _, err := s.root.Do(s.Context(), r, 1<<20)
	s.must(err)
	return header.Get("X-Amz-Version-Id")
}

// allows returns the buckets that a key can list, or else "yes" if it can make a request. The key "" is anonymous.
func (s store) allows(key string, r trial) []string {
	version, upload := "", ""
	if strings.Contains(r.request, "@") || strings.Contains(r.request, "delete") {
		version = s.put(r.bucket, r.key)
	}
	if strings.Contains(r.request, "=U") {
		upload = regexp.MustCompile(`<UploadId>(.+?)<`).FindStringSubmatch(s.do("POST "+r.bucket+"/"+r.key+"?uploads=", ""))[1]
	}
	fill := strings.NewReplacer("@", r.bucket+"/"+r.key, "#", r.bucket, ">=V<", ">"+version+"<", "=V", "="+version, "=U", "="+upload, "KEY", r.key).Replace
	sum := md5.Sum([]byte(fill(r.body)))
	header := []string{"Content-Md5", base64.StdEncoding.EncodeToString(sum[:])}
	for _, h := range r.header {
		header = append(header, fill(h))
	}
	var text string
	var status int
	if key == "" {
		text, status = s.anonymous(fill(r.request), fill(r.body), header)
	} else {
		link := s.link(s.endpoint, key)
		text, status = send(link, fill(r.request), fill(r.body), header...)
		link.Close()
	}
	switch {
	case status == 0 || status >= 500:
		s.Fatalf("%v, %v: got %s, want a status below 500", key, r, text)
	// cairn refuses a bucket policy to others with 405, and DeleteObjects has its errors in the body.
	case status == 403, status == 405, status == 200 && strings.Contains(text, "<Error>"):
		return nil
	case r.request == "GET ":
		return regexp.MustCompile(`<Name>.+?<`).FindAllString(text, -1)
	case status != 200 && status != 204 && status != 404 && !strings.Contains(text, "ObjectLockConfiguration") && !strings.Contains(text, "AccessControlListNotSupported"):
		s.Fatalf("%s: %q: %v: got %s, want the request to be allowed or denied", s.endpoint, key, r, text)
	}
	return []string{"yes"}
}

func (s store) anonymous(request, body string, header []string) (string, int) {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequest(method, s.endpoint+"/"+path, strings.NewReader(body))
	s.must(err)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	s.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	s.must(err)
	return string(text), resp.StatusCode
}

// caller is an access key with the items that decide about its requests, as "KIND NAME".
type caller struct {
	key, user string
	items     []string
}

// population is the users and policies of MinIO.
type population struct {
	store
	dice
	docs    map[string]string // by item
	callers []caller
}

func (p *population) admin(request, body string) bool {
	method, path, _ := strings.Cut(request, " ")
	if strings.HasPrefix(path, "add-user") || strings.HasPrefix(path, "add-service") {
		sealed, err := miniocrypt.Encrypt(oldSecret, []byte(body))
		p.must(err)
		body = string(sealed)
	}
	_, status := send(p.root, method+" minio/admin/v3/"+path, body)
	return status == 200
}

func (p *population) mustAdmin(request, body string) {
	p.Helper()
	if !p.admin(request, body) {
		p.Fatal("MinIO rejects", request, body)
	}
}

// accepted generates policies for an item until MinIO accepts one.
func (p *population) accepted(item, bucket string, put func(doc string) bool) {
	for range 1000 {
		if p.docs[item] = p.policy(bucket); put(p.docs[item]) {
			return
		}
	}
	p.Fatal("MinIO accepts no policy for", item)
}

// attach gives a user or group n new policies, and returns their items.
func (p *population) attach(holder string, group bool, n int) (items []string) {
	var names []string
	for i := range n {
		name := fmt.Sprint(holder, "-", i)
		p.accepted("policy "+name, "", func(doc string) bool { return p.admin("PUT add-canned-policy?name="+name, doc) })
		names, items = append(names, name), append(items, "policy "+name)
	}
	if n > 0 {
		p.mustAdmin(fmt.Sprintf("PUT set-user-or-group-policy?isGroup=%t&policyName=%s&userOrGroup=%s", group, strings.Join(names, "%2C"), holder), "")
	}
	return items
}

// addUser adds a user, and sometimes a group and a service account.
func (p *population) addUser(name string) {
	p.mustAdmin("PUT add-user?accessKey="+name, jsonOf(object{"secretKey": "secret-of-" + name, "status": "enabled"}))
	c := caller{name, name, append(p.attach(name, false, pick(p.dice, 0, 1, 1, 1, 2)), "user "+name)}
	if group := "of-" + name; p.IntN(3) == 0 {
		p.mustAdmin("PUT update-group-members", jsonOf(object{"group": group, "members": []string{name}}))
		if c.items = append(c.items, p.attach(group, true, 1)...); p.IntN(5) == 0 {
			p.mustAdmin("PUT set-group-status?group="+group+"&status=disabled", "")
		}
	}
	p.callers = append(p.callers, c)
	if p.IntN(2) == 0 {
		p.addService(c)
	}
	if p.IntN(20) == 0 {
		p.mustAdmin("PUT set-user-status?accessKey="+name+"&status=disabled", "")
	}
}

func (p *population) addService(parent caller) {
	key := fmt.Sprint("service", len(p.callers))
	account := object{"targetUser": parent.user, "accessKey": key, "secretKey": "secret-of-" + key}
	if p.IntN(5) == 0 {
		p.mustAdmin("PUT add-service-account", jsonOf(account))
	} else {
		p.accepted("service account "+key, "", func(doc string) bool {
			account["policy"] = json.RawMessage(doc)
			return p.admin("PUT add-service-account", jsonOf(account))
		})
	}
	p.callers = append(p.callers, caller{key, parent.user, append(slices.Clone(parent.items), "service account "+key)})
}

// inOtherWay returns requests with the same effect as one for which MinIO does not look at the tags or the version of
// the object. cairn does, and the import says so.
func inOtherWay(r trial, docs string) (list []trial) {
	plain := func(request string) trial {
		other := trial{request: request, bucket: r.bucket, key: r.key}
		if i := slices.Index(r.header, "Referer"); i >= 0 {
			other.header = r.header[i:]
		}
		return other
	}
	switch tags := strings.Contains(docs, "ObjectTag/"); {
	case tags && strings.Contains(r.request, "attributes="):
		return []trial{plain("GET @")}
	case tags && slices.Contains(r.header, "X-Amz-Copy-Source"):
		_, source, _ := strings.Cut(r.header[1], "#")
		return []trial{plain("GET #" + source), plain("PUT @")}
	case strings.Contains(docs, "versionid") && strings.Contains(r.body, "=V"):
		return []trial{plain("DELETE @?versionId=V")}
	}
	return nil
}

// TestRandomPoliciesAllowNoMoreThanInMinIO imports random users, groups, service accounts and bucket policies from a
// real MinIO, and sends the same random requests to both stores. cairn must allow nothing that MinIO denies. If it
// denies more, the import must have named one of the caller's policies. CAIRN_PAIRS is the number of requests.
func TestRandomPoliciesAllowNoMoreThanInMinIO(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	endpoint, _ := startMinIO(b)
	minio, cairn := store{b, endpoint, b.link(endpoint, oldRoot)}, store{b, b.endpoint, b.link(b.endpoint, ownRoot)}
	p := &population{store: minio, dice: dice{rand.New(rand.NewPCG(seed.Of(t), 0))}, docs: map[string]string{}}
	pairs, err := strconv.Atoi(os.Getenv("CAIRN_PAIRS"))
	if err != nil {
		pairs = 2000
	}
	named := map[string]string{}
	note := func(items []settings.Item, err error) {
		b.must(err)
		for _, it := range items {
			if named[it.Kind+" "+it.Name] = it.Why; it.Outcome != settings.Imported && it.Outcome != settings.Changed && it.Kind != "bucket policy" {
				t.Errorf("got %v, want it imported or changed: %s", it, p.docs[it.Kind+" "+it.Name])
			}
		}
	}
	for bucket := range strings.FieldsSeq(randomBuckets) {
		minio.do("PUT "+bucket, "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	}
	for i := range pairs / 20 {
		p.addUser(fmt.Sprintf("u%02d", i))
	}
	for range pairs / 200 {
		p.addService(caller{user: oldRoot})
	}
	note(b.Users(ctx, minio.root, true))

	// Only empty buckets get a policy from an import, so each round begins with new ones in cairn.
	var allowed, stricter, otherWay int
	for n := range pairs {
		if n%50 == 0 {
			for bucket := range strings.FieldsSeq(randomBuckets) {
				p.accepted("bucket policy "+bucket, bucket, func(doc string) bool {
					_, status := send(minio.root, "PUT "+bucket+"?policy=", doc)
					return status == 200
				})
				cairn.remove(bucket)
				delete(named, "bucket policy "+bucket)
				note(b.Bucket(ctx, minio.root, bucket, true))
				for _, s := range []store{minio, cairn} {
					s.put(bucket, "source")
					s.put(bucket, "dir/source")
				}
			}
		}
		c := pick(p.dice, p.callers...)
		r := p.trial(c.user)
		if p.IntN(4) == 0 {
			c = caller{items: []string{"bucket policy " + r.bucket}}
		}
		var docs, notes string
		for _, item := range c.items {
			docs, notes = docs+"\n\t"+item+": "+p.docs[item], notes+named[item]
		}
		there, here := minio.allows(c.key, r), cairn.allows(c.key, r)
		lacks := func(list, other []string) bool {
			return slices.ContainsFunc(other, func(s string) bool { return !slices.Contains(list, s) })
		}
		if allowed += min(len(here), 1); lacks(there, here) {
			other := inOtherWay(r, docs)
			if otherWay++; len(other) == 0 || notes == "" || slices.ContainsFunc(other, func(r trial) bool { return minio.allows(c.key, r) == nil }) {
				t.Errorf("only cairn allows %q %v (%v, %v):%s", c.key, r, there, here, docs)
			}
		}
		// To set an ACL has no effect in MinIO, and cairn needs a permission of its own for it.
		if lacks(here, there) && !(strings.HasPrefix(r.request, "PUT") && strings.Contains(r.request, "acl=")) {
			if stricter++; notes == "" {
				t.Errorf("only MinIO allows %q %v (%v, %v), and the import does not say so:%s", c.key, r, there, here, docs)
			}
		}
	}
	t.Logf("%d requests of %d callers: cairn allows %d, denies %d that MinIO allows, and allows %d that MinIO allows only in another way", pairs, len(p.callers), allowed, stricter, otherWay)
	if allowed < pairs/10 {
		t.Error("too few requests are allowed to prove much")
	}
}

// remove deletes a bucket, if it exists.
func (s store) remove(bucket string) {
	listing, status := send(s.root, "GET "+bucket+"?versions=", "")
	if status == 404 {
		return
	}
	for _, v := range regexp.MustCompile(`<Key>(.+?)</Key><VersionId>(.+?)<`).FindAllStringSubmatch(listing, -1) {
		s.do("DELETE "+bucket+"/"+v[1]+"?versionId="+v[2], "", "X-Amz-Bypass-Governance-Retention", "true")
	}
	for _, u := range regexp.MustCompile(`<Key>(.+?)</Key><UploadId>(.+?)<`).FindAllStringSubmatch(s.do("GET "+bucket+"?uploads=", ""), -1) {
		s.do("DELETE "+bucket+"/"+u[1]+"?uploadId="+u[2], "")
	}
	s.do("DELETE "+bucket, "")
}
