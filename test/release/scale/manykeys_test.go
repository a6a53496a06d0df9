//go:build scale

package scale

import (
	"bytes"
	"encoding/binary"
	"encoding/xml"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/raftlog"
	"cairn/proto/metapb"
	"cairn/server"
	"cairn/server/config"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/servertest"
)

var (
	keysFlag        = flag.Int("keys", 10_000_000, "keys of the large bucket of TestManyKeys")
	keysProfileFlag = flag.String("keys-profile", "", "file for a CPU profile of what TestManyKeys asks of the large bucket")
)

// The buckets of TestManyKeys. fullBucket has enough for every page to be full, so that what differs from the large one
// is the number of keys alone.
const (
	largeBucket = "large"
	fullBucket  = "full"
	tenBucket   = "ten"
	fullKeys    = 10_000
	template    = "template"
	rootKey     = "ROOTKEY"
	rootSecret  = "root-secret"
)

// TestManyKeys opens a bucket of 10 million keys as people do, in the console and by S3, and beside it one of 10,000
// and one of ten: the pages must cost the same. Half of the keys lie in folders of a thousand, half in one folder.
//
// The keys are not uploaded: each is a copy of the row of one object that was, written into the store's state while no
// server has it open. With 10 million that takes a minute or two on two cores, and 2 GB of disk:
//
//	go test -tags scale -count=1 -v -run '^TestManyKeys$' ./test/release/scale
func TestManyKeys(t *testing.T) {
	dir := filepath.Join(*dirFlag, "keys")
	if *dirFlag == "" {
		dir = t.TempDir()
	}
	buckets := map[string]int{largeBucket: *keysFlag, fullBucket: fullKeys, tenBucket: 10}
	p := visit(t, dir)
	for name := range buckets {
		if _, err := p.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name}); err != nil {
			t.Fatal(err)
		}
		if _, err := p.s3.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &name, Key: aws.String(template + name), Body: strings.NewReader("0123456789abcdef")}); err != nil {
			t.Fatal(err)
		}
	}
	p.leave()
	began := time.Now()
	copyKeys(t, dir, buckets)
	t.Logf("%d keys written in %v, disk %s", *keysFlag, time.Since(began).Round(time.Millisecond), diskUse(dir))
	began = time.Now()
	p = visit(t, dir)
	defer p.leave()
	t.Logf("the server is there after %v", time.Since(began).Round(time.Millisecond))

	p.wantCounts(buckets)
	calm(t)
	if *keysProfileFlag != "" {
		f, err := os.Create(*keysProfileFlag)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			t.Fatal(err)
		}
		defer pprof.StopCPUProfile()
	}
	p.compare("the list of buckets with sizes", func(string) int { return p.usage() }, largeBucket)
	p.compare("first page, of folders", func(b string) int { return p.page(b, url.Values{"max-keys": {"200"}}) }, largeBucket, fullBucket, tenBucket)
	p.compare("first page, of objects", func(b string) int { return p.page(b, url.Values{"max-keys": {"200"}, "prefix": {"flat/"}}) }, largeBucket, fullBucket, tenBucket)
	p.compare("a next page", func(b string) int {
		return p.page(b, url.Values{"max-keys": {"1000"}, "prefix": {"flat/"}, "start-after": {flatKey(buckets[b] / 4)}})
	}, largeBucket, fullBucket)
	p.compare("what begins with", func(b string) int {
		return p.page(b, url.Values{"max-keys": {"200"}, "prefix": {flatKey(buckets[b] / 4)[:len(flatKey(0))-2]}})
	}, largeBucket, fullBucket)
	p.compare("with what was deleted", func(b string) int {
		return p.page(b, url.Values{"versions": {""}, "max-keys": {"200"}, "prefix": {"flat/"}})
	}, largeBucket, fullBucket, tenBucket)
	p.compare("by S3, 1000 keys", func(b string) int {
		out, err := p.s3.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &b})
		if err != nil {
			t.Fatal(err)
		}
		return len(out.Contents)
	}, largeBucket, fullBucket, tenBucket)
	p.searches(t, *keysFlag)
}

func flatKey(i int) string { return fmt.Sprintf("flat/k%09d", i) }

// folderKey is one of a bucket with n keys, whose folders hold up to a thousand: the others have enough folders for a
// page, too.
func folderKey(i, n int) string { return fmt.Sprintf("d%05d/k%09d", i/max(1, min(1000, n/1000)), i) }

// copyKeys gives each bucket so many keys, by copies of its template's row, and counts them.
func copyKeys(t *testing.T, dir string, buckets map[string]int) {
	t.Helper()
	var state string
	if err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == "state" {
			state = path
		}
		return err
	}); err != nil || state == "" {
		t.Fatalf("no state below %s: %v", dir, err)
	}
	e, err := raftlog.OpenEngine(raftlog.EngineOptions{FS: vfsx.OS(), Dir: state, DisableWAL: true, MemTableBytes: 64 << 20, BloomBits: 10, TableBounds: rangestate.TableBounds()})
	if err != nil {
		t.Fatal(err)
	}
	db := e.DB()
	for name, n := range buckets {
		bucket, row := templateOf(t, db, name)
		head := append([]byte{'c'}, bucket...)
		batch := db.NewBatch()
		put := func(key string) {
			if err := batch.Set(append(head[:len(head):len(head)], key...), row, nil); err != nil {
				t.Fatal(err)
			}
			if batch.Len() > 4<<20 {
				if err := batch.Commit(pebble.NoSync); err != nil {
					t.Fatal(err)
				}
				batch = db.NewBatch()
			}
		}
		for i := range n / 2 {
			put(folderKey(i, n))
		}
		for i := range n - n/2 {
			put(flatKey(i))
		}
		if err := batch.Commit(pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		count(t, db, bucket, int64(n))
	}
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

// templateOf answers the id of a bucket, as rows have it, and the row of its only object. Package rangestate says how
// rows lie.
func templateOf(t *testing.T, db *pebble.DB, name string) (bucket, row []byte) {
	t.Helper()
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{'c'}, UpperBound: []byte{'d'}})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		if string(it.Key()[9:]) == template+name {
			return bytes.Clone(it.Key()[1:9]), bytes.Clone(it.Value())
		}
	}
	t.Fatalf("no object in %s: %v", name, it.Error())
	return nil, nil
}

// count adds n copies of the only object to the counters of its bucket.
func count(t *testing.T, db *pebble.DB, bucket []byte, n int64) {
	t.Helper()
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{'G'}, UpperBound: []byte{'H'}})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		key := it.Key()
		if len(key) < 18 || key[9] != 'c' || !bytes.Equal(key[10:18], bucket) {
			continue
		}
		var row metapb.CounterRow
		if err := row.UnmarshalVT(it.Value()); err != nil {
			t.Fatal(err)
		}
		row.Objects, row.Bytes, row.Versions = row.Objects*(n+1), row.Bytes*(n+1), row.Versions*(n+1)
		value, err := row.MarshalVT()
		if err == nil {
			err = db.Set(key, value, pebble.NoSync)
		}
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("bucket %d is not counted: %v", binary.BigEndian.Uint64(bucket), it.Error())
}

// visitor is who has signed in to the console of a server in this process, and has its root keys.
type visitor struct {
	*testing.T
	console string
	http    http.Client
	s3      *s3.Client
	leave   func()
}

// visit starts a server in a folder and signs in.
func visit(t *testing.T, dir string) *visitor {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Reserve = dir, 1
	cfg.Listen, cfg.AdminListen, cfg.ConsoleListen = "127.0.0.1:0", "127.0.0.1:0", ports.Reserve(t)
	cfg.RootAccessKey, cfg.RootSecretKey = rootKey, rootSecret
	s := servertest.Start(t, cfg, server.Env{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	v := &visitor{T: t, console: "http://" + cfg.ConsoleListen + "/api/", http: http.Client{Jar: jar}}
	v.leave = s.Stop
	for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		status, text := v.ask(http.MethodPost, "session", fmt.Sprintf(`{"name":%q,"secret":%q}`, rootKey, rootSecret))
		if status == http.StatusOK {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("nobody can sign in: %d %s", status, text)
		}
	}
	at, _ := s.Addrs()
	v.s3 = s3.New(s3.Options{BaseEndpoint: aws.String("http://" + at.String()), Region: cfg.Region, UsePathStyle: true, Credentials: credentials.NewStaticCredentialsProvider(rootKey, rootSecret, "")})
	return v
}

// ask is a request as the console's pages send it. Status 0: there is no server yet.
func (v *visitor) ask(method, what, body string) (status int, text []byte) {
	v.Helper()
	r, err := http.NewRequestWithContext(v.Context(), method, v.console+what, strings.NewReader(body))
	if err != nil {
		v.Fatal(err)
	}
	r.Header.Set("X-Cairn-Console", "1")
	resp, err := v.http.Do(r)
	if err != nil {
		return 0, nil
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(resp.Body); err != nil {
		v.Fatal(err)
	}
	return resp.StatusCode, text
}

// page asks for what a page of a bucket shows and answers how many entries there are.
func (v *visitor) page(bucket string, ask url.Values) int {
	v.Helper()
	if !ask.Has("versions") {
		ask.Set("list-type", "2")
	}
	ask.Set("delimiter", "/")
	ask.Set("encoding-type", "url")
	status, text := v.ask(http.MethodGet, "s3?"+url.Values{"bucket": {bucket}, "ask": {ask.Encode()}}.Encode(), "")
	var out struct {
		Contents, Version, CommonPrefixes []struct{}
	}
	if err := xml.Unmarshal(text, &out); err != nil || status != http.StatusOK {
		v.Fatalf("%s: %d %.300s, %v", bucket, status, text, err)
	}
	return len(out.Contents) + len(out.Version) + len(out.CommonPrefixes)
}

// usage asks for the buckets and what is in them, as the first page does.
func (v *visitor) usage() int {
	v.Helper()
	status, text := v.ask(http.MethodGet, "s3", "")
	if status != http.StatusOK {
		v.Fatalf("buckets: %d %s", status, text)
	}
	if status, text = v.ask(http.MethodGet, "admin/v1/usage", ""); status != http.StatusOK {
		v.Fatalf("usage: %d %s", status, text)
	}
	return bytes.Count(text, []byte(`"bucket":{`))
}

// wantCounts: the copies are counted, and all of a bucket's can be listed up to its last one.
func (v *visitor) wantCounts(buckets map[string]int) {
	v.Helper()
	_, text := v.ask(http.MethodGet, "admin/v1/usage", "")
	for name, n := range buckets {
		if !bytes.Contains(text, fmt.Appendf(nil, `"objects":%d,`, n+1)) {
			v.Fatalf("%s: usage has no bucket of %d objects: %s", name, n+1, text)
		}
		last := flatKey(n - n/2 - 1)
		if got := v.page(name, url.Values{"prefix": {"flat/"}, "start-after": {last[:len(last)-1]}}); got != (n-n/2-1)%10+1 {
			v.Fatalf("%s: %d keys from %s on", name, got, last[:len(last)-1])
		}
	}
}

// calm waits until the store has put in order what was written at once, which no client can do to it.
func calm(t *testing.T) {
	t.Helper()
	began, used := time.Now(), cpu(t)
	for was := used; time.Since(began) < 2*time.Minute; {
		time.Sleep(time.Second)
		now := cpu(t)
		if now-was < 50*time.Millisecond {
			break
		}
		was = now
	}
	t.Logf("it has nothing more to do after %v, and %v of CPU", time.Since(began).Round(time.Second), (cpu(t) - used).Round(time.Millisecond))
}

// rounds is how often each bucket is asked: in turn, so that whatever else the machine does meets all.
const rounds = 41

// compare asks the same of several buckets and logs what an answer takes. The first one must not take longer than the
// second, which has as much to answer.
func (v *visitor) compare(what string, ask func(bucket string) int, buckets ...string) {
	v.Helper()
	took := map[string][]time.Duration{}
	entries := map[string]int{}
	for range rounds {
		for _, b := range buckets {
			began := time.Now()
			entries[b] = ask(b)
			took[b] = append(took[b], time.Since(began))
		}
	}
	line := what + ":"
	for _, b := range buckets {
		first := took[b][0]
		slices.Sort(took[b])
		line += fmt.Sprintf(" %s %.2f ms (%.2f the first time, %d entries);", b, ms(took[b][rounds/2]), ms(first), entries[b])
	}
	v.Log(strings.TrimSuffix(line, ";"))
	if len(buckets) > 1 && entries[buckets[0]] != entries[buckets[1]] {
		v.Errorf("%s: entries %v", what, entries)
	}
	if len(buckets) > 1 && took[buckets[0]][rounds/4] > 2*took[buckets[1]][rounds/4]+time.Millisecond {
		v.Errorf("%s: the bucket with more keys takes longer", what)
	}
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }
