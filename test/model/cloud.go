package model

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api/auth/sigv4"
	"cairn/test/testkit/provider"
)

const (
	cloudName     = "cloud" // of the host, and of the site in each store
	cloudPageKeys = 20      // so that listings have several pages
	retrievalTime = 30 * time.Second
)

// cloud is a provider of buckets. Its files are in memory, so its days cost nothing, and it sees who changes them: see
// cloudrules.go. It is safe for concurrent use.
type cloud struct {
	keys sigv4.Keys

	mu      sync.Mutex
	buckets map[string]bool
	files   map[string]*cloudFile    // by BUCKET/KEY
	users   map[string]*offsiteStore // by host
	rights  map[*offsiteStore]rights // what the design allows each of them now
	only    map[*offsiteStore]string // the one bucket that exists for a store; no entry: all do
	reads   map[*offsiteStore]int    // of packs
	writes  int
	deletes int
	refuses func(r *http.Request) int // returns the status of an outage, or 0; nil: there is none
	pause   *cloudPause
	broken  []Failure // rules, since the last call of takeFindings
	checked []string
}

// cloudFile is an object at the provider.
type cloudFile struct {
	bucket, key string
	content     []byte
	written     time.Time
	serial      int // orders the writes, of which many can have the same simulated time
	by          *offsiteStore

	// Faults:
	hidden    bool
	damagedAt int // the offset of a flipped bit, plus 1
	archived  bool
	retrieved time.Time // when an archived file becomes readable; zero: no retrieval was requested
}

// cloudPause delays one write, so that something else happens in the middle of a round or move.
type cloudPause struct {
	of      *offsiteStore
	left    int  // writes until then
	applied bool // only the response waits
	reached chan struct{}
	resume  chan struct{}
}

func (w *world) startCloud() *cloud {
	c := &cloud{
		keys:    sigv4.Keys{AccessKey: "CLOUDUSER", SecretKey: "key-of-the-cloud"},
		buckets: map[string]bool{backupBucket: true, tierBucket: true}, files: map[string]*cloudFile{},
		users: map[string]*offsiteStore{}, rights: map[*offsiteStore]rights{}, reads: map[*offsiteStore]int{},
		only: map[*offsiteStore]string{},
	}
	front := provider.New(provider.Profile{Server: cloudName}, c.keys)
	front.SetFault(c.refusal)
	listener, err := w.network.Host(netsim.Place{Node: cloudName, Zone: cloudName}).Listen(cloudName + ":9000")
	must(err)
	go http.Serve(listener, front.Handler(c)) // until the process ends
	return c
}

// change calls fn while no request is served.
func (c *cloud) change(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

// find returns copies of the files whose BUCKET/KEY begins with a prefix, in the order of their names.
func (c *cloud) find(prefix string) (found []cloudFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.below(prefix) {
		found = append(found, *f)
	}
	return found
}

// below is find for a caller that holds c.mu.
func (c *cloud) below(prefix string) (found []*cloudFile) {
	for _, name := range sortedKeys(c.files) {
		if strings.HasPrefix(name, prefix) {
			found = append(found, c.files[name])
		}
	}
	return found
}

func (c *cloud) packReads(by *offsiteStore) (n int) {
	c.change(func() { n = c.reads[by] })
	return n
}

func (c *cloud) lastSerial() (n int) {
	c.change(func() { n = c.writes })
	return n
}

func (c *cloud) deleted() (n int) {
	c.change(func() { n = c.deletes })
	return n
}

func (f cloudFile) name() string { return f.bucket + "/" + f.key }

func (f *cloudFile) frozen() bool {
	return f.archived && (f.retrieved.IsZero() || time.Now().Before(f.retrieved))
}

func (c *cloud) refusal(r *http.Request) *provider.Refusal {
	codes := map[int]string{
		http.StatusServiceUnavailable: "ServiceUnavailable", http.StatusForbidden: "InvalidAccessKeyId",
		http.StatusInsufficientStorage: "QuotaExceeded",
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refuses == nil || c.refuses(r) == 0 {
		return nil
	}
	return &provider.Refusal{Status: c.refuses(r), Code: codes[c.refuses(r)]}
}

// ServeHTTP implements the part of the S3 API that a repository needs.
func (c *cloud) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		refuse(w, http.StatusBadRequest, "IncompleteBody")
		return
	}
	host, _, _ := strings.Cut(r.RemoteAddr, ":")
	var by *offsiteStore
	var pause *cloudPause
	c.change(func() {
		by = c.users[host]
		if c.pause != nil && c.pause.of == by && (r.Method == http.MethodPut || r.Method == http.MethodDelete) {
			if c.pause.left--; c.pause.left == 0 {
				pause, c.pause = c.pause, nil
			}
		}
	})
	if pause != nil && pause.applied {
		defer pause.wait()
	} else if pause != nil {
		pause.wait()
	}
	c.change(func() { c.serve(w, r, body, by) })
}

func (p *cloudPause) wait() {
	close(p.reached)
	<-p.resume
}

func (c *cloud) serve(w http.ResponseWriter, r *http.Request, body []byte, by *offsiteStore) {
	name := strings.TrimPrefix(r.URL.Path, "/")
	bucket, key, _ := strings.Cut(name, "/")
	switch f := c.files[name]; {
	case bucket == "": // the key is limited to its buckets
		refuse(w, http.StatusForbidden, "AccessDenied")
	case !c.buckets[bucket], cmp.Or(c.only[by], bucket) != bucket:
		refuse(w, http.StatusNotFound, "NoSuchBucket")
	case key == "" && r.URL.Query().Has("list-type"):
		c.list(w, bucket, r.URL.Query())
	case key == "":
		refuse(w, http.StatusNotImplemented, "NotImplemented")
	case r.Method == http.MethodPut:
		c.writes++
		added := &cloudFile{bucket: bucket, key: key, content: body, written: time.Now(), serial: c.writes, by: by}
		c.checkWrite(added)
		c.files[name] = added
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, md5.Sum(body)))
	case r.Method == http.MethodDelete:
		if f != nil {
			c.checkDelete(f, by)
			c.deletes++
		}
		delete(c.files, name)
		w.WriteHeader(http.StatusNoContent)
	case f == nil || f.hidden:
		refuse(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodPost:
		f.retrieve(w)
	case f.frozen():
		refuse(w, http.StatusForbidden, "InvalidObjectState")
	default:
		if strings.HasPrefix(key, packsFolder) {
			c.reads[by]++
		}
		content := f.content
		if f.damagedAt > 0 {
			content = bytes.Clone(content)
			content[f.damagedAt-1] ^= 1
		}
		http.ServeContent(w, r, "", f.written, bytes.NewReader(content))
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
}

// retrieve responds to RestoreObject.
func (f *cloudFile) retrieve(w http.ResponseWriter) {
	switch {
	case !f.archived:
		refuse(w, http.StatusForbidden, "InvalidObjectState")
	case f.retrieved.IsZero():
		f.retrieved = time.Now().Add(retrievalTime)
		w.WriteHeader(http.StatusAccepted)
	case f.frozen():
		refuse(w, http.StatusConflict, "RestoreAlreadyInProgress")
	}
}

func (c *cloud) list(w http.ResponseWriter, bucket string, q url.Values) {
	after := max(q.Get("continuation-token"), q.Get("start-after"))
	page := filter(c.below(bucket+"/"+q.Get("prefix")), func(f *cloudFile) bool { return f.key > after && !f.hidden })
	fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated>", len(page) > cloudPageKeys)
	if len(page) > cloudPageKeys {
		page = page[:cloudPageKeys]
		fmt.Fprintf(w, "<NextContinuationToken>%s</NextContinuationToken>", html.EscapeString(page[cloudPageKeys-1].key))
	}
	for _, f := range page {
		class := "STANDARD"
		if f.archived {
			class = "GLACIER"
		}
		fmt.Fprintf(w, "<Contents><Key>%s</Key><LastModified>%s</LastModified><Size>%d</Size><StorageClass>%s</StorageClass></Contents>",
			html.EscapeString(f.key), f.written.UTC().Format(time.RFC3339), len(f.content), class)
	}
	fmt.Fprint(w, "</ListBucketResult>")
}
