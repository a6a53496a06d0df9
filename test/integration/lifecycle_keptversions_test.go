//go:build integration

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/lifecycle"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
)

// rulesMeta is the metadata plane of the lifecycle worker, for one bucket. between runs between
// a read and the command that follows from it.
type rulesMeta struct {
	s       *store
	bucket  lifecycle.Bucket
	between func()
}

func (m *rulesMeta) Ranges() []topology.GroupID             { return []topology.GroupID{topology.FirstRange} }
func (m *rulesMeta) Config(context.Context) (uint64, error) { return 1, nil }
func (m *rulesMeta) Buckets(context.Context, []storage.BucketID) ([]lifecycle.Bucket, error) {
	return []lifecycle.Bucket{m.bucket}, nil
}
func (m *rulesMeta) Tiered(context.Context) ([]storage.BucketID, error) { return nil, nil }

func (m *rulesMeta) Scan(
	ctx context.Context, g topology.GroupID, b storage.BucketID, after *rangestate.LifecyclePos, limit int, begin func(int64),
	row func(*rangestate.LifecycleRow) bool,
) (next *rangestate.LifecyclePos, err error) {
	err = m.s.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
		begin(v.TimeMS())
		next, err = v.(rangestate.LifecycleReader).Lifecycle(b, after, limit, func(r *rangestate.LifecycleRow) (bool, error) { return row(r), nil })
		return err
	})
	return next, err
}
func (m *rulesMeta) Expire(ctx context.Context, g topology.GroupID, op *metapb.ExpireOp) ([]*metapb.RangeResult, error) {
	if m.between != nil {
		m.between()
		m.between = nil
	}
	res, err := m.s.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Expire{Expire: op}})
	return res.GetEntries(), err
}
func (m *rulesMeta) Version(context.Context, storage.BucketID, storage.Key, storage.Seq) (*metapb.ObjectRow, error) {
	return nil, nil
}
func (m *rulesMeta) Parts(context.Context, storage.BucketID, storage.Key, *metapb.ObjectRow, int, int) ([]*metapb.PartRow, error) {
	return nil, nil
}
func (m *rulesMeta) Rewrite(context.Context, *metapb.RewriteDataOp) error {
	return errs.New(errs.Conflict, "", "", "")
}

// TestVersionsThatARuleKeeps has a rule that keeps the newest noncurrent version. While the rule is being carried out,
// a client undoes its last write.
func TestVersionsThatARuleKeeps(t *testing.T) {
	tier.Integration(t)
	for name, again := range map[string]bool{"the write is taken back": false, "and another one comes": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, false, func(s *store) {
				if err := s.Objects.PutBucketVersioning(s.Context(), harness.Account, "bucket", true); err != nil {
					s.Fatal(err)
				}
				put := func(text string) string {
					out, err := s.Objects.PutObject(s.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: "k", Body: harness.NewBody([]byte(text)), Attributes: &metapb.Attributes{}})
					if err != nil {
						s.Fatal(err)
					}
					time.Sleep(time.Second)
					return out.VersionID
				}
				v1 := put("one")
				v2 := put("two")
				v3 := put("three")
				time.Sleep(5 * time.Minute)
				m := &rulesMeta{s: s}
				var row *metapb.BucketRow
				if err := s.Meta.Read(s.Context(), 1, "k", func(v rangestate.Reader) (err error) { row, err = v.Bucket(1); return err }); err != nil {
					s.Fatal(err)
				}
				m.bucket = lifecycle.Bucket{ID: 1, Name: "bucket", Versioning: row.Versioning, Generation: row.Generation, Rules: &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{{
					Id: "keep one", NoncurrentExpiration: &metapb.LifecycleNoncurrentExpiration{Days: 1, NewerNoncurrent: 1},
				}}}}
				m.between = func() {
					if _, err := s.Objects.DeleteObject(s.Context(), harness.Account, "bucket", objects.DeleteItem{Key: "k", VersionID: v3}); err != nil {
						s.Fatal(err)
					}
					if again { // v2 goes as well: v1 is current now, and noncurrent a moment later
						if _, err := s.Objects.DeleteObject(s.Context(), harness.Account, "bucket", objects.DeleteItem{Key: "k", VersionID: v2}); err != nil {
							s.Fatal(err)
						}
						put("four")
					}
				}
				w := lifecycle.New(lifecycle.Config{
					Meta: m, Pins: s.Pins, Cluster: s.Controller, Clock: s.Groups, Expiry: s.Failover, Homes: s.Failover.Confirmer(),
					BirthMS: s.Meta.NowMS, Day: time.Minute,
				})
				for range 5 {
					if _, _, err := w.Step(s.Context()); err != nil {
						s.Fatal(err)
					}
				}
				o, err := s.Objects.GetObject(s.Context(), harness.Account, &objects.GetInput{Bucket: "bucket", Key: "k", VersionID: v1})
				if err != nil {
					s.Errorf("the only noncurrent version, which the rule keeps, was removed: %v", fmt.Sprint(err))
					return
				}
				o.Close()
			})
		})
	}
}
