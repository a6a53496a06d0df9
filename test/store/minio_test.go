package store

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"cairn/cluster/meta/metaclient"
	"cairn/s3api"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
	"cairn/test/testkit"
)

const (
	snowball = "X-Amz-Meta-Snowball-Auto-Extract:true"
	force    = "X-Minio-Force-Delete:true"
)

// recorded is an audit that keeps "OPERATION KEY STATUS" of each request and of each key in it.
type recorded struct {
	mu    sync.Mutex
	lines []string
}

func (*recorded) Wanted() s3api.Moment { return s3api.BeforeResponse }
func (*recorded) Admit() error         { return nil }
func (*recorded) End(*s3api.Call)      {}

func (r *recorded) BeforeResponse(c *s3api.Call) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, fmt.Sprint(c.AccessKey, " ", c.Operation, " ", c.Key, " ", c.Status))
	for _, k := range c.Keys {
		r.lines = append(r.lines, fmt.Sprint(c.AccessKey, " ", c.Operation, " ", k.Key, " ", k.ErrorCode))
	}
	return nil
}

// modes is one store with the bucket "data", in and outside the mode for MinIO's clients. "ann" owns the bucket. Her
// user "limited" may do everything, except with the keys secret/* and with the tags of the keys untagged/*.
type modes struct {
	door
	plain door
	audit *recorded
	store *objects.Store
	meta  *metaclient.Client
}

func openModes(t *testing.T) *modes {
	c, _ := open(t)
	p, err := policy.ParseIdentity([]byte(`{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"},{"Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::data/secret/*"},
		{"Effect":"Deny","Action":"s3:*Tagging","Resource":"arn:aws:s3:::data/untagged/*"}]}`))
	testkit.Must(t, err)
	n := policy.AccountNumber("ann-id")
	users := map[string]*policy.Identity{"limited": {Account: "ann-id", Number: n, ARN: "arn:aws:iam::" + n + ":user/u", UserID: "AIDAU", Name: "u", Type: "User", Policies: []*policy.Policy{p}}}
	m := &modes{t: t, plain: door{t: t}, audit: &recorded{}, store: c.Objects, meta: c.Meta}
	cfg := s3api.Config{Audit: m.audit, XMLBytesMax: 16 << 20, Accounts: func(key string) (string, objects.Account, bool) {
		return "secret", objects.Account{ID: "ann-id", DisplayName: key, Identity: users[key]}, true
	}}
	m.plain.h, err = s3api.New(cfg, c.Objects)
	testkit.Must(t, err)
	cfg.MinIO = &s3api.MinIO{Ready: c.Ready}
	m.h, err = s3api.New(cfg, c.Objects)
	testkit.Must(t, err)
	m.want(200, "ann", "PUT", "/data", "")
	return m
}

// want sends a request that must get this status, and returns the response's body.
func (d *door) want(status int, who, method, target, body string, headers ...string) string {
	d.t.Helper()
	w := d.send(who, method, target, body, headers...)
	if w.Code != status {
		d.t.Fatalf("%s %s: %d, want %d: %.500s", method, target, w.Code, status, w.Body)
	}
	return w.Body.String()
}

// A 404 must not show which of the keys that get 403 exist.
func TestOnlyReadersOfAnyObjectSeeThatAKeyIsMissing(t *testing.T) {
	m := openModes(t)
	m.want(204, "ann", "PUT", "/data?policy", `{"Statement":[
		{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":["arn:aws:s3:::data/open/*","arn:aws:s3:::data/tagged/*"]},
		{"Effect":"Allow","Principal":"*","Action":"s3:GetObjectTagging","Resource":"arn:aws:s3:::data/*"},
		{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::data/tagged/*",
			"Condition":{"StringEquals":{"s3:ExistingObjectTag/secret":"yes"}}}]}`)
	m.plain.want(403, "nobody", "GET", "/data/open/absent", "")
	m.want(404, "nobody", "GET", "/data/open/absent", "")
	for _, target := range []string{"/data/closed/absent", "/data/closed/absent?tagging", "/data/tagged/absent"} {
		m.want(403, "nobody", "GET", target, "")
	}
	m.want(200, "ann", "PUT", "/data?ownershipControls",
		"<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>")
	m.want(403, "nobody", "GET", "/data/open/absent", "") // an object there could belong to another account
}

// holds checks the keys of all versions in the bucket.
func (m *modes) holds(want string) {
	m.t.Helper()
	var keys []string
	for _, k := range regexp.MustCompile(`<Key>(.*?)</Key>`).FindAllStringSubmatch(m.want(200, "ann", "GET", "/data?versions", ""), -1) {
		keys = append(keys, k[1])
	}
	if got := strings.Join(keys, " "); got != want {
		m.t.Fatalf("the bucket contains %.200q, want %q", got, want)
	}
}

// entry is an entry of a tar archive.
type entry struct {
	tar.Header
	text string
}

func file(name, text string) entry { return entry{tar.Header{Name: name}, text} }

func archive(t *testing.T, entries ...entry) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		e.Size = int64(len(e.text))
		testkit.Must(t, w.WriteHeader(&e.Header))
		_, err := io.WriteString(w, e.text)
		testkit.Must(t, err)
	}
	testkit.Must(t, w.Flush()) // minio-go writes no end marker
	return b.String()
}

func TestSnowballArchivesAreExtracted(t *testing.T) {
	m := openModes(t)
	large := strings.Repeat("large", 100_000)
	plain := archive(t, file("./a", "first"), entry{Name: "dir/", Typeflag: tar.TypeDir}, file("dir/large", large),
		entry{tar.Header{Name: "b", PAXRecords: map[string]string{"minio.metadata.Content-Type": "text/csv", "minio.metadata.X-Amz-Meta-Own": "1"}}, "second"})
	for name, compress := range map[string]func(io.Writer) io.WriteCloser{
		"none": nil,
		"gzip": func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) },
		"s2":   func(w io.Writer) io.WriteCloser { return s2.NewWriter(w) },
		"zstd": func(w io.Writer) io.WriteCloser { z, _ := zstd.NewWriter(w); return z },
	} {
		body := plain
		if compress != nil {
			var b bytes.Buffer
			w := compress(&b)
			io.WriteString(w, plain)
			testkit.Must(t, w.Close())
			body = b.String()
		}
		m.want(200, "limited", "PUT", "/data/snowball.tar", body, snowball, "X-Amz-Meta-All:"+name, "Content-Type:application/x-tar")
		m.holds("a b dir/ dir/large")
		w := m.send("ann", "GET", "/data/b", "")
		if h := w.Header(); w.Body.String() != "second" || h.Get("Content-Type") != "text/csv" || h.Get("X-Amz-Meta-Own") != "1" || h.Get("X-Amz-Meta-All") != name || h.Get("X-Amz-Meta-Snowball-Auto-Extract") != "" {
			t.Errorf("%s: got %q %v, want the entry's content and type, and its own and the archive's metadata", name, w.Body, h)
		}
		if m.want(200, "ann", "GET", "/data/dir/large", "") != large {
			t.Errorf("%s: the large entry differs, want it as in the archive", name)
		}
	}
	if !slices.Contains(m.audit.lines, "limited PutObject dir/large 200") {
		t.Errorf("an entry has no audit record: %q", m.audit.lines)
	}

	var same []entry
	for i := range 40 {
		same = append(same, file("same", fmt.Sprint(i)))
	}
	m.want(200, "ann", "PUT", "/data/x.tar", archive(t, same...), snowball, "X-Amz-Meta-Minio-Snowball-Prefix:under/")
	if got := m.want(200, "ann", "GET", "/data/under/same", ""); got != "39" {
		t.Errorf("entry %s has won, not the last", got)
	}
}

func TestInvalidSnowballArchivesAreRejected(t *testing.T) {
	m := openModes(t)
	first := file("first", "text")
	with := func(name, record, value string) string {
		return archive(t, first, entry{tar.Header{Name: name, PAXRecords: map[string]string{record: value}}, "text"})
	}
	var huge bytes.Buffer
	testkit.Must(t, tar.NewWriter(&huge).WriteHeader(&tar.Header{Name: "huge", Size: 2 << 30}))
	for _, c := range []struct {
		status     int
		says, body string
		headers    []string
	}{
		{403, "<Key>secret/a</Key>", archive(t, first, file("secret/a", "")), nil},
		{403, "<Key>untagged/a</Key>", with("untagged/a", "minio.metadata.X-Amz-Tagging", "a=b"), nil},
		{400, "KeyTooLong", archive(t, first, file(strings.Repeat("k", 1025), "")), nil},
		{400, "neither a file nor a directory", archive(t, first, entry{Name: "link", Linkname: "first", Typeflag: tar.TypeSymlink}), nil},
		{400, "unexpected EOF", archive(t, first, file("cut", "text"))[:1538], nil},
		{400, "invalid tar header", strings.Repeat("no archive", 100), nil},
		{400, "more than 1 GiB", archive(t, first) + huge.String(), nil},
		{400, "--buffer-bytes", strings.Repeat("x", 8<<20+1), nil},
		{400, "BadDigest", archive(t, first), []string{"Content-Md5:AAAAAAAAAAAAAAAAAAAAAA=="}},
		{501, "cairn import", with("b", "minio.versionId", "1"), nil},
	} {
		if got := m.want(c.status, "limited", "PUT", "/data/snowball.tar", c.body, append(c.headers, snowball)...); !strings.Contains(got, c.says) {
			t.Errorf("want %q in %s", c.says, got)
		}
		m.holds("")
	}
	m.want(403, "nobody", "PUT", "/data/snowball.tar", archive(t, first), snowball)
	m.plain.want(501, "ann", "PUT", "/data/snowball-upload-1.tar", archive(t, first), snowball, "User-Agent:MinIO (linux; amd64) minio-go/v7")
	m.holds("")
	m.plain.want(200, "ann", "PUT", "/data/snowball.tar", archive(t, first), snowball) // metadata, as at AWS
	m.holds("snowball.tar")
}

func TestForceDeleteRemovesAndAuditsEveryKey(t *testing.T) {
	for _, versioned := range []bool{false, true} {
		m := openModes(t)
		for _, key := range []string{"di", "dir", "dir-x", "dir/a", "dirx", "secret/a"} {
			m.want(200, "ann", "PUT", "/data/"+key, "")
		}
		many := make([]entry, 1100) // more than a page
		for i := range many {
			many[i] = file(fmt.Sprint("dir/many/", i), "")
		}
		if versioned {
			m.want(200, "ann", "PUT", "/data?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
			m.want(204, "ann", "DELETE", "/data/dir", "")
			many = slices.Repeat([]entry{file("dir/a", "")}, len(many))
		}
		m.want(200, "ann", "PUT", "/data/many.tar", archive(t, many...), snowball)

		m.plain.want(501, "ann", "DELETE", "/data/di", "", force)
		m.plain.want(501, "ann", "DELETE", "/data", "", force)
		m.want(403, "nobody", "DELETE", "/data/di", "", force)
		m.want(400, "ann", "DELETE", "/data/di?versionId=null", "", force)
		m.want(204, "limited", "DELETE", "/data/dir", "", force)
		m.holds("di dir-x dirx secret/a")
		if !slices.Contains(m.audit.lines, "limited DeleteObjects dir/a ") {
			t.Error("a deleted key has no audit record")
		}
		if got := m.want(403, "limited", "DELETE", "/data", "", force); !strings.Contains(got, "<Key>secret/a</Key>") {
			t.Errorf("got %s, want an error that names the key secret/a", got)
		}
		m.holds("secret/a")
		m.want(204, "ann", "DELETE", "/data", "", force)
		m.want(404, "ann", "GET", "/data", "")
	}
}

func TestForceDeleteKeepsProtectedObjects(t *testing.T) {
	m := openModes(t)
	m.want(200, "ann", "PUT", "/locked", "", "X-Amz-Bucket-Object-Lock-Enabled:true")
	m.want(200, "ann", "PUT", "/locked/dir/free", "")
	m.want(400, "ann", "DELETE", "/locked/dir", "", force)
	m.want(400, "ann", "DELETE", "/locked", "", force, "X-Amz-Bypass-Governance-Retention:true")
	m.want(200, "ann", "GET", "/locked/dir/free", "")

	m.want(200, "ann", "PUT", "/data/a", "")
	m.want(204, "ann", "PUT", "/data?policy", `{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:DeleteBucket","Resource":"arn:aws:s3:::data"}}`)
	m.want(403, "ann", "DELETE", "/data", "", force)
	m.holds("a")
	m.want(200, "ann", "PUT", "/empty", "")
	m.plain.want(204, "ann", "DELETE", "/empty", "", force) // the header has nothing to do
}

func TestListingWithMetadataWorksOnlyInMinIOMode(t *testing.T) {
	m := openModes(t)
	for _, key := range []string{"open", "secret/a", "untagged/a"} {
		m.want(200, "ann", "PUT", "/data/"+key, "", "Content-Type:text/csv", "X-Amz-Meta-Of-Key:<"+key, "X-Amz-Meta-No*element:x", "X-Amz-Tagging:of="+key)
	}
	for _, target := range []string{"/data?list-type=2&metadata=true", "/data?metadata=true&versions="} {
		got := strings.Join(regexp.MustCompile(`<UserMetadata>.*?</UserMetadata>|<UserTags>.*?</UserTags>`).FindAllString(m.want(200, "limited", "GET", target, ""), -1), "")
		want := "<UserMetadata><content-type>text/csv</content-type><X-Amz-Meta-Of-Key>&lt;open</X-Amz-Meta-Of-Key></UserMetadata><UserTags>of=open</UserTags>" +
			"<UserMetadata><content-type>text/csv</content-type><X-Amz-Meta-Of-Key>&lt;untagged/a</X-Amz-Meta-Of-Key></UserMetadata>"
		if got != want {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
		if got := m.plain.want(200, "ann", "GET", target, ""); strings.Contains(got, "User") {
			t.Errorf("%s outside the mode: %s", target, got)
		}
	}
}
