//go:build integration

package integration

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/migration/importer"
	"cairn/server/recovery/verify"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/wait"
)

// importWorld is an old store and a new one. It must be created in a bubble.
type importWorld struct {
	*testing.T
	old, new *importSite
	network  *memnet.Network
}

// importSite is a cluster behind a load balancer, with a client.
type importSite struct {
	client
	cluster *netcluster.Cluster

	mu       sync.Mutex
	handlers map[*core.Core]http.Handler
	faults   proxyFault
}

// proxyFault handles the requests that the import makes; next is the store.
type proxyFault func(w http.ResponseWriter, r *http.Request, next http.Handler)

func newImportWorld(t *testing.T, seed uint64, nodes int) *importWorld {
	return newSkewedWorld(t, seed, nodes, 0)
}

// newSkewedWorld is newWorld with an old store whose clock is ahead.
func newSkewedWorld(t *testing.T, seed uint64, nodes int, ahead time.Duration) *importWorld {
	sim := netsim.New(seed)
	network := memnet.New(sim)
	t.Cleanup(sim.Close)
	return &importWorld{t, newImportSite(t, "old", network, seed, 1, ahead), newImportSite(t, "new", network, seed+1, nodes, 0), network}
}

func newImportSite(t *testing.T, name string, network *memnet.Network, seed uint64, nodes int, ahead time.Duration) *importSite {
	p := &importSite{handlers: map[*core.Core]http.Handler{}}
	front := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", time.Now().Add(ahead).UTC().Format(http.TimeFormat))
		p.serve(w, r, ahead)
	})
	var host *memnet.Host
	p.cluster, host = cores.NewSite(t, name, network, front, cores.Options{
		Zones: nodes, NodesPerZone: 1, Seed: seed, Workers: name == "new", Ahead: func(string) time.Duration { return ahead },
	})
	testkit.Must(t, p.cluster.Start(t.Context()))
	p.client = newClient(t, site.Site{Endpoint: "http://" + name + ":9000", AccessKey: "client", SecretKey: "secret"}, host.Dial)
	return p
}

// core returns a running node.
func (p *importSite) core() *core.Core { return cores.AnyRunning(p.T, p.cluster) }

func root() objects.Account {
	return objects.Account{ID: config.AccountID(config.RootName), DisplayName: config.RootName}
}

func (p *importSite) serve(w http.ResponseWriter, r *http.Request, ahead time.Duration) {
	c := p.core()
	if c == nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	p.mu.Lock()
	if p.handlers[c] == nil {
		p.handlers[c], _ = s3api.New(s3api.Config{
			Replicas: c.Objects, CustomerKeysOverHTTP: true, Now: func() time.Time { return time.Now().Add(ahead) },
			Accounts: func(string) (string, objects.Account, bool) { return "secret", root(), true },
		}, c.Objects)
	}
	h, faults := p.handlers[c], p.faults
	p.mu.Unlock()
	if auth := r.Header.Get("Authorization"); faults != nil && (auth == "" || strings.Contains(auth, "=importer/")) {
		faults(w, r, h)
	} else {
		h.ServeHTTP(w, r)
	}
}

func (p *importSite) intercept(f proxyFault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.faults = f
}

// isRead reports whether a request reads the data of an object.
func isRead(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Count(r.URL.Path, "/") > 1 && !r.URL.Query().Has("tagging")
}

// isPass reports whether a request is that of a pass for a page.
func isPass(r *http.Request) bool { return r.URL.Query().Get("max-keys") == "1000" }

// holding lets some requests of the import wait until release is called.
func (p *importSite) holding(which func(*http.Request) bool) (release func()) {
	released := make(chan struct{})
	p.intercept(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if which(r) {
			select {
			case <-released:
			case <-r.Context().Done():
				return
			}
		}
		next.ServeHTTP(w, r)
	})
	release = sync.OnceFunc(func() { close(released) })
	p.Cleanup(release)
	return release
}

func options() importer.Options {
	return importer.Options{Site: site.Site{Endpoint: "http://old:9000", Plaintext: true, AccessKey: "importer"}, SecretKey: "secret"}
}

// persist repeats a command while nodes are down.
func (w *importWorld) persist(command func(*importer.Service) error) {
	w.Helper()
	wait.NoError(w, 5*time.Minute, func() error { return command(w.new.core().Imports) })
}

// start is rehearse, but lets the write-back send while the buckets are still shared. It so prolongs the state between
// 'cairn import switched' and the last pass, in which writes to both stores can meet.
func (w *importWorld) start(change ...func(*importer.Options)) {
	w.Helper()
	w.rehearse(change...)
	wait.NoError(w, 5*time.Minute, func() error {
		return rows.Change(w.Context(), w.new.core().Meta, "test", func(t *rows.Tx) error { return t.Put(consentKey, struct{}{}) })
	})
}

// consentKey is the row that 'cairn import switched' writes.
const consentKey = "import/consent"

// rehearse starts the import and waits until clients can switch.
func (w *importWorld) rehearse(change ...func(*importer.Options)) {
	w.Helper()
	o := options()
	for _, c := range change {
		c(&o)
	}
	w.persist(func(s *importer.Service) error { return s.Start(w.Context(), o) })
	w.until("running", func(s *importer.Status) bool { return s.Phase == importer.Running })
}

func (w *importWorld) status() (now *importer.Status) {
	w.Helper()
	w.persist(func(s *importer.Service) (err error) {
		now, err = s.Status(w.Context())
		return err
	})
	return now
}

func (w *importWorld) until(what string, met func(*importer.Status) bool) (s *importer.Status) {
	w.Helper()
	if !wait.Met(20*time.Minute, func() bool { s = w.status(); return met(s) }) {
		w.Fatalf("not %s: %+v", what, s)
	}
	return s
}

func indexed(s *importer.Status) bool {
	return !slices.ContainsFunc(s.Buckets, func(b importer.BucketStatus) bool { return !b.Indexed })
}

func (w *importWorld) copied() {
	w.Helper()
	w.until("copied", func(s *importer.Status) bool { return indexed(s) && s.Left.Versions == 0 && s.Unsent == 0 })
}

func (w *importWorld) switched() {
	w.Helper()
	w.persist(func(s *importer.Service) error { return s.Switched(w.Context()) })
	w.until("switched", func(s *importer.Status) bool {
		return !slices.ContainsFunc(s.Buckets, func(b importer.BucketStatus) bool { return b.Shared })
	})
}

// finish tries to finish the import. It must reach this phase, with these problems in the form "kind bucket/key".
func (w *importWorld) finish(o importer.FinishOptions, phase importer.Phase, problems ...string) (report *importer.Report) {
	w.Helper()
	w.persist(func(s *importer.Service) error { return s.Finish(w.Context(), o) })
	status := w.until("ended", func(s *importer.Status) bool { return s.Phase != importer.Finishing })
	w.persist(func(s *importer.Service) (err error) {
		report, err = s.Report(w.Context())
		return err
	})
	wantProblems(w.T, report.Problems, problems...)
	if status.Phase != phase {
		w.Fatalf("the import is %s, want %s", status.Phase, phase)
	}
	return report
}

// wantCopied checks how many of the listed versions the status counts as copied, and returns it.
func (w *importWorld) wantCopied(copied, listed int64) *importer.Status {
	w.Helper()
	s := w.status()
	if s.Listed.Versions != listed || s.Left.Versions != listed-copied {
		w.Errorf("got the status %+v, want %d of %d versions as copied", s, copied, listed)
	}
	return s
}

func wantProblems(t *testing.T, found importer.Problems, want ...string) {
	t.Helper()
	var got []string
	for _, p := range found.First {
		got = append(got, p.Kind+" "+p.Bucket+"/"+p.Key)
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Fatalf("problems %+v, want %q", found.First, want)
	}
}

// split splits the range of a key in the new store, and reports whether that has worked.
func (w *importWorld) split(bucket, key string) bool {
	c := w.new.core()
	b, err := c.Objects.ImportedBucket(w.Context(), bucket)
	if err != nil {
		return false
	}
	g, err := c.Meta.GroupOf(b.ID, storage.Key(key))
	return err == nil && slices.ContainsFunc(w.new.cluster.Nodes, func(n *netcluster.Node) bool {
		running, ok := n.Process().(cores.Node)
		if ok {
			_, err = running.Core.Splits.Split(w.Context(), g, topology.Pos{Bucket: b.ID, Key: storage.Key(key)})
		}
		return ok && err == nil
	})
}

// sound checks that 'cairn verify' finds nothing in the new store.
func (w *importWorld) sound() {
	w.Helper()
	var report status.Report
	wait.Met(10*time.Minute, func() bool { // a node that was down still lacks shards
		var err error
		report, err = w.new.core().Checker.Verify(w.Context(), false, nil)
		testkit.Must(w.T, err)
		return !slices.ContainsFunc(report.Problems, func(p status.Problem) bool { return p.Kind == verify.KindRepairing })
	})
	for _, p := range report.Problems {
		if p.Kind != verify.KindZone { // the first node's placement groups are replaced in the background
			w.Fatal("verify:", p)
		}
	}
}
