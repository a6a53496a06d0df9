package store

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/topology"
)

// receiving is a store with ann's versioned bucket "copy", to which tests send the calls of another site. Except for
// "ann" and "bob", the access key of a caller is a user of ann with these actions, separated by "+".
type receiving struct {
	door
	core    *core.Core
	records *keyRecords
}

// keyRecords implements s3api.Audit, and keeps what the last request reported about its keys.
type keyRecords struct {
	data bool
	keys []string
}

func (*keyRecords) Wanted() s3api.Moment { return s3api.BeforeResponse }
func (*keyRecords) Admit() error         { return nil }
func (*keyRecords) End(*s3api.Call)      {}
func (r *keyRecords) BeforeResponse(c *s3api.Call) error {
	r.data, r.keys = c.Data, nil
	for _, k := range c.Keys {
		r.keys = append(r.keys, fmt.Sprintf("%s written=%t marker=%t id=%t %s", k.Key, k.Written, k.Marker, k.VersionID != "", k.ErrorCode))
	}
	return nil
}

func userWith(key string) (string, objects.Account, bool) {
	if key == "ann" || key == "bob" {
		return "secret", objects.Account{ID: key + "-id"}, true
	}
	p, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":["s3:` + strings.ReplaceAll(key, "+", `","s3:`) + `"],"Resource":"*"}}`))
	n := policy.AccountNumber("ann-id")
	id := &policy.Identity{Account: "ann-id", Number: n, ARN: "arn:aws:iam::" + n + ":user/site", UserID: "AIDAsite", Name: "site", Type: "User", Policies: []*policy.Policy{p}}
	return "secret", objects.Account{ID: "ann-id", Identity: id}, err == nil
}

func newReceiving(t *testing.T) *receiving {
	c, _ := open(t)
	records := &keyRecords{}
	h, err := s3api.New(s3api.Config{Accounts: userWith, Replicas: c.Objects, Audit: records}, c.Objects)
	if err != nil {
		t.Fatal(err)
	}
	r := &receiving{door{t: t, h: h}, c, records}
	r.send("ann", "PUT", "/copy", "")
	if w := r.send("ann", "PUT", "/copy?versioning", `<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>`); w.Code != 200 {
		t.Fatalf("enabling versioning returned %s, want 200", w.Body)
	}
	return r
}

// state returns the bucket's versions and uploads as a client sees them.
func (r *receiving) state() string {
	return r.send("ann", "GET", "/copy?versions", "").Body.String() + r.send("ann", "GET", "/copy?uploads", "").Body.String()
}

func framed(m interface{ MarshalVT() ([]byte, error) }, data string) string {
	b, _ := m.MarshalVT() // never fails
	return string(binary.BigEndian.AppendUint32(nil, uint32(len(b)))) + string(b) + data
}

func (r *receiving) call(who, name, body string) *httptest.ResponseRecorder {
	return r.send(who, "POST", "/copy?replica="+name, body)
}

// put sends one version, and returns its result.
func (r *receiving) put(who string, v *sitepb.Version, data string) *sitepb.Result {
	r.t.Helper()
	w := r.call(who, sitepb.CallPut, framed(&sitepb.PutRequest{Versions: []*sitepb.Version{v}}, data))
	var out sitepb.PutResponse
	if w.Code != 200 || out.UnmarshalVT(w.Body.Bytes()) != nil || len(out.Results) != 1 {
		r.t.Fatalf("%s sends %v: %d %s", who, v, w.Code, w.Body)
	}
	return out.Results[0]
}

// version returns a version with three bytes of data, as another site sends it.
func version(key string, change ...func(*sitepb.Version)) *sitepb.Version {
	const ms = 1_700_000_000_000
	v := &sitepb.Version{Key: []byte(key), WithData: true, Row: &metapb.ObjectRow{Format: 1, Seq: 7, Nonce: 9, ModifiedMs: ms, Size: 3, Etag: "900150983cd24fb0d6963f7d28e17f72", Attributes: &metapb.Attributes{}}}
	for _, c := range change {
		c(v)
	}
	return v
}

func asMarker(v *sitepb.Version) {
	v.WithData, v.Row.Size, v.Row.Etag, v.Row.DeleteMarker, v.Row.Attributes = false, 0, "", true, nil
}

func asTombstone(v *sitepb.Version) {
	asMarker(v)
	v.Row.DeleteMarker, v.Row.RemovedMs = false, v.Row.ModifiedMs+1
}

func inParts(v *sitepb.Version) { v.WithData, v.Parts, v.Row.Etag = false, 1, v.Row.Etag+"-1" }

// A call that no cairn would send is rejected, and changes nothing.
func TestMalformedReplicaCallsChangeNothing(t *testing.T) {
	r := newReceiving(t)
	before := r.state()
	one := &sitepb.PutRequest{Versions: []*sitepb.Version{version("k")}}
	for what, c := range map[string]struct {
		name, body string
		status     int
	}{
		"unknown call":        {"erase", framed(one, "abc"), 501},
		"no body":             {"put", "", 400},
		"no message":          {"put", "\x00\x00\x00\x09abc", 400},
		"not a message":       {"put", "\x00\x00\x00\x01\xff", 400},
		"no versions":         {"put", framed(&sitepb.PutRequest{}, ""), 400},
		"too many versions":   {"put", framed(&sitepb.PutRequest{Versions: slices.Repeat([]*sitepb.Version{version("k", asMarker)}, sitepb.VersionsMax+1)}, ""), 400},
		"too little data":     {"put", framed(one, "ab"), 400},
		"too much data":       {"put", framed(one, "abcd"), 400},
		"too large":           {"put", framed(one, strings.Repeat("a", sitepb.BatchBytesMax)), 400},
		"state with data":     {"state", framed(&sitepb.StateRequest{Needs: []*sitepb.Need{{}}}, "a"), 400},
		"state without needs": {"state", framed(&sitepb.StateRequest{}, ""), 400},
		"part without key":    {"part", framed(&sitepb.PartRequest{}, ""), 400},
		"position too long":   {"compare", framed(&sitepb.CompareRequest{After: &metapb.VersionPos{Key: make([]byte, 1025)}}, ""), 400},
	} {
		if w := r.call("ann", c.name, c.body); w.Code != c.status {
			t.Errorf("%s: got %d %s, want %d", what, w.Code, w.Body, c.status)
		}
	}
	for what, change := range map[string]func(*sitepb.Version){
		"no key":            func(v *sitepb.Version) { v.Key = nil },
		"key too long":      func(v *sitepb.Version) { v.Key = []byte(strings.Repeat("k", 5000)) },
		"key not UTF-8":     func(v *sitepb.Version) { v.Key = []byte{0xff} },
		"no number":         func(v *sitepb.Version) { v.Row.Seq = 0 },
		"another counter":   func(v *sitepb.Version) { v.Row.Sync = &metapb.VersionSync{Counter: v.Row.Seq + 1} },
		"no date":           func(v *sitepb.Version) { v.Row.ModifiedMs = 0 },
		"date in a year":    func(v *sitepb.Version) { v.Row.ModifiedMs = time.Now().AddDate(1, 0, 0).UnixMilli() },
		"highest number":    func(v *sitepb.Version) { v.Row.Seq = 1<<64 - 1 },
		"marker with data":  func(v *sitepb.Version) { v.Row.DeleteMarker = true },
		"data and parts":    func(v *sitepb.Version) { v.Parts = 1 },
		"quote in the ETag": func(v *sitepb.Version) { v.Row.Etag = `"` },
		"other header":      func(v *sitepb.Version) { v.Row.Attributes.Headers = []*metapb.KV{{Name: "Set-Cookie", Value: "a"}} },
		"unknown class":     func(v *sitepb.Version) { v.Row.Attributes.StorageClass = "TAPE" },
		"unknown lock":      func(v *sitepb.Version) { v.Row.Attributes.LockMode, v.Row.Attributes.LockUntilMs = "FOREVER", 1 },
		"wrong checksum": func(v *sitepb.Version) {
			v.Row.Checksums = []*metapb.Checksum{{Algorithm: metapb.ChecksumAlgorithm_CRC32, Value: binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte("abd")))}}
		},
	} {
		if res := r.put("ann", version("k", change), "abc"); res.Outcome != metapb.ReplicaOutcome_REPLICA_REJECTED && res.Outcome != metapb.ReplicaOutcome_REPLICA_AHEAD || res.Error == "" {
			t.Errorf("%s: got %v, want REJECTED or AHEAD with a reason", what, res)
		}
	}
	if after := r.state(); after != before {
		t.Errorf("the bucket has changed: %s", after)
	}
	if res := r.put("ann", version("k"), "abc"); res.Outcome != metapb.ReplicaOutcome_REPLICA_STORED {
		t.Errorf("without a fault: %v", res)
	}
	if w := r.send("ann", "GET", "/copy/k", ""); w.Body.String() != "abc" || w.Header().Get("X-Amz-Replication-Status") != "REPLICA" {
		t.Errorf("got %v %s, want abc with the status REPLICA", w.Header(), w.Body)
	}
}

// Each kind of change needs all of its permissions and no others, and has its audit
// record whether it is allowed or not.
func TestReplicaCallsNeedExactlyTheirPermissions(t *testing.T) {
	r := newReceiving(t)
	all := []string{"ReplicateObject", "ReplicateTags", "ReplicateDelete", "DeleteObjectVersion", "PutObject", "DeleteObject"}
	tagged := func(v *sitepb.Version) { v.Row.Attributes.Tags = []*metapb.KV{{Name: "a", Value: "b"}} }
	sameCounterLater := func(v *sitepb.Version) { v.Row.Nonce, v.Row.ModifiedMs = v.Row.Nonce+1, 1_600_000_000_000 }
	null := func(seq uint64) func(*sitepb.Version) {
		return func(v *sitepb.Version) { v.Row.NullVersion, v.Row.Seq, v.Row.ModifiedMs = true, seq, int64(seq)*1000 }
	}
	for _, c := range []struct {
		v                   *sitepb.Version
		data, needs, record string
	}{
		{version("a"), "abc", "ReplicateObject", "a written=true marker=false id=true "},
		{version("b", tagged), "abc", "ReplicateObject+ReplicateTags", "b written=true marker=false id=true "},
		{version("c", asMarker), "", "ReplicateDelete", "c written=false marker=true id=false "},
		{version("a", asTombstone), "", "ReplicateDelete+DeleteObjectVersion", "a written=false marker=false id=true "},
		{version("n", null(7)), "abc", "ReplicateObject", "n written=true marker=false id=true "},
		{version("n", null(8)), "xyz", "ReplicateObject", "n written=true marker=false id=true "}, // the other one gets an ID, and stays
		{version("n", null(8), sameCounterLater), "xyz", "ReplicateObject", "n written=true marker=false id=true "},
	} {
		before, lacking := r.state(), []string{"bob"}
		for need := range strings.SplitSeq(c.needs, "+") {
			lacking = append(lacking, strings.Join(slices.DeleteFunc(slices.Clone(all), func(a string) bool { return a == need }), "+"))
		}
		for _, who := range lacking {
			if res := r.put(who, c.v, c.data); res.Outcome != metapb.ReplicaOutcome_REPLICA_REJECTED || !slices.Equal(r.records.keys, []string{c.record + "AccessDenied"}) || r.state() != before {
				t.Errorf("%s sends %v: %v; records %q", who, c.v, res, r.records.keys)
			}
		}
		if res := r.put(c.needs, c.v, c.data); res.Outcome != metapb.ReplicaOutcome_REPLICA_STORED || !r.records.data || !slices.Equal(r.records.keys, []string{c.record}) || r.state() == before {
			t.Errorf("%s sends %v: %v; records %q", c.needs, c.v, res, r.records.keys)
		}
	}

	parts := version("parts", inParts)
	upload := r.put("ReplicateObject", parts, "").Upload
	for _, c := range []struct{ name, body, needs string }{
		{"state", framed(&sitepb.StateRequest{Needs: []*sitepb.Need{{}}}, ""), "ReplicateObject"},
		{"compare", framed(&sitepb.CompareRequest{}, ""), "ListBucketVersions"},
		{"part", framed(&sitepb.PartRequest{Key: parts.Key, Upload: upload, Part: &metapb.PartRow{Number: 1, Size: 3, Etag: "ab"}}, "abc"), "ReplicateObject"},
		{"complete", framed(&sitepb.CompleteRequest{Version: parts, Upload: upload}, ""), "ReplicateObject"},
	} {
		state := func() string {
			return fmt.Sprint(r.state(), r.put("ReplicateObject", parts, "").Parts) // clients cannot list the upload
		}
		before := state()
		for _, who := range []string{"nobody", "bob", "PutObject+GetObject+ListBucket+ReplicateDelete"} {
			w := r.call(who, c.name, c.body)
			text := w.Body.String() // it names the permission, but not what the policies say
			if !strings.Contains(text, "Access Denied") || who != "nobody" && !strings.Contains(text, "s3:"+c.needs) || strings.Contains(text, "statement") || state() != before {
				t.Errorf("%s calls %s: %d %q", who, c.name, w.Code, w.Body)
			}
		}
		if w := r.call(c.needs, c.name, c.body); w.Code != 200 {
			t.Errorf("%s calls %s: %d %q", c.needs, c.name, w.Code, w.Body)
		}
	}
	if w := r.send("ann", "GET", "/copy/parts", ""); w.Body.String() != "abc" {
		t.Errorf("got %d %s, want abc", w.Code, w.Body)
	}
}

// oneSite implements s3api.RemoteSites with ann's site "east", and counts the tests of destinations.
type oneSite struct{ checked int }

func (*oneSite) Names(context.Context) ([]string, error) { return []string{"east"}, nil }
func (*oneSite) Owner() string                           { return "ann-id" }
func (s *oneSite) CheckRules(context.Context, string, *metapb.ReplicationConfig) error {
	s.checked++
	return nil
}

// A user cannot send to a site what the user cannot read, or use a site
// without permission.
func TestReplicationRuleNeedsAccessToObjectsAndSite(t *testing.T) {
	r, sites := newReceiving(t), &oneSite{}
	allow := func(action, resource string) string {
		return `{"Effect":"Allow","Action":"` + action + `","Resource":"arn:aws:` + resource + `"}`
	}
	put, use, read := allow("s3:PutReplicationConfiguration", "s3:::copy"), allow("cairn:UseSite", "cairn:::site/east"), allow("s3:GetObjectVersion", "s3:::copy/in/*")
	for _, c := range []struct {
		statements []string
		status     int
	}{
		{[]string{use, read}, 403},
		{[]string{put, read}, 403},
		{[]string{put, use}, 403},
		{[]string{put, read, allow("cairn:UseSite", "cairn:::site/west")}, 403},
		{[]string{put, use, allow("s3:GetObjectVersion", "s3:::copy/in/a/*")}, 403},
		{[]string{put, use, read}, 200},
	} {
		p, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":[` + strings.Join(c.statements, ",") + `]}`))
		if err != nil {
			t.Fatal(err)
		}
		secret, user, _ := userWith("GetObject")
		user.Identity.Policies[0] = p
		h, err := s3api.New(s3api.Config{Accounts: func(string) (string, objects.Account, bool) { return secret, user, true }, RemoteSites: sites}, r.core.Objects)
		if err != nil {
			t.Fatal(err)
		}
		w := (&door{t: t, h: h}).send("user", "PUT", "/copy?replication", `<ReplicationConfiguration><Role/><Rule><Prefix>in/</Prefix><Status>Disabled</Status>`+
			`<Destination><Bucket>arn:aws:s3:::other</Bucket></Destination></Rule></ReplicationConfiguration>`)
		stored := r.send("ann", "GET", "/copy?replication", "").Code == 200
		if allowed := c.status == 200; w.Code != c.status || stored != allowed || sites.checked > 0 != allowed {
			t.Errorf("%s: %d %s; stored: %t; %d tests of the destination", c.statements, w.Code, w.Body, stored, sites.checked)
		}
	}
}

// FuzzReplicaCall checks that no call causes an internal error, or leaves a version that cannot be read.
func FuzzReplicaCall(f *testing.F) {
	calls := []string{sitepb.CallPut, sitepb.CallState, sitepb.CallPart, sitepb.CallComplete, sitepb.CallCompare}
	f.Add(uint8(0), framed(&sitepb.PutRequest{Versions: []*sitepb.Version{version("a"), version("b", asMarker), version("a", asTombstone), version("c", inParts), version("d"), {}}}, "abcabc"))
	f.Add(uint8(1), framed(&sitepb.StateRequest{Needs: []*sitepb.Need{{Prefix: "a", DeleteMarkers: true, KmsKey: "alias/a"}}}, ""))
	f.Add(uint8(2), framed(&sitepb.PartRequest{Key: []byte("c"), Upload: storage.UploadID{Seq: 1, Nonce: 9}.String(), Part: &metapb.PartRow{Number: 1, Size: 3, Etag: "ab"}}, "abc"))
	f.Add(uint8(3), framed(&sitepb.CompleteRequest{Version: version("c", inParts), Upload: storage.UploadID{Seq: 1, Nonce: 9}.String()}, ""))
	f.Add(uint8(4), framed(&sitepb.CompareRequest{After: &metapb.VersionPos{Key: []byte("b"), Seq: 1}, Through: &metapb.VersionPos{Key: []byte("a")}}, ""))
	f.Fuzz(func(t *testing.T, call uint8, body string) {
		r := newReceiving(t)
		if w := r.call("ann", calls[int(call)%len(calls)], body); w.Code >= 500 && w.Code != 501 {
			t.Fatalf("got %d %s, want no server error except 501", w.Code, w.Body)
		}
		list, err := r.core.Objects.ListVersions(t.Context(), objects.Account{ID: "ann-id"}, &objects.ListVersionsInput{Bucket: "copy", Max: 1000})
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range list.Versions {
			w := r.send("ann", "GET", "/copy/"+sigv4.EscapePath(string(v.Key))+"?versionId="+v.VersionID, "")
			if w.Code >= 500 || w.Code == 200 && int64(w.Body.Len()) != v.Size {
				t.Fatalf("%+v: got %d %q, want no server error, and the listed size on success", v, w.Code, w.Body)
			}
		}
	})
}

func (*oneSite) Format() topology.Format { return topology.FormatNewest }
