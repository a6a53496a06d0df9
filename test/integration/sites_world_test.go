//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/wait"
)

const bucket = cores.Bucket

// sitesWorld is two sites and the link between them.
type sitesWorld struct {
	*testing.T
	link       *netsim.Sim
	east, west *place
}

// place is a site: a cluster behind a load balancer.
type place struct {
	*testing.T
	name    string
	cluster *netcluster.Cluster
	ahead   atomic.Int64 // how far its clocks are ahead, in nanoseconds
	s3Ahead atomic.Int64 // the same for the clock that checks the signatures of the other site

	mu       sync.Mutex
	handlers map[*core.Core]http.Handler
	secret   string
	calls    func(w http.ResponseWriter, r *http.Request) (handled bool) // sees each request first; may be nil
}

// newSitesWorld starts two sites with a versioned bucket each, and registers each with the other. It must run in a bubble.
func newSitesWorld(t *testing.T, seed uint64, nodes int, configure ...func(site string, c *config.Config)) *sitesWorld {
	w := &sitesWorld{T: t, link: netsim.New(seed)}
	network := memnet.New(w.link)
	w.east, w.west = newPlace(t, "east", network, seed, nodes, configure...), newPlace(t, "west", network, seed+1, nodes, configure...)
	t.Cleanup(w.link.Close)
	w.east.register(w.west, 0)
	w.west.register(w.east, 0)
	return w
}

func newPlace(
	t *testing.T, name string, network *memnet.Network, seed uint64, nodes int, configure ...func(string, *config.Config),
) *place {
	p := &place{T: t, name: name, handlers: map[*core.Core]http.Handler{}, secret: "secret of " + name}
	p.cluster, _ = cores.NewSite(t, name, network, p, cores.Options{
		Zones: nodes, NodesPerZone: 1, Seed: seed, Workers: true,
		Config: func(c *config.Config) {
			for _, change := range configure {
				change(name, c)
			}
		},
		Ahead: func(string) time.Duration { return time.Duration(p.ahead.Load()) },
	})
	p.must(cores.Start(t.Context(), p.cluster))
	p.must(p.core().Objects.PutBucketVersioning(t.Context(), harness.Account, bucket, true))
	return p
}

func (p *place) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatalf("%s: %v", p.name, err)
	}
}

// core returns a running node.
func (p *place) core() *core.Core { return cores.AnyRunning(p.T, p.cluster) }

// awaitReady waits until every node serves clients. In a new cluster, the first node is the only voter, so the others
// lose their sessions while it is down, and rightly refuse requests until they have reconnected.
func (p *place) awaitReady() {
	p.Helper()
	for _, n := range p.cluster.Nodes {
		wait.NoError(p, time.Minute, n.Process().(cores.Node).Core.Ready)
	}
}

// ServeHTTP passes a request of the other site to any node.
func (p *place) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := p.core()
	if c == nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	p.mu.Lock()
	if p.handlers[c] == nil {
		now := func() time.Time { return time.Now().Add(time.Duration(p.s3Ahead.Load())) }
		p.handlers[c], _ = s3api.New(s3api.Config{Now: now, Replicas: c.Objects, Accounts: func(key string) (string, objects.Account, bool) {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.secret, harness.Account, key == "replicator"
		}}, c.Objects)
	}
	h, first := p.handlers[c], p.calls
	p.mu.Unlock()
	if first == nil || !first(w, r) {
		h.ServeHTTP(w, r)
	}
}

func (p *place) intercept(calls func(http.ResponseWriter, *http.Request) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls = calls
}

func (p *place) register(other *place, bytesPerSecond int64) {
	p.Helper()
	p.must(p.core().Sites.Put(p.Context(), site.Site{
		Name: other.name, Kind: site.Cairn, Endpoint: "http://" + other.name + ":9000", Plaintext: true, Region: s3api.DefaultRegion,
		AccessKey: "replicator", SecretKey: other.secret, BytesPerSecond: bytesPerSecond,
	}, true))
}

// everything returns rules that send all changes to another site.
func everything(to *place) *metapb.ReplicationConfig {
	yes := true
	return &metapb.ReplicationConfig{Rules: []*metapb.ReplicationRule{
		{Id: "all", Site: to.name, Bucket: bucket, DeleteMarkers: &yes, VersionDeletes: &yes, Existing: &yes, ReplicaChanges: &yes},
	}}
}

func (p *place) replicate(cfg *metapb.ReplicationConfig) {
	p.Helper()
	p.must(p.core().Replication.CheckRules(p.Context(), bucket, cfg))
	p.must(p.core().Objects.PutBucketReplication(p.Context(), harness.Account, bucket, cfg))
}

func (w *sitesWorld) setLink(rules ...netsim.Rule) {
	w.east.must(w.link.Set(netsim.Rules{Rules: rules}))
}

func (p *place) tryPut(ctx context.Context, key string, body []byte, change ...func(*objects.PutInput)) (*objects.PutOutput, error) {
	in := &objects.PutInput{Bucket: bucket, Key: storage.Key(key), Body: harness.NewBody(body), Attributes: &metapb.Attributes{}}
	for _, c := range change {
		c(in)
	}
	return p.core().Objects.PutObject(ctx, harness.Account, in)
}

// put writes an object and returns its version ID.
func (p *place) put(key string, body []byte, change ...func(*objects.PutInput)) string {
	p.Helper()
	out, err := p.tryPut(p.Context(), key, body, change...)
	p.must(err)
	return out.VersionID
}

func (p *place) putParts(key string, enc *objects.EncryptionInput, parts ...[]byte) string {
	p.Helper()
	s, ctx := p.core().Objects, p.Context()
	up, err := s.CreateUpload(ctx, harness.Account, &objects.CreateUploadInput{Bucket: bucket, Key: storage.Key(key), Attributes: &metapb.Attributes{ContentType: "a/b"}, Encryption: enc})
	p.must(err)
	in := &objects.CompleteInput{Bucket: bucket, Key: storage.Key(key), UploadID: up.ID}
	for i, data := range parts {
		out, err := s.UploadPart(ctx, harness.Account, &objects.UploadPartInput{Bucket: bucket, Key: in.Key, UploadID: up.ID, Number: 2*i + 1, Body: harness.NewBody(data)})
		p.must(err)
		in.Parts = append(in.Parts, objects.CompletePart{Number: 2*i + 1, ETag: out.ETag})
	}
	out, err := s.CompleteUpload(ctx, harness.Account, in)
	p.must(err)
	return out.VersionID
}

func (p *place) delete(key, version string) {
	p.Helper()
	_, err := p.core().Objects.DeleteObject(p.Context(), harness.Account, bucket, objects.DeleteItem{Key: storage.Key(key), VersionID: version})
	p.must(err)
}

func (p *place) tag(key, version, value string) {
	p.Helper()
	_, err := p.core().Objects.PutTags(p.Context(), harness.Account, objects.VersionRef{Bucket: bucket, Key: storage.Key(key), VersionID: version}, []*metapb.KV{{Name: "tag", Value: value}})
	p.must(err)
}

func (p *place) head(key, version string) (*objects.Object, error) {
	return p.core().Objects.HeadObject(p.Context(), harness.Account, &objects.GetInput{Bucket: bucket, Key: storage.Key(key), VersionID: version})
}

func (p *place) get(key, version string) (*objects.Object, []byte) {
	p.Helper()
	o, err := p.core().Objects.GetObject(p.Context(), harness.Account, &objects.GetInput{Bucket: bucket, Key: storage.Key(key), VersionID: version})
	p.must(err)
	defer o.Close()
	var buf bytes.Buffer
	p.must(o.Send(&buf))
	return o, buf.Bytes()
}

// versions lists the bucket as a client does.
func (p *place) versions() (all []objects.Version) {
	p.Helper()
	for in := (&objects.ListVersionsInput{Bucket: bucket, Max: 1000}); ; {
		page, err := p.core().Objects.ListVersions(p.Context(), harness.Account, in)
		p.must(err)
		if all = append(all, page.Versions...); !page.Truncated {
			return all
		}
		in.KeyMarker, in.VersionMarker = page.NextKey, page.NextVersion
	}
}

// view returns all that a client can see of the bucket, one line for each version.
func (p *place) view() (lines []string) {
	p.Helper()
	for _, v := range p.versions() {
		line := fmt.Sprintf("%q %s latest=%v marker=%v %s %d %s", v.Key, v.VersionID, v.Latest, v.DeleteMarker, v.Modified.Format(time.RFC3339Nano), v.Size, v.ETag)
		if !v.DeleteMarker {
			o, data := p.get(string(v.Key), v.VersionID)
			a := o.Attributes
			line += fmt.Sprintf(" %s parts=%d %v %q %v %v %v %v", fingerprint(data), o.Parts, o.Checksums, a.GetContentType(), a.GetUser(), a.GetTags(), a.GetLegalHold(), a.GetLockUntilMs())
		}
		lines = append(lines, line)
	}
	return lines
}

func (p *place) status() status.Replication {
	p.Helper()
	all, err := p.core().Replication.Status(p.Context(), bucket)
	if p.must(err); len(all) != 1 {
		p.Fatalf("%s: status %+v", p.name, all)
	}
	return all[0]
}

// until waits for the status to meet a condition.
func (p *place) until(what string, met func(status.Replication) bool) status.Replication {
	p.Helper()
	return p.within(10*time.Minute, what, met)
}

// within is until with a limit.
func (p *place) within(limit time.Duration, what string, met func(status.Replication) bool) (s status.Replication) {
	p.Helper()
	if !wait.Met(limit, func() bool { s = p.status(); return met(s) }) {
		p.Fatalf("%s: not %s: %+v", p.name, what, s)
	}
	return s
}

func (p *place) drain() status.Replication {
	p.Helper()
	return p.until("drained", func(s status.Replication) bool { return s.Drained() && s.Error == "" })
}

func (p *place) verify(other *place) status.ReplicationReport {
	p.Helper()
	report, err := p.core().Replication.Verify(p.Context(), bucket, other.name+"/"+bucket, nil)
	p.must(err)
	return report
}

// equal checks that clients see the same on both sites, and that Verify says so.
func (w *sitesWorld) equal() {
	w.Helper()
	east, west := w.east.view(), w.west.view()
	for _, line := range east {
		if !slices.Contains(west, line) {
			w.Errorf("only east: %s", line)
		}
	}
	if !slices.Equal(east, west) {
		w.Fatalf("east has %d versions, and west has %d others, or another order", len(east), len(west))
	}
	if report := w.east.verify(w.west); !report.Equal || report.Compared != uint64(len(east)) {
		w.Fatalf("%d versions are equal, and the report is %+v", len(east), report)
	}
}

// split splits the range of a key, and reports whether that has worked.
func (p *place) split(key string) bool {
	c := p.core()
	b, err := c.Objects.HeadBucket(p.Context(), harness.Account, bucket)
	if err != nil {
		return false
	}
	g, err := c.Meta.GroupOf(b.ID, storage.Key(key))
	return err == nil && slices.ContainsFunc(p.cluster.Nodes, func(n *netcluster.Node) bool {
		running, ok := n.Process().(cores.Node)
		if ok {
			_, err = running.Core.Splits.Split(p.Context(), g, topology.Pos{Bucket: b.ID, Key: storage.Key(key)})
		}
		return ok && err == nil
	})
}
