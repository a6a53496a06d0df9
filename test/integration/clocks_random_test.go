//go:build integration

package integration

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/cores"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/netcluster"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

const (
	clockDay    = 20 * time.Minute // of lifecycle rules
	clockRounds = 8
	clockRight  = 15 * time.Minute // by how much a clock may differ that clients accept
)

// TestRandomClocks: clocks leap by minutes to years, ahead and back, each node's for itself, while nodes are restarted
// and all lose power. Nothing may end before its time: objects under a lifecycle rule, a retention, a key whose
// deletion is scheduled, a session. Once the clocks are right, all nodes serve, nobody is locked out, and what is due
// ends.
func TestRandomClocks(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		from := seed.Of(t)
		w := &leaping{T: t, rnd: rand.New(rand.NewPCG(from, 3)), wall: &clocks{ahead: map[string]time.Duration{}}, put: map[string]time.Time{}}
		w.c = begin(t, cores.Options{Zones: 3, NodesPerZone: 1, Seed: from, Workers: true, Ahead: w.wall.of, Config: func(c *config.Config) { c.LifecycleDay = clockDay }})
		w.prepare()
		for range clockRounds {
			w.leap()
			w.restart()
			time.Sleep(time.Duration(w.rnd.Int64N(int64(10 * time.Minute))))
			w.check()
		}
		w.recover()
		end(t, w.c)
	})
}

// leaping is a cluster whose clocks leap. Tests know the true time: it is that of the bubble.
type leaping struct {
	*testing.T
	rnd  *rand.Rand
	c    *netcluster.Cluster
	wall *clocks

	put     map[string]time.Time // when objects were put
	locked  objects.DeleteItem   // a version in bucket "vault"
	until   time.Time            // of its retention
	key     string               // whose deletion is scheduled
	session credentials.Temporary
	ends    time.Time // the session
}

// running are the nodes that run, with right clocks only if it is said so.
func (w *leaping) running(right bool) (out []*core.Core) {
	for _, n := range w.c.Nodes {
		if p, ok := n.Process().(cores.Node); ok && (!right || w.wall.of(string(n.Name)).Abs() < clockRight) {
			out = append(out, p.Core)
		}
	}
	return out
}

func (w *leaping) finder(c *core.Core, now func() time.Time) *credentials.Finder {
	cfg, own := config.Default(), []credentials.Account(nil)
	for _, a := range core.Accounts(&cfg) {
		own = append(own, credentials.Account{ID: a.ID, DisplayName: a.Name, AccessKey: "ROOT", SecretKey: "secret"})
	}
	return credentials.New(credentials.Config{Accounts: own, Identities: c.Identities, Now: now, Time: c.Groups.Time})
}

func (w *leaping) must(err error) { w.Helper(); testkit.Must(w, err) }

func (w *leaping) prepare() {
	w.Helper()
	ctx, c := w.Context(), w.running(true)[0]
	rule := &metapb.LifecycleRule{Id: "two days", Filter: &metapb.LifecycleFilter{}, Expiration: &metapb.LifecycleExpiration{Days: 2}}
	w.must(c.Objects.PutBucketLifecycle(ctx, harness.Account, cores.Bucket, &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{rule}}))
	w.must(c.Objects.CreateBucket(ctx, harness.Account, "vault", objects.BucketOptions{Region: "us-east-1", ObjectLock: true}))
	w.must(harness.Bucket{Core: c, Name: "vault"}.Put(ctx, "kept", []byte("kept")))
	kept, err := c.Objects.HeadObject(ctx, harness.Account, &objects.GetInput{Bucket: "vault", Key: "kept"})
	w.must(err)
	w.locked, w.until = objects.DeleteItem{Key: "kept", VersionID: kept.VersionID, Bypass: true}, time.Now().Add(2*time.Hour)
	_, err = c.Objects.PutRetention(ctx, harness.Account, objects.VersionRef{Bucket: "vault", Key: "kept", VersionID: kept.VersionID}, objects.Retention{Mode: "COMPLIANCE", Until: w.until}, false)
	w.must(err)
	key, err := c.Keys.Create(ctx, kms.Spec{Account: harness.Account.ID})
	w.must(err)
	w.key = key.ID
	_, err = c.Keys.ScheduleDeletion(ctx, key.ID, kms.DeletionDaysMin)
	w.must(err)
	account := config.AccountID("root")
	d, err := c.Identities.In(account)
	w.must(err)
	ann, err := d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "ann"})
	w.must(err)
	w.ends = time.Now().Add(24 * time.Hour)
	w.session, err = w.finder(c, time.Now).Issue(ctx, &credentials.Session{Account: account, From: ann.ID, Issued: time.Now().Unix(), Until: w.ends.Unix()})
	w.must(err)
}

// leap sets the clocks of some nodes. No two of them are wrong alike: nothing could tell that from a store that was
// off.
func (w *leaping) leap() {
	for _, n := range w.c.Nodes {
		scales := []time.Duration{0, 0, time.Hour, 24 * time.Hour, 60 * 24 * time.Hour, 10 * 365 * 24 * time.Hour}
		ahead := time.Duration(0)
		if most := scales[w.rnd.IntN(len(scales))]; most > 0 {
			ahead = time.Duration(w.rnd.Int64N(int64(2*most))) - most
		}
		if w.rnd.IntN(2) == 0 {
			w.wall.set(ahead, string(n.Name))
		}
	}
}

// restart stops, kills or starts some nodes, or cuts the power of all for up to an hour.
func (w *leaping) restart() {
	switch w.rnd.IntN(6) {
	case 0:
		for _, n := range w.c.Nodes {
			n.Kill()
		}
		time.Sleep(time.Duration(w.rnd.Int64N(int64(time.Hour))))
	case 1, 2:
		n := w.c.Nodes[w.rnd.IntN(len(w.c.Nodes))]
		if w.rnd.IntN(2) == 0 {
			n.Kill()
		} else if _, ok := n.Process().(cores.Node); ok {
			_ = n.Stop() // it may lead nothing that another one could take over
		}
		time.Sleep(time.Duration(w.rnd.Int64N(int64(time.Minute))))
	}
	w.start()
}

// start starts the nodes that do not run. One whose clock is far off may not find the others.
func (w *leaping) start() {
	var all sync.WaitGroup
	for _, n := range w.c.Nodes {
		if _, ok := n.Process().(cores.Node); !ok {
			all.Go(func() {
				if err := n.Start(w.Context()); err != nil {
					w.Logf("%s, %v ahead, does not start: %v", n.Name, w.wall.of(string(n.Name)), err)
				}
			})
		}
	}
	all.Wait()
}

// check has clients use all nodes, and sees that nothing ended early.
func (w *leaping) check() {
	w.Helper()
	ctx := w.Context()
	for _, c := range w.running(true) { // clients whose clocks are right are refused by the others
		c.Groups.ClientAgrees(time.Now())
		key, began := fmt.Sprintf("object-%d", len(w.put)), time.Now()
		if (harness.Bucket{Core: c, Name: cores.Bucket}).Put(ctx, key, []byte(key)) == nil {
			w.put[key] = began
		}
		if _, err := w.finder(c, time.Now).Find(ctx, w.session.AccessKey, w.session.Token, time.Now()); err != nil && time.Now().Before(w.ends) && !errs.Is(err, errs.Unavailable) {
			w.Errorf("a session ended %v early: %v", time.Until(w.ends), err)
		}
	}
	for _, c := range w.running(false) {
		for _, key := range slices.Sorted(maps.Keys(w.put)) {
			_, err := c.Objects.HeadObject(ctx, harness.Account, &objects.GetInput{Bucket: cores.Bucket, Key: storage.Key(key)})
			if age := time.Since(w.put[key]); errs.Is(err, errs.NoSuchKey) && age < 2*clockDay {
				w.Errorf("%s was deleted by a rule of %v after %v", key, 2*clockDay, age)
			}
		}
		if _, err := c.Objects.DeleteObject(ctx, harness.Account, "vault", w.locked); err == nil && time.Now().Before(w.until) {
			w.Fatalf("a version was deleted %v before its retention ends", time.Until(w.until))
		}
		_, _ = c.Keys.Tend(ctx)
		if _, err := c.Keys.Key(ctx, "", w.key); kms.Is(err, kms.NotFound) {
			w.Fatalf("a key was deleted days too early: %v", err)
		}
	}
}

// recover corrects all clocks, and sees that everything goes on.
func (w *leaping) recover() {
	w.Helper()
	for _, n := range w.c.Nodes {
		w.wall.set(0, string(n.Name))
	}
	time.Sleep(time.Minute)
	w.start()
	time.Sleep(5 * time.Minute)
	whole(w.T, w.c)
	if w.Failed() {
		return
	}
	w.check()
	for _, c := range w.running(true) {
		if !c.Groups.Time().Reached(time.Now().Add(-24 * time.Hour)) {
			return // the store confirms a leap of this size for up to a week, which takes too long to simulate: deletions are late then, never early
		}
		harness.TellTime(c)
	}
	time.Sleep(max(4*clockDay, time.Until(w.until)) + time.Minute)
	c := w.running(true)[0]
	for key, put := range w.put {
		// An object has the date that the store had. No clock alone moves that by more than a day.
		o, err := c.Objects.HeadObject(w.Context(), harness.Account, &objects.GetInput{Bucket: cores.Bucket, Key: storage.Key(key)})
		switch {
		case errs.Is(err, errs.NoSuchKey):
		case err != nil:
			w.Errorf("%s: %v", key, err)
		case o.Modified.Sub(put) > 25*time.Hour:
			w.Errorf("%s is dated %v ahead", key, o.Modified.Sub(put))
		case time.Since(o.Modified) > 4*clockDay:
			w.Errorf("%s is there after %v, its rule has %v", key, time.Since(o.Modified), 2*clockDay)
		}
	}
	if _, err := c.Objects.DeleteObject(w.Context(), harness.Account, "vault", w.locked); err != nil {
		w.Errorf("a version is retained %v after the end: %v", time.Since(w.until), err)
	}
	if len(w.put) < clockRounds/2 {
		w.Errorf("only %d objects were put", len(w.put))
	}
	if _, err := w.finder(c, time.Now).Find(w.Context(), w.session.AccessKey, w.session.Token, w.ends.Add(time.Second)); err == nil {
		w.Error("the session never ends")
	}
}
