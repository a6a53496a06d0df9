//go:build integration

package integration

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"cairn/test/testkit"
)

// writer is an application that keeps working during a migration. It owns some keys, and checks that each response
// agrees with all that it has done to them in either store.
type writer struct {
	at       atomic.Pointer[client]
	rnd      *rand.Rand
	bucket   string
	prefix   string
	versions bool

	current map[string]string    // data by key; absent: there is none
	written map[[2]string]string // data by key and version ID
	// deleted contains the keys whose last change was a permanent delete in the old store. cairn keeps a copy that it has
	// made, until the operator removes it.
	deleted map[string]bool
	ops     int
}

func newWriter(old client, seed uint64, n int, bucket string, versions bool) *writer {
	w := &writer{
		rnd: rand.New(rand.NewPCG(seed, uint64(n))), bucket: bucket, prefix: fmt.Sprintf("writer%d/", n), versions: versions,
		current: map[string]string{}, written: map[[2]string]string{}, deleted: map[string]bool{},
	}
	w.at.Store(&old)
	return w
}

// step makes one request. inOld tells whether a client is one of the old store.
func (w *writer) step(inOld func(*client) bool) error {
	c := w.at.Load()
	key := fmt.Sprint(w.prefix, "d", w.rnd.IntN(3), "/k", w.rnd.IntN(4))
	path := w.bucket + "/" + key
	w.ops++
	switch n := w.rnd.IntN(10); {
	case n < 4:
		data := fmt.Sprint(key, " ", w.ops, strings.Repeat(".", w.rnd.IntN(2)*3000))
		h, _, err := c.try("PUT", path, "", []byte(data))
		if err != nil {
			return err
		}
		if w.current[key], w.deleted[key] = data, false; w.versions {
			w.written[[2]string{key, h.Get("X-Amz-Version-Id")}] = data
		}
	case n < 6:
		if _, _, err := c.try("DELETE", path, "", nil); err != nil {
			return err
		}
		delete(w.current, key)
		w.deleted[key] = !w.versions && inOld(c)
	case n < 9:
		return w.checkKey(c, key)
	default:
		return w.checkListing(c)
	}
	return nil
}

func (w *writer) checkKey(c *client, key string) error {
	_, data, err := c.try("GET", w.bucket+"/"+key, "", nil)
	switch want, exists := w.current[key]; {
	case err != nil && statusOf(err) != http.StatusNotFound:
		return err
	case !w.deleted[key] && (exists != (err == nil) || string(data) != want):
		return fmt.Errorf("%s has %.30q in %s/%s, want %.30q", c.link.Site.Endpoint, data, w.bucket, key, want)
	}
	return nil
}

func (w *writer) checkListing(c *client) error {
	var got, want []string
	for _, e := range c.list(w.bucket, false, "&prefix="+strings.ReplaceAll(w.prefix, "/", "%2F"), 5) {
		if !w.deleted[e.Key] {
			got = append(got, e.Key)
		}
	}
	for key := range w.current {
		want = append(want, key)
	}
	if slices.Sort(want); !slices.Equal(got, want) {
		return fmt.Errorf("%s lists %q in %s, want %q", c.link.Site.Endpoint, got, w.bucket, want)
	}
	return nil
}

// checkAll checks that a store has every acknowledged operation, and no version that the writer has not written.
func (w *writer) checkAll(c client) {
	c.Helper()
	clear(w.deleted)
	testkit.Must(c.T, w.checkListing(&c))
	for key := range w.current {
		testkit.Must(c.T, w.checkKey(&c, key))
	}
	for version, data := range w.written {
		c.want(w.bucket+"/"+version[0], version[1], data)
	}
}

// importWriters runs applications until stop is called.
type importWriters struct {
	all     []*writer
	stopped atomic.Bool
	running sync.WaitGroup
}

// startWriters starts n writers in the old store, by turns in the buckets "plain" and "history" with a prefix.
func startWriters(old client, seed uint64, n int, pause time.Duration, prefix string) *importWriters {
	ws := &importWriters{}
	for i := range n {
		w := newWriter(old, seed, i, prefix+[]string{"plain", "history"}[i%2], i%2 == 1)
		ws.all = append(ws.all, w)
		ws.running.Go(func() {
			for !ws.stopped.Load() {
				if err := w.step(func(c *client) bool { return c.link == old.link }); err != nil {
					old.Error(err)
					return
				}
				time.Sleep(time.Duration(w.rnd.Int64N(int64(pause))))
			}
		})
	}
	old.Cleanup(ws.stop)
	return ws
}

func (ws *importWriters) stop() {
	ws.stopped.Store(true)
	ws.running.Wait()
}
